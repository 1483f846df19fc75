import { Logger } from '@nestjs/common';
import { AsyncResource } from 'node:async_hooks';
import { EMPTY, isObservable, Observable, Subscription, type Subscriber } from 'rxjs';
import { toMs } from '../common/duration.js';
import {
  formatDuration,
  LockBusyError,
  LockOptionsError,
  LockShutdownError,
  LockUnavailableError,
} from '../common/errors.js';
import { queueMicrotask, systemRuntime } from '../common/runtime.js';
import { leaveUndone } from '../locks/held-lock.js';
import type { LockManager } from '../locks/lock-manager.js';
import type { Lock } from '../locks/lock.js';
import type { WithLockOptions } from '../locks/lock.options.js';
import { isBackgroundHandler, isRouteHandler, isScheduled, isServerSentEvents } from './handler-metadata.js';
import { hasHttpServer, isStream, type HttpResponse } from './http-response.js';
import { importOf, testingImportOf } from './inject-lock-manager.decorator.js';
import { fillLockParameters, lockParameters } from './lock-parameter.decorators.js';
import { decoratedMethod, describeMethod, type LockedMethod } from './locked-method.js';
import type { LockAttempt, NamedTick, Tick } from './scheduled-run.js';
import type { Scheduler } from './scheduler.js';

const logger = new Logger('WithLock');
const schedulers = new WeakMap<LockManager, Scheduler>();

/** Must be called before the scheduler starts, if the application has one. */
export function setScheduler(manager: LockManager, scheduler: Scheduler): void {
  schedulers.set(manager, scheduler);
}

/** One call of a `@WithLock` method: acquires the lock, calls the method, and releases the lock at its end. */
export class LockedCall {
  /** The response to the HTTP request, if Nest calls the method to handle one. */
  readonly #response: HttpResponse | undefined;

  constructor(
    private readonly method: LockedMethod,
    private readonly instance: unknown,
    private readonly args: unknown[],
  ) {
    this.#response = method.responseArgument.takeFrom(args);
  }

  /** For a method that returns a promise. */
  run(): Promise<unknown> {
    if (this.#response) return this.#handleRequest(this.#response);
    return this.#withLock(async (lock) => {
      const result = await this.#callAsync(lock);
      this.#refuseStream(result);
      return result;
    });
  }

  /** For a method that returns an Observable. Each subscription acquires the lock and calls the method. */
  observe(): Observable<unknown> | Promise<unknown> {
    if (this.#response && isServerSentEvents(this.#handler)) {
      // With an Observable, Nest would send the status of the event stream before it is known whether the key is busy.
      return this.#handleRequest(this.#response).then((events) => events ?? EMPTY);
    }
    return new Observable((subscriber) => this.#subscribe(subscriber));
  }

  /** Resolves with the result as soon as Nest can send it, but holds the lock until the response has been sent. */
  #handleRequest(response: HttpResponse): Promise<unknown> {
    return new Promise((resolve, reject) => {
      const handle = async (lock: Lock): Promise<unknown> => {
        // A handler that sends the response itself may wait until the client has received it.
        let removeLimits = response.isSentByHandler ? this.#limitResponse(response, lock) : undefined;
        try {
          const result = await this.#callAsync(lock);
          if (response.hasFailed(result)) leaveUndone(lock);
          if (!response.isStreamed(result)) return result;
          removeLimits ??= this.#limitResponse(response, lock);
          // Nest sends the response only when it has the result.
          resolve(bindToContext(result));
          return await waitUntilSent(response, result, lock);
        } finally {
          removeLimits?.();
        }
      };
      const onSkip = (): void => {
        if (!isServerSentEvents(this.#handler)) response.endSkipped();
      };
      this.#withLock(handle, undefined, onSkip).then(resolve, reject);
    });
  }

  #subscribe(subscriber: Subscriber<unknown>): void {
    const response = this.#response;
    const controller = new AbortController();
    subscriber.add(() => controller.abort());
    const forward = async (lock: Lock): Promise<void> => {
      if (subscriber.closed) return;
      const lastValue = await this.#forwardValues(lock, subscriber);
      if (!response) return this.#refuseStream(lastValue);
      if (response.hasFailed(lastValue)) leaveUndone(lock);
      if (!response.isStreamed(lastValue)) return;
      const removeLimits = this.#limitResponse(response, lock);
      // Nest sends the last value only when the Observable has completed.
      subscriber.complete();
      await waitUntilSent(response, lastValue, lock);
      removeLimits();
    };
    const onSkip = (): void => {
      // Nest responds to an HTTP request with the last value, and fails if there is none.
      if (!isServerSentEvents(this.#handler)) subscriber.next(undefined);
    };
    this.#withLock(forward, controller, onSkip).then(
      () => subscriber.complete(),
      (error: unknown) => {
        if (!subscriber.closed) subscriber.error(error);
      },
    );
  }

  /** Forwards the values of the method's Observable. Resolves with the last one. Rejects when the lock is lost. */
  #forwardValues(lock: Lock, subscriber: Subscriber<unknown>): Promise<unknown> {
    return new Promise((resolve, reject) => {
      const source = new Subscription();
      let lastValue: unknown;
      let hasValue = false;
      const onLoss = (): void => {
        source.unsubscribe();
        reject(lock.signal.reason as Error);
      };
      subscriber.add(() => {
        // Work that was cancelled is not done. `firstValueFrom` also unsubscribes, but it has the result.
        if (hasValue || !this.method.workOf) resolve(lastValue);
        else reject(new Error('The caller has unsubscribed before the first value.'));
      });
      subscriber.add(source);
      // An endless stream must stop when another instance can start the same stream.
      source.add(this.#onLoss(lock, onLoss));
      const values = this.#call(lock);
      if (!isObservable(values)) {
        throw new TypeError(
          `${this.#name} is declared to return an Observable, but returned something else. Return an Observable, or declare the type that it returns.`,
        );
      }
      source.add(
        values.subscribe({
          next: (value) => {
            lastValue = value;
            hasValue = true;
            subscriber.next(value);
          },
          error: reject,
          complete: () => resolve(lastValue),
        }),
      );
    });
  }

  /**
   * Runs `work` while it holds the lock. If the call is skipped, calls `onSkip` and resolves with undefined.
   * @param controller aborts the wait for the lock
   */
  async #withLock(
    work: (lock: Lock) => Promise<unknown>,
    controller?: AbortController,
    onSkip?: () => void,
  ): Promise<unknown> {
    const manager = this.#manager;
    // A request that waits for the lock stops waiting when its client disconnects.
    const wait = this.method.options.wait ?? manager.defaults?.wait ?? 0;
    const waitingRequest = this.#response && toMs('wait', wait) > 0 ? this.#response : undefined;
    const abort = controller ?? (waitingRequest && new AbortController());
    const stopWatchingClient = abort && waitingRequest?.abortOnDisconnect(abort);
    const scheduler = schedulers.get(manager);
    const tick = scheduler?.takeTick(this.#handler, this.method.oncePerTick === true);
    const recordedWork = scheduler?.recorded(this.#handler, tick, this.#instanceName, work) ?? work;
    let isAcquired = false;
    const isScheduledRun = tick !== undefined || recordedWork !== work;
    const withLock: LockAttempt = async (options, run) => {
      const keys = this.method.keysOf(this.instance, this.args);
      // Other instances take over the schedule.
      if (isScheduledRun && scheduler!.stopped.aborted) throw new LockShutdownError([keys].flat()[0]!);
      const isWaitingRun = isScheduledRun && toMs('wait', options.wait ?? wait) > 0;
      const signal = isWaitingRun ? scheduler!.stopped : abort?.signal;
      return await manager.withLock(keys, signal ? { ...options, signal } : options, (lock) => {
        isAcquired = true;
        stopWatchingClient?.();
        return run(lock);
      });
    };
    try {
      const result = await (this.#runsOncePerTick(manager, tick)
        ? scheduler!.runOnce(tick, this.method, this.#instanceName, recordedWork, withLock)
        : withLock(this.#lockOptions(manager, tick), recordedWork));
      if (!isAcquired) {
        scheduler?.outages.responded(manager);
        const reason = tick ? 'another instance has already run it' : 'its work is done';
        logger.debug(`Skipped ${this.#instanceName}, because ${reason}.`);
        onSkip?.();
      }
      return result;
    } catch (error) {
      // Errors of the method itself are never skipped.
      if (isAcquired) throw error;
      this.#skipOrThrow(error, manager, tick);
      onSkip?.();
      return undefined;
    } finally {
      stopWatchingClient?.();
    }
  }

  #runsOncePerTick(manager: LockManager, tick: Tick | undefined): tick is NamedTick {
    const { oncePerTick, workOf } = this.method;
    return tick?.time !== undefined && oncePerTick !== false && !workOf && manager.supportsOnce;
  }

  /** Scheduled methods get a `minHold` if neither the decorator nor the module sets one. */
  #lockOptions(manager: LockManager, tick: Tick | undefined): WithLockOptions {
    const { workOf, oncePerTick, options } = this.method;
    if (workOf) return { ...options, once: workOf(this.instance, this.args) };
    if (oncePerTick === false || options.minHold !== undefined || manager.defaults?.minHold !== undefined) {
      return options;
    }
    const minHoldMs = schedulers.get(manager)?.minHoldMs(this.#handler, tick);
    return minHoldMs === undefined ? options : { ...options, minHold: `${minHoldMs}ms` };
  }

  /** Logs that this call is skipped, or throws `error` if the caller must know about it. */
  #skipOrThrow(error: unknown, manager: LockManager, tick: Tick | undefined): void {
    const isJob = tick !== undefined || isScheduled(this.#handler);
    const isBackground = isJob || isBackgroundHandler(this.#handler);
    const { onBusy = isBackground ? 'skip' : 'throw' } = this.method;
    const scheduler = schedulers.get(manager);
    if (onBusy === 'throw') throw isJob && scheduler ? scheduler.removeAdvice(error) : error;
    const name = this.#instanceName;
    if (error instanceof LockBusyError) {
      scheduler?.outages.responded(manager);
      if (isJob && scheduler?.warnOfUnfinishedRun(name, this.#handler, tick, error)) return;
      logger.debug(`Skipped ${name}, because its lock is taken. ${error.situation}`);
    } else if (isBackground && error instanceof LockShutdownError) {
      // Other instances continue to run the scheduled methods, but an event is lost.
      logger[isJob ? 'debug' : 'warn'](`Skipped ${name}, because this application is shutting down.`);
    } else if (isJob && error instanceof LockUnavailableError) {
      if (scheduler) scheduler.outages.skipped(manager, name, error);
      else logger.error(`Skipped ${name}. ${error.message}`);
    } else {
      throw error;
    }
  }

  #call(lock: Lock): unknown {
    const { prototype, name, original } = this.method;
    const parameters = lockParameters(prototype).get(name);
    const args = parameters ? fillLockParameters(this.#name, this.args, parameters, lock) : this.args;
    return original.apply(this.instance, args);
  }

  /** Calls the method and waits for its promise. */
  async #callAsync(lock: Lock): Promise<unknown> {
    // All scheduled methods are called here, because they return promises.
    schedulers.get(this.#manager)?.outages.responded(this.#manager);
    const result = this.#call(lock);
    if (!isObservable(result) && typeof (result as PromiseLike<unknown> | undefined)?.then !== 'function') {
      throw new TypeError(
        `${this.#name} returned neither a promise nor an Observable. A method with @WithLock must be async.`,
      );
    }
    return await result;
  }

  /** @throws TypeError for a stream or an Observable, which the caller would read after the release of the lock. */
  #refuseStream(result: unknown): void {
    if (!isObservable(result) && !isStream(result)) return;
    const name = this.#name;
    if (isRouteHandler(this.#handler)) {
      // A unit test may call a route handler. Then no response is sent.
      if (!hasHttpServer(this.#manager)) return;
      throw new TypeError(
        `${name} returned a stream, but its lock would be released before the stream is sent, because Nest did not call the method itself. ` +
          'Put @WithLock on the route handler that sends the stream, above all decorators that wrap the method.',
      );
    }
    if (isObservable(result)) {
      throw new TypeError(
        `${name} returned an Observable, but its lock would be released before the Observable is subscribed to. Declare the return type ` +
          'Observable<…> on the method, without a promise around it, and import Observable as a value (not with `import type`).',
      );
    }
    throw new TypeError(
      `${name} returned a stream, but its lock would be released before the stream is read. Read it to its end inside of the method, ` +
        'or put @WithLock on the route handler that sends it: there, the lock is held until the response has been sent.',
    );
  }

  /** Closes the connection when the lock is lost or `streamTimeout` is over. Returns a function that prevents it. */
  #limitResponse(response: HttpResponse, lock: Lock): () => void {
    const { streamTimeoutMs } = this.method;
    const removeLossListener = this.#onLoss(lock, () => response.destroy());
    // `streamTimeout` doesn't apply to event streams, which may stay open.
    if (isServerSentEvents(this.#handler)) return removeLossListener;
    const startTimer = (): (() => void) => systemRuntime.timers.start(onTimeout, streamTimeoutMs);
    const onTimeout = (): void => {
      // The client isn't slow if the handler is still working.
      if (!response.hasStarted) {
        stopTimer = startTimer();
        return;
      }
      logger.warn(
        `The response of ${this.#name} was not sent within ${formatDuration(streamTimeoutMs)}, so its connection was closed and its lock released. ` +
          'If clients need more time, raise `streamTimeout` of @WithLock.',
      );
      response.destroy();
    };
    let stopTimer = startTimer();
    return () => {
      removeLossListener();
      stopTimer();
    };
  }

  /** Calls `listener` when the lock is lost, unless `onLost` is 'ignore'. Returns a function that removes it. */
  #onLoss({ signal }: Lock, listener: () => void): () => void {
    if ((this.method.options.onLost ?? this.#manager.defaults?.onLost) === 'ignore') return () => undefined;
    if (signal.aborted) queueMicrotask(listener);
    signal.addEventListener('abort', listener);
    return () => signal.removeEventListener('abort', listener);
  }

  /** The method with all its decorators, which has their metadata. */
  get #handler(): object {
    return decoratedMethod(this.method.prototype, this.method.name);
  }

  /** Names the class of the instance, which may have inherited the method. */
  get #instanceName(): string {
    return describeMethod(this.instance as object, this.method.name);
  }

  get #name(): string {
    return describeMethod(this.method.prototype, this.method.name);
  }

  /** @throws LockOptionsError if the instance has no lock manager. */
  get #manager(): LockManager {
    const { manager } = this.method;
    const { [this.method.managerProperty]: found } = (this.instance ?? {}) as Record<symbol, LockManager | undefined>;
    if (found) return found;
    const withLocksCall = `withLocks(instance${manager === undefined ? '' : `, undefined, ${JSON.stringify(manager)}`})`;
    throw new LockOptionsError(
      'call of',
      this.#name,
      this.instance === undefined
        ? 'it was called without its instance; call it on the instance, or bind it.'
        : 'its instance has no lock manager. ' +
            `In a test, call ${withLocksCall}, or import ${testingImportOf(manager)} and get the instance from the module; both are in ` +
            `nestjs-fenced-lock/testing. In the application, import ${importOf(manager)} in the root module, let Nest create the instance, and ` +
            'call the method after the start.',
    );
  }
}

/**
 * Makes the code of an Observable or a generator run in the async context of the method, where `LockManager.current()`
 * returns its lock. Nest runs this code after the method has returned.
 */
function bindToContext(result: unknown): unknown {
  const context = new AsyncResource('LockedResponse');
  if (isObservable(result)) {
    return new Observable((subscriber) => context.runInAsyncScope(() => result.subscribe(subscriber)));
  }
  if (Object.prototype.toString.call(result) !== '[object AsyncGenerator]') return result;
  const generator = result as AsyncGenerator;
  const next = generator.next.bind(generator);
  generator.next = (...args) => context.runInAsyncScope(next, undefined, ...args);
  return generator;
}

/** Work whose response reports an error or breaks off is not done, because the client sends its request again. */
async function waitUntilSent(response: HttpResponse, result: unknown, lock: Lock): Promise<void> {
  await response.waitForEnd();
  if (response.hasFailed(result) || !response.isComplete) leaveUndone(lock);
}

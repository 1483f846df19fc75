import type { CallHandler, ExecutionContext, NestInterceptor } from '@nestjs/common';
import type { ServerResponse } from 'node:http';
import { Observable, type Observer, type Subscription } from 'rxjs';
import type { Keeper } from '../../locks/keeping/keeper.js';
import { runInUnit, type Unit } from '../../locks/units/unit.js';
import { catchTeardowns, lacksTeardown, partsOf, toSafeObserver, watchLastSteps } from '../internals/subscriptions.js';
import { HandlerAttempt } from './handler-attempt.js';

/** A call of the handler, which keeps its lock for the interceptors. */
interface HandlerCall extends Keeper {
  /** Resolves when the lock is released. Rejects if it was lost. */
  interceptorsEnded(): Promise<void>;
}

/** Lets the code of a request borrow the key of its route while the interceptors run. */
class LendingUnit implements Unit {
  readonly isOpen = false;

  /** @param loan drops the call at its end, because that has the response */
  constructor(
    private readonly loan: { readonly call?: Keeper | undefined },
    private readonly borrowers: 'all' | 'reentrant',
  ) {}

  findLender({ reentrant }: { readonly reentrant?: boolean }): Keeper | undefined {
    return reentrant || this.borrowers === 'all' ? this.loan.call : undefined;
  }
}

const chains = new WeakMap<ServerResponse, InterceptorChain>();
const ignore = (): void => undefined;

/**
 * Puts a watcher before each interceptor of a locked route, and before its handler. One around all of them would not be
 * enough, because an outer one can answer while an inner one still commits.
 */
export function watchInterceptors(interceptors: NestInterceptor[]): NestInterceptor[] {
  if (interceptors.length === 0) return interceptors;
  const handlerLevel = interceptors.length;
  const watcherOf = (level: number): NestInterceptor => ({
    intercept(context: ExecutionContext, next: CallHandler): Observable<unknown> {
      const argument = context.getArgByIndex<ServerResponse & { readonly raw?: ServerResponse }>(1);
      const response = argument.raw ?? argument;
      if (level === 0) chains.set(response, new InterceptorChain(response, handlerLevel));
      return chains.get(response)?.watch(level, next) ?? next.handle();
    },
  });
  return [...interceptors.flatMap((interceptor, level) => [watcherOf(level), interceptor]), watcherOf(handlerLevel)];
}

/** The interceptors of one request. They run as they do without a lock, but the answer waits for the release. */
export class InterceptorChain {
  readonly #loan: { call?: Keeper | undefined } = {};
  readonly #unit = new LendingUnit(this.#loan, 'all');
  /** The tasks of the handler are no interceptors, so they get the key only if they ask for that. */
  readonly handlerUnit = new LendingUnit(this.#loan, 'reentrant');
  #attempt: HandlerAttempt | undefined;
  /** How many subscriptions to interceptors have not ended. */
  #running = 0;
  /** How many subscriptions their callers have ended while they waited for a value. */
  #cancelled = 0;
  /** The calls of the handler that wait for their lock, or whose work runs. */
  readonly #openCalls = new Set<object>();
  /** The last call that has passed a result to the interceptors under its lock. It can have ended since. */
  #lastCall: HandlerCall | undefined;
  #refusal: unknown;

  /** Undefined if the route has no interceptors. */
  static of(response: ServerResponse): InterceptorChain | undefined {
    return chains.get(response);
  }

  constructor(
    readonly response: ServerResponse,
    private readonly handlerLevel: number,
  ) {}

  /** The latest one. Undefined until an interceptor has subscribed to the handler. */
  get attempt(): HandlerAttempt | undefined {
    return this.#attempt;
  }

  /** Whether the lock of a call that has just ended must wait. A parallel call of the handler may need its key. */
  needsLock(attempt: HandlerAttempt): boolean {
    return this.#running > 0 && this.#openCalls.size === 0 && attempt.isAwaited;
  }

  /** `call` must be open. Tells it when the interceptors have ended. */
  lendFrom(call: HandlerCall): void {
    const loan = this.#loan;
    this.#lastCall = loan.call = call;
    call.onEnd(() => loan.call === call && (loan.call = undefined));
  }

  /** Returns the earlier call that may still have its lock. */
  callStarted<Call extends HandlerCall>(call: Call): Call | undefined {
    this.#openCalls.add(call);
    this.#refusal = undefined;
    return this.#lastCall as Call | undefined;
  }

  callEnded(call: object): void {
    this.#openCalls.delete(call);
  }

  callRefused(error: unknown): void {
    this.#refusal = error;
  }

  watch(level: number, next: CallHandler): Observable<unknown> {
    const values = runInUnit(this.#unit, () => next.handle());
    return new Observable((subscriber) => this.#subscribe(level, values, toSafeObserver(subscriber)));
  }

  #subscribe(level: number, values: Observable<unknown>, subscriber: Observer<unknown>): () => void {
    const isHandler = level === this.handlerLevel;
    this.#attempt?.levelSubscribed(level);
    if (isHandler) this.#attempt = new HandlerAttempt(level);
    else this.#running++;
    const ownAttempt = isHandler ? this.#attempt : undefined;
    const attempt = (): HandlerAttempt | undefined => ownAttempt ?? this.#attempt;

    let state: 'waiting' | 'passing' | 'ended' = 'waiting';
    const end = (): Promise<void> | undefined => {
      state = 'ended';
      return isHandler ? undefined : this.#interceptorEnded();
    };
    // An Observable of the handler emits in the async context of its work, which is outside of the unit.
    const source = values.subscribe({
      next: (value) => {
        attempt()?.levelAnswered(level);
        state = 'passing';
        runInUnit(this.#unit, subscriber.next, value);
        if (state === 'passing') state = 'waiting';
      },
      error: (error: unknown) => {
        attempt()?.levelFailed(level);
        const released = end();
        const fail = (): void => subscriber.error(this.#errorForFilters(error));
        if (level === 0) released!.then(fail, fail);
        else runInUnit(this.#unit, subscriber.error, error);
      },
      complete: () => {
        attempt()?.levelAnswered(level);
        const released = end();
        if (level === 0) released!.then(subscriber.complete, subscriber.error);
        else runInUnit(this.#unit, subscriber.complete);
      },
    });
    return () => {
      // A caller such as `firstValueFrom` unsubscribes because it has its result.
      if (state === 'passing') void end();
      if (state !== 'waiting') return source.unsubscribe();
      this.#cancelled++;
      attempt()?.levelAbandoned(level);
      if (isHandler) source.unsubscribe();
      else this.#outlastCaller(level, source);
    };
  }

  /**
   * Unsubscribing doesn't stop a promise, such as that of a transaction. But an interceptor that passes it on has not
   * waited for its result in a promise, so its promises have another purpose, such as a timeout.
   */
  #outlastCaller(level: number, source: Subscription): void {
    const cancelledBefore = this.#cancelled;
    let isPassedOn = false;
    const unsubscribe = (): void => {
      catchTeardowns(() => source.unsubscribe());
      isPassedOn = this.#cancelled > cancelledBefore;
    };
    const onError = (): void => void (isPassedOn || this.#attempt?.levelFailed(level));
    const steps = watchLastSteps(partsOf(source).filter(lacksTeardown), unsubscribe, onError);
    if (isPassedOn || steps.length === 0) void this.#interceptorEnded();
    else void Promise.all(steps).then(() => void this.#interceptorEnded());
  }

  /** If it was the last one, resolves after the release. Only the outermost level reports a lost lock. */
  #interceptorEnded(): Promise<void> {
    this.#running--;
    // rxjs ends the inner subscriptions, and runs `finalize`, after it has passed on the end.
    const released = Promise.resolve().then(() =>
      this.#running === 0 ? this.#lastCall?.interceptorsEnded() : undefined,
    );
    released.catch(ignore);
    return released;
  }

  /** After an early answer, no filter may get a refusal, also if an interceptor has turned it into another error. */
  #errorForFilters(error: unknown): unknown {
    return this.response.headersSent ? (this.#refusal ?? error) : error;
  }
}

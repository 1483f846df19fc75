import { AsyncResource } from 'node:async_hooks';
import { Subscription, type Observable, type Subscriber, type Unsubscribable } from 'rxjs';
import { formatDuration } from '../../common/format-duration.js';
import { waitAtMost } from '../../common/promises.js';
import { summaryOf } from '../../common/redact.js';
import { systemRuntime, type Runtime } from '../../common/runtime.js';
import { HeldLock } from '../../locks/holding/held-lock.js';
import type { Lock } from '../../locks/lock.js';
import { isMessageHandler, isResolver } from '../internals/handler-metadata.js';
import { catchTeardowns, lacksTeardown, partsOf, watchLastSteps } from '../internals/subscriptions.js';
import { warnOfCancellation } from './cancellation-warnings.js';
import { logger } from '../call-logger.js';
import type { MethodCall } from './method-call.js';
import { findOpenMessage } from './open-message.js';

/** A source without a teardown may never end, and a client must not be able to keep a key busy by leaving. */
const LONGEST_WAIT_MS = 30_000;

/** What `fetch`, Node.js and axios reject with after a teardown has aborted them. */
const ABORT_ERRORS = new Set<unknown>(['AbortError', 'CanceledError']);

const CALLER_HAS_LEFT =
  'its caller has unsubscribed, so it is released. It was not lost. Stop the tasks that the work has started.';

/**
 * - `starting`: the method is called, and its Observable is subscribed to.
 * - `waiting`: the caller waits for the first value.
 * - `passing`: the caller is receiving a value.
 * - `streaming`: the caller has received a value, and waits for more.
 * - `abandoned`: the caller has left while a promise was running, and the work goes on because it has `once`.
 * - `stopping`: no further step starts, but promises still run.
 * - `ended`: the lock can be released.
 */
type State = 'starting' | 'waiting' | 'passing' | 'streaming' | 'abandoned' | 'stopping' | 'ended';

/**
 * One subscription to the Observable of a locked method. It decides when the work has ended, which can be later than
 * the subscription of the caller, because unsubscribing doesn't stop a promise.
 */
export class ObservableWork implements Unsubscribable {
  readonly #settlement = Promise.withResolvers<unknown>();
  /** Resolves with the last value that the caller has received. Rejects if the work must not count as done. */
  readonly outcome = this.#settlement.promise;
  readonly #source = new Subscription();
  /** The timer and the listener for a loss, which outlast the source while the work is stopping. */
  readonly #limits = new Subscription();
  /** Undefined for a call that shares the lock of an outer call. */
  readonly #ownLock: HeldLock | undefined;
  readonly #message = findOpenMessage();
  #state: State = 'starting';
  #lastValue: unknown;

  constructor(
    private readonly call: MethodCall,
    private readonly lock: Lock,
    private readonly subscriber: Subscriber<unknown>,
  ) {
    this.#ownLock = lock instanceof HeldLock ? lock : undefined;
  }

  /** Passes the values on to the caller. The end and the error are in `outcome`. */
  start(createValues: () => Observable<unknown>): void {
    // A locked Observable that has called this one finds it among its teardowns.
    this.subscriber.add(this);
    this.#limits.add(this.call.onLoss(this.lock, () => this.#onLoss()));
    try {
      const subscription = createValues().subscribe({
        next: (value) => this.#onValue(value),
        error: (error: unknown) => this.#onError(error),
        complete: () => this.#succeed(),
      });
      this.#source.add(subscription);
    } catch (error) {
      this.#fail(error);
    }
    if (this.#state !== 'starting') return;
    this.#state = 'waiting';
    if (this.subscriber.closed) this.unsubscribe();
  }

  /** Called by rxjs when the caller unsubscribes. */
  unsubscribe(): void {
    if (this.#state === 'streaming') this.#cancelAfterValue();
    if (this.#state !== 'waiting') return;
    if (this.#hasRunningPromise) this.#outlastCaller();
    else this.#cancel();
  }

  /** Resolves when the lock can be released, for a client that has left. Older versions of Nest stay subscribed then. */
  async outlastClient(): Promise<void> {
    const ended = Promise.allSettled([this.outcome]);
    if (this.#state === 'abandoned' || this.#state === 'stopping') {
      await ended;
    } else if (this.#hasRunningPromise) {
      await waitAtMost(this.#runtime, LONGEST_WAIT_MS, ended);
      if (this.#state !== 'ended') this.#warnOfLongWait();
    }
  }

  #onValue(value: unknown): void {
    if (this.#state === 'ended' || this.#state === 'abandoned') return;
    // The caller can cause the next value while it receives one.
    const nextState = this.#state === 'passing' ? 'passing' : 'streaming';
    this.#state = 'passing';
    this.#lastValue = value;
    catchTeardowns(() => this.subscriber.next(value));
    if (this.#state !== 'passing') return;
    // A caller such as `firstValueFrom` unsubscribes because it has its result.
    if (this.subscriber.closed) this.#succeed();
    else this.#state = nextState;
  }

  #onError(error: unknown): void {
    if (this.#state === 'abandoned') this.#logError(error);
    this.#fail(error);
  }

  /** An endless stream must stop when another instance can start the same stream. */
  #onLoss(): void {
    const fail = (): void => this.#fail(this.lock.signal.reason);
    // A shutdown keeps the key until the work has stopped, as it does for an async method.
    if (this.lock.loss?.reason !== 'shutdown') fail();
    else if (this.#state === 'abandoned') void this.#stop().then(fail);
    else if (this.#state !== 'stopping') fail();
  }

  /**
   * Further steps stop, as they do without a lock, because the caller may repeat or replace its call. With `once`, they
   * go on, because only complete work gets the marker that keeps a repeat from running the promise again.
   */
  #outlastCaller(): void {
    // Timers run outside of all requests, but the warning belongs to this one.
    const giveUp = AsyncResource.bind(() => {
      this.#warnOfLongWait();
      this.#cancel();
    });
    this.#limits.add(this.#runtime.timers.start(giveUp, LONGEST_WAIT_MS));
    if (this.#hasOnce) this.#continueWithoutCaller();
    else void this.#stop().then(() => this.#succeed());
  }

  #continueWithoutCaller(): void {
    this.#state = 'abandoned';
    this.#message?.workOutlastsCaller();
    warnOfCancellation(this.call, this.lock, 'continued');
  }

  /** Starts no further step, and resolves when the running ones have ended, such as the promises of `mergeMap`. */
  async #stop(): Promise<void> {
    this.#state = 'stopping';
    const subscribers = partsOf(this.#source).filter(lacksTeardown);
    const innerOutcomes = this.#innerWork.map(({ outcome }) => outcome);
    const steps = watchLastSteps(subscribers, this.#unsubscribeFromSource, (error) => this.#logError(error));
    await Promise.allSettled([...steps, ...innerOutcomes]);
  }

  #cancel(): void {
    if (this.#hasOnce) this.#fail(new Error('The caller has unsubscribed before the work was complete.'));
    else this.#succeed();
    this.#ownLock?.abortRemainingWork(CALLER_HAS_LEFT);
  }

  /** The client of a handler asks again. But the caller of a service may have been saving the value as its result. */
  #cancelAfterValue(): void {
    const { handler } = this.call;
    const hasClient = isMessageHandler(handler) || isResolver(handler);
    if (this.#ownLock?.awaitsMark) warnOfCancellation(this.call, this.lock, hasClient ? 'undone' : 'done');
    if (hasClient) return this.#cancel();
    this.#succeed();
    this.#ownLock?.abortRemainingWork(CALLER_HAS_LEFT);
  }

  #succeed(): void {
    this.#settlement.resolve(this.#lastValue);
    this.#end();
  }

  #fail(error: unknown): void {
    this.#settlement.reject(error);
    this.#end();
  }

  #end(): void {
    this.#state = 'ended';
    this.#limits.unsubscribe();
    this.#unsubscribeFromSource();
  }

  readonly #unsubscribeFromSource = (): void => catchTeardowns(() => this.#source.unsubscribe());

  /** The locked Observables to which this one has subscribed. */
  get #innerWork(): ObservableWork[] {
    return partsOf(this.#source).filter((part) => part instanceof ObservableWork);
  }

  get #hasRunningPromise(): boolean {
    return partsOf(this.#source).some(lacksTeardown) || this.#innerWork.some((inner) => inner.#hasRunningPromise);
  }

  get #hasOnce(): boolean {
    return this.#ownLock?.hasOnce === true;
  }

  /** A test may have replaced the manager. */
  get #runtime(): Runtime {
    return this.call.manager.context?.runtime ?? systemRuntime;
  }

  #logError(error: unknown): void {
    if (this.#state !== 'abandoned' && ABORT_ERRORS.has((error as Error | undefined)?.name)) return;
    logger.error(`${this.call.instanceName} has failed after its caller had unsubscribed. ${summaryOf(error)}`);
  }

  #warnOfLongWait(): void {
    logger.warn(
      `The Observable of ${this.call.instanceName} has not ended ${formatDuration(LONGEST_WAIT_MS)} after its caller had left, so its lock is released. ` +
        'A promise behind it would now run without the lock, so make a method async if it writes. If it only reads, add `finalize` directly after its promise or iterator, so that a caller that unsubscribes frees the key at once.',
    );
  }
}

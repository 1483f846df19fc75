import { AsyncResource } from 'node:async_hooks';
import { isObservable, Observable, type Subscriber, type Subscription } from 'rxjs';
import { logOnce } from '../../common/log-once.js';
import { afterPromises } from '../../common/runtime.js';
import { HeldLock, leaveUndone } from '../../locks/holding/held-lock.js';
import type { Lock } from '../../locks/lock.js';
import { isServerSentEvents } from '../internals/handler-metadata.js';
import { toSafeObserver } from '../internals/subscriptions.js';
import { warnOfCancellation } from '../calls/cancellation-warnings.js';
import type { HttpResponse } from './http-response.js';
import { isStream } from '../calls/streams.js';
import { logger } from '../call-logger.js';
import type { MethodCall } from '../calls/method-call.js';
import { ObservableWork } from '../calls/observable-work.js';

/** How many of its events an `@Sse()` route with `once` has sent, or that its Observable has failed. */
type SentEvents = 'none' | 'some' | 'all' | 'failed';

const warnOnce = logOnce(logger.warn);

/**
 * The result of a route handler, which Nest reads after the handler has returned. The code of an Observable or a
 * generator runs in the async context of the handler, where `LockManager.current()` returns its lock.
 */
export class StreamedResult {
  /** What Nest gets in place of the result. */
  readonly value: unknown;
  /** Settles if an Observable ends, and leaves nothing to send that needs the lock. */
  readonly endedWithoutStream: Promise<boolean>;
  #endWithoutStream!: (outcome: Promise<unknown>) => void;
  readonly #context = new AsyncResource('LockedResponse');
  readonly #isEventStream: boolean;
  #sentEvents: SentEvents = 'none';
  #work: ObservableWork | undefined;

  /** @param locked settles when the caller may learn of the end */
  constructor(
    private readonly call: MethodCall,
    private readonly response: HttpResponse,
    private readonly lock: Lock,
    result: unknown,
    private readonly locked: Promise<unknown>,
  ) {
    this.endedWithoutStream = new Promise<unknown>((resolve) => (this.#endWithoutStream = resolve)).then(() => true);
    this.#isEventStream = isServerSentEvents(call.handler);
    if (isObservable(result)) this.value = this.#bindObservable(result);
    else this.value = isAsyncGenerator(result) ? this.#bindGenerator(result) : result;
  }

  /** Call this when the response has ended. Resolves when the lock can be released. */
  async responseEnded(): Promise<void> {
    if (this.#isEventStream && isObservable(this.value)) return this.#eventStreamEnded();
    if (this.response.outcome.hasResponseFailed) leaveUndone(this.lock);
    if (!isObservable(this.value)) return;
    // If the client had left before the handler returned, Nest may have yet to subscribe.
    await new Promise<void>(afterPromises);
    if (this.#work) await this.#work.outlastClient();
    else this.#warnOfMissingSubscription();
  }

  /** Nest ends an event stream with the status 200, even after an error or a disconnect. */
  #eventStreamEnded(): void {
    if (this.#sentEvents === 'all' && !this.response.outcome.hasResponseFailed) return;
    const { call, lock } = this;
    // After a loss, the package itself has closed the connection.
    const hasCallerLeft = this.#sentEvents === 'some' && !lock.loss;
    if (hasCallerLeft && lock instanceof HeldLock && lock.awaitsMark) warnOfCancellation(call, lock, 'undone');
    leaveUndone(lock);
  }

  /** Only a subscription shows whether a promise is running, but it would start work that Nest has dropped. */
  #warnOfMissingSubscription(): void {
    const { method, instanceName } = this.call;
    warnOnce(
      `${instanceName} has returned an Observable after its request had ended, so its lock is released. If it has started a promise, as with ` +
        '`from(promise)`, that runs without the lock. Await the promise, or declare the return type Observable<…> without `async`.',
      method,
    );
  }

  #bindObservable(values: Observable<unknown>): Observable<unknown> {
    return new Observable((subscriber) =>
      this.#context.runInAsyncScope(() =>
        this.#isEventStream ? this.#forwardEvents(values, subscriber) : this.#startWork(values, subscriber),
      ),
    );
  }

  #startWork(values: Observable<unknown>, subscriber: Subscriber<unknown>): void {
    this.#work = new ObservableWork(this.call, this.lock, subscriber);
    this.#work.start(() => values);
    const { complete, error } = toSafeObserver(subscriber);
    this.#endAfterRelease(this.#work.outcome).then(complete, error);
  }

  async #endAfterRelease(outcome: Promise<unknown>): Promise<unknown> {
    const isStreamed = await outcome.then(isStream, () => false);
    // A decorator above `@WithLock` can subscribe again.
    if (isStreamed || this.call.handler !== this.call.method.wrapper) return outcome;
    this.#endWithoutStream(outcome);
    await Promise.allSettled([this.locked]);
    await outcome;
    return this.locked;
  }

  #forwardEvents(events: Observable<unknown>, subscriber: Subscriber<unknown>): Subscription {
    if (!this.call.method.workNameOf) return events.subscribe(subscriber);
    const onLastEvent = (): void => {
      const { raw } = this.response;
      if (!raw.destroyed && !raw.req.socket?.destroyed) this.#sentEvents = 'all';
    };
    const caller = toSafeObserver(subscriber);
    return events.subscribe({
      next: (event) => {
        if (this.#sentEvents === 'none') this.#sentEvents = 'some';
        caller.next(event);
        // An interceptor with `take` has all the events that it wants.
        if (subscriber.closed) onLastEvent();
      },
      error: (error: unknown) => {
        if (this.#sentEvents !== 'all') this.#sentEvents = 'failed';
        caller.error(error);
      },
      complete: () => {
        onLastEvent();
        caller.complete();
      },
    });
  }

  #bindGenerator(generator: AsyncGenerator): AsyncGenerator {
    const next = generator.next.bind(generator);
    generator.next = (...args) => this.#context.runInAsyncScope(next, undefined, ...args);
    return generator;
  }
}

function isAsyncGenerator(value: unknown): value is AsyncGenerator {
  return Object.prototype.toString.call(value) === '[object AsyncGenerator]';
}

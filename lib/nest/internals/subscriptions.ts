import { from, Subject, type Observer, type Subscriber, type Subscription } from 'rxjs';
import { patch } from '../../common/patch.js';
import { summaryOf } from '../../common/redact.js';
import { logger } from '../call-logger.js';

/**
 * Runs a step that can end a subscription, and logs what its teardowns throw, such as a `finalize` of the application.
 * Nest catches that, but it would end the process in one of our observers, promises or timers.
 */
export function catchTeardowns(step: () => void): void {
  try {
    step();
  } catch (error) {
    logger.error(`A teardown of an Observable has failed. ${summaryOf(error)}`);
  }
}

/** Passes each notification on through `catchTeardowns`. */
export function toSafeObserver(subscriber: Observer<unknown>): Observer<unknown> {
  return {
    next: (value) => catchTeardowns(() => subscriber.next(value)),
    error: (error: unknown) => catchTeardowns(() => subscriber.error(error)),
    complete: () => catchTeardowns(() => subscriber.complete()),
  };
}

/** The private list of a subscription of rxjs 7. Before 7.5.5, its name is `_teardowns`. */
interface TeardownList {
  readonly _finalizers?: readonly object[] | null;
  readonly _teardowns?: readonly object[] | null;
}

/** Returns everything that unsubscribing ends: the subscribers of all operators and sources, and their teardowns. */
export function partsOf(subscription: Subscription): object[] {
  const parts = new Set<object>([subscription]);
  for (const part of parts) {
    for (const teardown of teardownsOf(part) ?? []) parts.add(teardown);
  }
  return [...parts];
}

/** Whether this is the subscriber of a running source that unsubscribing can't stop, such as a promise. */
export function lacksTeardown(part: object): part is Subscriber<unknown> {
  const { closed, next } = part as { readonly closed?: boolean; readonly next?: unknown };
  return closed === false && typeof next === 'function' && teardownsOf(part)?.length === 0;
}

/** Calls `unsubscribe`, and returns a promise for the end of each step that still runs afterwards. */
export function watchLastSteps(
  subscribers: readonly Subscriber<unknown>[],
  unsubscribe: () => void,
  onError: (error: unknown) => void,
): Promise<void>[] {
  const running = new Set(subscribers);
  for (const subscriber of subscribers) watchEnd(subscriber, () => running.delete(subscriber));
  unsubscribe();
  return [...running].map(
    (subscriber) => new Promise((resolve) => watchClosedSubscriber(subscriber, resolve, onError)),
  );
}

/** A teardown can end a source. Its operators must still get that end, because they may save or roll back its work. */
function watchEnd(subscriber: Subscriber<unknown>, listener: () => void): void {
  for (const end of ['complete', 'error'] as const) {
    patch(subscriber, end, (pass, ...args) => {
      listener();
      pass(...args);
    });
  }
}

/**
 * Calls `listener` when a source uses its closed subscriber again, which means that its running step has ended. A
 * fulfilled promise emits nothing then, and only reads `closed`.
 */
function watchClosedSubscriber(
  subscriber: Subscriber<unknown>,
  listener: () => void,
  onError: (error: unknown) => void,
): void {
  subscriber.next = listener;
  subscriber.complete = listener;
  subscriber.error = (error: unknown): void => {
    onError(error);
    listener();
  };
  Object.defineProperty(subscriber, 'closed', {
    get(): boolean {
      listener();
      return true;
    },
  });
}

/** Whether this version of rxjs lets `lacksTeardown` tell a promise from a source that can be stopped. */
export function canFindPromises(): boolean {
  const promise = from(Promise.resolve()).subscribe();
  const subject = new Subject().subscribe();
  return partsOf(promise).some(lacksTeardown) && !partsOf(subject).some(lacksTeardown);
}

/** Returns undefined if `part` has no such list. */
function teardownsOf(part: TeardownList): readonly object[] | undefined {
  const teardowns = part._finalizers === undefined ? part._teardowns : part._finalizers;
  return teardowns === null ? [] : teardowns;
}

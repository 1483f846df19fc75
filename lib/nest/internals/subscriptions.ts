import { from, Subject, type Subscriber, type Subscription } from 'rxjs';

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

/**
 * Calls `listener` when a source uses its closed subscriber again, which means that its running step has ended. A
 * fulfilled promise emits nothing then, and only reads `closed`.
 */
export function watchClosedSubscriber(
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

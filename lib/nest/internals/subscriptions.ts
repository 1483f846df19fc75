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
 * Calls `unsubscribe`, and returns a promise for each subscriber. It resolves when the source uses that subscriber again,
 * which means that its running step has ended. A teardown can cause that at once.
 */
export function watchLastSteps(
  subscribers: readonly Subscriber<unknown>[],
  unsubscribe: () => void,
  onError: (error: unknown) => void,
): Promise<void>[] {
  const steps = subscribers.map(
    (subscriber) =>
      new Promise<void>((resolve) => {
        subscriber.next = (): void => resolve();
        subscriber.complete = resolve;
        subscriber.error = (error: unknown): void => {
          onError(error);
          resolve();
        };
      }),
  );
  unsubscribe();
  // A fulfilled promise emits nothing now, and only reads `closed`.
  for (const subscriber of subscribers) {
    Object.defineProperty(subscriber, 'closed', {
      get(): boolean {
        subscriber.complete();
        return true;
      },
    });
  }
  return steps;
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

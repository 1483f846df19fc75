import { isObservable, Observable, type Subscriber } from 'rxjs';
import { leaveUndone } from '../../locks/holding/held-lock.js';
import type { Lock } from '../../locks/lock.js';
import { isServerSentEvents } from '../internals/handler-metadata.js';
import { toSafeObserver } from '../internals/subscriptions.js';
import { type MethodCall } from './method-call.js';
import { ObservableWork } from './observable-work.js';

/**
 * Runs under the lock when the Observable of the method has completed.
 * @param complete passes that end on to the subscriber before the release
 */
type AfterLastValue = (lastValue: unknown, lock: Lock, complete: () => void) => Promise<void> | void;

/** For a method that returns an Observable. Each subscription acquires the lock and calls the method. */
export function callAsObservable(
  call: MethodCall,
  onSuccess?: (lock: Lock) => void,
  afterLastValue: AfterLastValue = (lastValue) => call.checkResult(lastValue),
): Observable<unknown> {
  return new Observable((subscriber) => subscribe(call, subscriber, onSuccess, afterLastValue));
}

function subscribe(
  call: MethodCall,
  subscriber: Subscriber<unknown>,
  onSuccess: ((lock: Lock) => void) | undefined,
  afterLastValue: AfterLastValue,
): void {
  const caller = toSafeObserver(subscriber);
  const controller = new AbortController();
  subscriber.add(() => controller.abort());
  const forward = async (lock: Lock): Promise<void> => {
    if (subscriber.closed) return leaveUndone(lock);
    const work = new ObservableWork(call, lock, subscriber);
    work.start(() => invokeForObservable(call, lock));
    const lastValue = await work.outcome;
    onSuccess?.(lock);
    return afterLastValue(lastValue, lock, caller.complete);
  };
  const onSkip = (): void => {
    // Nest responds to an HTTP request with the last value, and fails if there is none.
    if (!isServerSentEvents(call.handler)) caller.next(undefined);
  };
  call.withLock(forward, controller, onSkip).then(caller.complete, (error: unknown) => {
    if (!subscriber.closed) caller.error(error);
  });
}

function invokeForObservable(call: MethodCall, lock: Lock): Observable<unknown> {
  const values = call.invoke(lock);
  if (isObservable(values)) return values;
  throw new TypeError(
    `${call.name} is declared to return an Observable, but returned something else. Return an Observable, or declare the type that it returns.`,
  );
}

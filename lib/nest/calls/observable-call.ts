import { defer, EMPTY, isObservable, Observable, type Subscriber } from 'rxjs';
import { leaveUndone } from '../../locks/holding/held-lock.js';
import type { Lock } from '../../locks/lock.js';
import { isServerSentEvents } from '../internals/handler-metadata.js';
import { toSafeObserver } from '../internals/subscriptions.js';
import { callForRequest, limitResponse } from '../http/http-call.js';
import { type MethodCall } from './method-call.js';
import { ObservableWork } from './observable-work.js';

/** For a method that returns an Observable. Each subscription acquires the lock and calls the method. */
export function callAsObservable(
  call: MethodCall,
  onSuccess?: (lock: Lock) => void,
): Observable<unknown> | Promise<unknown> {
  if (call.response && isServerSentEvents(call.handler)) {
    // With an Observable, Nest would send the status of the event stream before it is known whether the key is busy.
    return callForRequest(call, call.response).then((events) => events ?? EMPTY);
  }
  const { response } = call;
  // With `once`, the outcome of the handler counts, also if an interceptor has stopped waiting for it.
  if (response && call.method.workNameOf) return defer(() => callForRequest(call, response));
  return new Observable((subscriber) => subscribe(call, subscriber, onSuccess));
}

function subscribe(call: MethodCall, subscriber: Subscriber<unknown>, onSuccess?: (lock: Lock) => void): void {
  const response = call.response;
  const caller = toSafeObserver(subscriber);
  const controller = new AbortController();
  subscriber.add(() => controller.abort());
  const forward = async (lock: Lock): Promise<void> => {
    if (subscriber.closed) return leaveUndone(lock);
    const work = new ObservableWork(call, lock, subscriber);
    work.start(() => invokeForObservable(call, lock));
    const lastValue = await work.outcome;
    onSuccess?.(lock);
    if (!response) return void call.refuseStream(lastValue);
    if (!response.isStreamed(lastValue)) return;
    const removeLimits = limitResponse(call, response, lock);
    // Nest sends the last value only when the Observable has completed.
    caller.complete();
    await response.waitForEnd();
    if (response.outcome.hasResponseFailed) leaveUndone(lock);
    removeLimits();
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

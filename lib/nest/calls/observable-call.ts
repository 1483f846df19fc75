import { defer, EMPTY, isObservable, Observable, Subscription, type Subscriber } from 'rxjs';
import type { Lock } from '../../locks/lock.js';
import { isServerSentEvents } from '../internals/handler-metadata.js';

import { callForRequest, limitResponse, waitUntilSent } from './http-call.js';
import { type MethodCall } from './method-call.js';

/** For a method that returns an Observable. Each subscription acquires the lock and calls the method. */
export function callAsObservable(call: MethodCall): Observable<unknown> | Promise<unknown> {
  if (call.response && isServerSentEvents(call.handler)) {
    // With an Observable, Nest would send the status of the event stream before it is known whether the key is busy.
    return callForRequest(call, call.response).then((events) => events ?? EMPTY);
  }
  const { response } = call;
  // With `once`, the outcome of the handler counts, also if an interceptor has stopped waiting for it.
  if (response && call.method.workNameOf) return defer(() => callForRequest(call, response));
  return new Observable((subscriber) => subscribe(call, subscriber));
}

function subscribe(call: MethodCall, subscriber: Subscriber<unknown>): void {
  const response = call.response;
  const controller = new AbortController();
  subscriber.add(() => controller.abort());
  const forward = async (lock: Lock): Promise<void> => {
    if (subscriber.closed) return;
    const lastValue = await forwardValues(call, lock, subscriber);
    if (!response) return void call.refuseStream(lastValue);
    if (!response.isStreamed(lastValue)) return;
    const removeLimits = limitResponse(call, response, lock);
    // Nest sends the last value only when the Observable has completed.
    subscriber.complete();
    await waitUntilSent(response, lock);
    removeLimits();
  };
  const onSkip = (): void => {
    // Nest responds to an HTTP request with the last value, and fails if there is none.
    if (!isServerSentEvents(call.handler)) subscriber.next(undefined);
  };
  call.withLock(forward, controller, onSkip).then(
    () => subscriber.complete(),
    (error: unknown) => {
      if (!subscriber.closed) subscriber.error(error);
    },
  );
}

/** Forwards the values of the method's Observable. Resolves with the last one. Rejects when the lock is lost. */
function forwardValues(call: MethodCall, lock: Lock, subscriber: Subscriber<unknown>): Promise<unknown> {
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
      if (hasValue || !call.method.workNameOf) resolve(lastValue);
      else reject(new Error('The caller has unsubscribed before the first value.'));
    });
    subscriber.add(source);
    // An endless stream must stop when another instance can start the same stream.
    source.add(call.onLoss(lock, onLoss));
    const values = call.invoke(lock);
    if (!isObservable(values)) {
      throw new TypeError(
        `${call.name} is declared to return an Observable, but returned something else. Return an Observable, or declare the type that it returns.`,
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

import { AsyncResource } from 'node:async_hooks';
import { defer, EMPTY, isObservable, lastValueFrom, Observable } from 'rxjs';
import { formatDuration } from '../../common/format-duration.js';
import { systemRuntime } from '../../common/runtime.js';
import { leaveUndone } from '../../locks/holding/held-lock.js';
import type { Lock } from '../../locks/lock.js';
import { markAsSkipped } from './internals/event-streams.js';
import { isServerSentEvents } from '../internals/handler-metadata.js';
import { type HttpResponse } from './http-response.js';
import { logger } from '../call-logger.js';
import type { MethodCall } from '../calls/method-call.js';
import { callAsObservable } from '../calls/observable-call.js';
import { markAsEndless } from './request-unit.js';
import { destroyResponse, onResponseStart } from '../internals/response-events.js';
import { refuseReturnedHandler } from './returned-handlers.js';
import { StreamedResult } from './streamed-result.js';

/** Resolves with the result as soon as Nest can send it, but holds the lock until the response has been sent. */
export function callForRequest(call: MethodCall, response: HttpResponse): Promise<unknown> {
  return new Promise((resolve, reject) => {
    const handle = async (lock: Lock): Promise<unknown> => {
      // A handler that sends the response itself may wait until the client has received it.
      let removeLimits = response.isSentByHandler ? limitResponse(call, response, lock) : undefined;
      try {
        // Only work with `once` needs to know whether it has failed.
        const result = await (call.method.workNameOf
          ? response.outcome.watchHandler(call.args, () => invokeToEnd(call, lock))
          : call.invokeAsync(lock));
        refuseReturnedHandler(call, result);
        if (response.outcome.hasHandlerFailed(result)) leaveUndone(lock);
        if (!response.isStreamed(result)) return result;
        removeLimits ??= limitResponse(call, response, lock);
        const streamed = new StreamedResult(call, response, lock, result, locked);
        // Nest sends the response only when it has the result.
        resolve(streamed.value);
        if (await Promise.race([streamed.endedWithoutStream, response.waitForEnd()])) return undefined;
        removeLimits();
        return await streamed.responseEnded();
      } finally {
        removeLimits?.();
      }
    };
    const onSkip = (): void => {
      if (isServerSentEvents(call.handler)) markAsSkipped(response.raw);
      else if (response.isSentByHandler) response.raw.end();
    };
    const locked: Promise<unknown> = call.withLock(handle, undefined, onSkip);
    locked.then(resolve, reject);
  });
}

/** The same for a handler that is declared to return an Observable. */
export function callAsObservableForRequest(
  call: MethodCall,
  response: HttpResponse,
  onSuccess?: (lock: Lock) => void,
): Observable<unknown> | Promise<unknown> {
  // With an Observable, Nest would send the status of the event stream before it is known whether the key is busy.
  if (isServerSentEvents(call.handler)) return callForRequest(call, response).then((events) => events ?? EMPTY);
  // With `once`, the outcome of the handler counts, also if an interceptor has stopped waiting for it.
  if (call.method.workNameOf) return defer(() => callForRequest(call, response));
  return callAsObservable(call, onSuccess, async (lastValue, lock, complete) => {
    if (!response.isStreamed(lastValue)) return;
    const removeLimits = limitResponse(call, response, lock);
    // Nest sends the last value only when the Observable has completed.
    complete();
    await response.waitForEnd();
    if (response.outcome.hasResponseFailed) leaveUndone(lock);
    removeLimits();
  });
}

/**
 * Nest responds with the last value of an Observable. A timeout interceptor would unsubscribe before it, which doesn't
 * stop a payment behind the Observable, but would leave it unmarked. So this subscribes in its place.
 */
async function invokeToEnd(call: MethodCall, lock: Lock): Promise<unknown> {
  const result = await call.invokeAsync(lock);
  if (!isObservable(result) || isServerSentEvents(call.handler)) return result;
  const untilLost = new Observable((subscriber) => {
    subscriber.add(call.onLoss(lock, () => subscriber.error(lock.signal.reason)));
    return result.subscribe(subscriber);
  });
  return lastValueFrom(untilLost);
}

/** Closes the connection when the lock is lost or `streamTimeout` is over. Returns a function that prevents it. */
function limitResponse(call: MethodCall, response: HttpResponse, lock: Lock): () => void {
  const { streamTimeout: streamTimeoutMs } = call.method;
  const removeLossListener = call.onLoss(lock, () => {
    // The signal also aborts if an interceptor cancels the work, and its answer must still reach the client.
    if (lock.loss) destroyResponse(response.raw);
  });
  // `streamTimeout` doesn't apply to event streams, which may stay open.
  if (isServerSentEvents(call.handler)) {
    markAsEndless(response.raw);
    return removeLossListener;
  }
  // Timers run outside of all requests, but the warning belongs to this one.
  const onTimeout = AsyncResource.bind((): void => {
    logger.warn(
      `The response of ${call.name} was not sent within ${formatDuration(streamTimeoutMs)}, so its connection was closed and its lock released. ` +
        'If clients need more time, raise `streamTimeout` of @WithLock.',
    );
    destroyResponse(response.raw);
  });
  // The client isn't slow while the handler works before or after its response.
  let stopTimer: (() => void) | undefined;
  const removeStartListener = onResponseStart(response.raw, () => {
    stopTimer = systemRuntime.timers.start(onTimeout, streamTimeoutMs);
  });
  const removeTimeout = (): void => {
    removeStartListener();
    stopTimer?.();
  };
  const removeEndListener = response.onEnd(removeTimeout);
  return () => {
    removeLossListener();
    removeEndListener();
    removeTimeout();
  };
}

import { AsyncResource } from 'node:async_hooks';
import { isObservable, Observable, Subject } from 'rxjs';
import { setImmediate } from '../../common/runtime.js';
import { isGrpcStreamMethod } from './internals/message-metadata.js';
import { toSafeObserver } from '../internals/subscriptions.js';
import { grpcCallOf } from '../internals/grpc-calls.js';
import { startRequestStream } from './internals/transports/grpc.js';
import { currentDelivery } from './delivery.js';
import { callDirectly } from '../calls/direct-call.js';
import type { Caller, MethodCall } from '../calls/method-call.js';

/**
 * The server of a microservice. The method can't answer or acknowledge a message if it doesn't run, so its `Delivery`
 * learns that. The delivery tells the client, the broker or the log, and ends with the answer or the acknowledgment.
 * `MessageServer` stops new deliveries in a shutdown.
 */
export const messageCaller: Caller = {
  call(call) {
    const delivery = currentDelivery();
    delivery?.handlerCalled(call.args);
    const index = isGrpcStreamMethod(call.handler) ? call.args.findIndex(isObservable) : -1;
    if (index >= 0) call.args[index] = keepUntilRead(call.args[index] as Observable<unknown>);
    const result = callDirectly(call, (lock) => delivery?.handlerSucceeded(lock));
    return call.method.workNameOf && isObservable(result) ? emitOutsideOfLock(result) : result;
  },

  onRefused(call, error) {
    currentDelivery()?.refused(error, call.instanceName);
    resumeStream(call);
    throw error;
  },

  onSkipped(call) {
    currentDelivery()?.skipped(call.instanceName);
    resumeStream(call);
  },

  onGranted: (call, lock) => currentDelivery()?.granted(call.instanceName, lock),
  onReleased: resumeStream,
};

/** Otherwise, the `nack` of an interceptor that fails after the work would look like that of the handler. */
function emitOutsideOfLock(values: Observable<unknown>): Observable<unknown> {
  return new Observable((subscriber) => {
    const caller = toSafeObserver(subscriber);
    return values.subscribe({ ...caller, next: AsyncResource.bind(caller.next) });
  });
}

/** A stream that the method has not read is still paused, and would never close. */
function resumeStream(call: MethodCall): void {
  if (isGrpcStreamMethod(call.handler)) grpcCallOf(currentDelivery()?.args ?? [])?.resume();
}

/**
 * Nest emits the messages of a gRPC stream as soon as it has called the method, which still waits for its lock then.
 * This keeps the messages that have arrived, and pauses the stream, so that flow control limits their number.
 */
function keepUntilRead(messages: Observable<unknown>): Observable<unknown> {
  const stream = grpcCallOf(currentDelivery()?.args ?? []);
  const forwarded = new Subject<unknown>();
  let kept: (() => void)[] | undefined = [];
  const forward = (step: () => void): unknown => (kept ? kept.push(step) : step());
  messages.subscribe({
    next: (message) => forward(() => forwarded.next(message)),
    error: (error: unknown) => forward(() => forwarded.error(error)),
    complete: () => forward(() => forwarded.complete()),
  });
  startRequestStream(messages);
  stream?.pause();
  const replay = (): void => {
    if (!kept) return;
    for (const step of kept) step();
    kept = undefined;
    stream?.resume();
  };
  return new Observable((subscriber) => {
    // Not at once, because the method may pass the messages to a Subject that it has yet to return.
    setImmediate(replay);
    return forwarded.subscribe(subscriber);
  });
}

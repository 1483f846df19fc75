import {
  LockBusyError,
  LockError,
  LockReentryError,
  LockUnavailableError,
  type LockShutdownError,
} from '../../common/errors.js';
import { findErrorRecipient, type ErrorRecipient, type Sender } from './internals/listeners.js';
import { invokerOf, runOutsideOfInvocation } from '../invocation.js';
import { isScheduled } from '../internals/handler-metadata.js';
import { callDirectly } from '../calls/direct-call.js';
import { droppedEventsOf } from '../calls/dropped-events.js';
import { logger } from '../call-logger.js';
import { HandlerUnit } from '../calls/handler-unit.js';
import type { Caller, MethodCall } from '../calls/method-call.js';

/** A call that a shutdown has abandoned still gets its error if the process lives on. */
const reportedCalls = new WeakSet<MethodCall>();
const recipients = new WeakMap<MethodCall, ErrorRecipient>();

/**
 * An emitter, which never sends an event again. So a call waits for its key, and the log learns of a refusal. A call ends
 * with its method. A shutdown serves these calls until the lock store closes.
 */
export const listenerCaller: Caller = {
  call(call) {
    const invoker = invokerOf(call.method);
    if (invoker !== 'emit' && invoker !== 'emitAsync') return callListener(call, undefined);
    return runOutsideOfInvocation(() => callListener(call, invoker));
  },

  onRefused(call, error) {
    const recipient = recipients.get(call);
    if (call.method.onBusy === 'throw' || !isRefusal(error) || recipient === 'caller') throw error;
    reportDropped(call, error);
    if (recipient === 'sender') throw error;
  },
};

/** The event bus of CQRS. It is like an emitter, but catches the errors of its handlers, and publishes them. */
export const eventBusCaller: Caller = {
  call: callPatiently,

  onRefused(call, error) {
    if (call.method.onBusy !== 'throw' && isRefusal(error)) reportDropped(call, error);
    throw error;
  },
};

function callListener(call: MethodCall, sender: Sender): unknown {
  const recipient = findErrorRecipient(call.handler, sender);
  recipients.set(call, recipient);
  const result = callPatiently(call);
  if (!(result instanceof Promise) || recipient !== 'nobody') return result;
  // An unhandled rejection would end the process. Other errors do that without a lock, too.
  return result.catch((error: unknown) => {
    if (!(error instanceof LockError)) throw error;
    logger.error(`The listener ${call.instanceName} has failed. ${error.fullMessage}`);
  });
}

function callPatiently(call: MethodCall): unknown {
  // The scheduler calls such a method too. For an event, `observeListeners` has opened the unit already.
  if (isScheduled(call.handler)) return callDirectly(call);
  const callAbandoned = (error: LockShutdownError): void => reportDropped(call, error);
  const describe = (): string => call.instanceName;
  // That unit also knows whether a sender waits. Other code that calls the method does.
  return new HandlerUnit(call.args, { isDetached: false, describe, callAbandoned }).run(() => callDirectly(call));
}

function reportDropped(call: MethodCall, error: LockError): void {
  if (!reportedCalls.has(call)) droppedEventsOf(call.manager).report(call.instanceName, error);
  reportedCalls.add(call);
}

/** Other errors, such as that of an invalid key, are failures of the handler. */
function isRefusal(error: unknown): error is LockError {
  return [LockBusyError, LockUnavailableError, LockReentryError].some((type) => error instanceof type);
}

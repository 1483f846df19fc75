import { LockBusyError, LockError, LockShutdownError } from '../../common/errors.js';
import { isOutcomeRead } from '../internals/listeners.js';
import { callDirectly } from './direct-call.js';
import { DroppedEvents } from './dropped-events.js';
import { logger } from '../call-logger.js';
import type { Caller, MethodCall } from './method-call.js';

const droppedEvents = new WeakMap<object, DroppedEvents>();

/**
 * An emitter, which neither sends an event again nor waits for its listeners. The log learns of a refusal, and a call
 * ends with its method. A shutdown serves these calls until the lock store closes.
 */
export const listenerCaller: Caller = {
  call(call) {
    const result = callDirectly(call);
    if (!(result instanceof Promise) || isOutcomeRead(call.handler)) return result;
    // An unhandled rejection would end the process. Other errors do that without a lock, too.
    return result.catch((error: unknown) => {
      if (!(error instanceof LockError)) throw error;
      logger.error(`The listener ${call.instanceName} has failed. ${error.message}`);
    });
  },

  onRefused(call, error) {
    if (call.method.onBusy === 'throw') throw error;
    if (error instanceof LockBusyError) droppedEventsOf(call).report(call.instanceName, error);
    else if (error instanceof LockShutdownError) {
      logger.warn(`Skipped ${call.instanceName}, because this application is shutting down.`);
    } else throw error;
  },
};

function droppedEventsOf({ manager }: MethodCall): DroppedEvents {
  const events = droppedEvents.get(manager) ?? new DroppedEvents();
  droppedEvents.set(manager, events);
  return events;
}

import { isBullHandler, isEventsHandler, isMicroserviceHandler } from '../internals/handler-metadata.js';
import { isListener } from '../internals/listeners.js';
import { isQueueProcessor } from '../internals/queue-workers.js';
import { decoratedMethod, type LockedMethod } from '../locked-method.js';
import { bullCaller } from './bull-call.js';
import { directCaller } from './direct-call.js';
import { eventBusCaller, listenerCaller } from './listener-call.js';
import { messageCaller } from './message-call.js';
import type { Caller } from './method-call.js';
import { processorCallerOf } from './queue-call.js';

const callers = new WeakMap<LockedMethod, Caller>();

export function callerOf(method: LockedMethod, instance: unknown, args: readonly unknown[]): Caller {
  // This decides at the first call, because the decorators above `@WithLock` run after it.
  const caller = callers.getOrInsertComputed(method, () => findCaller(method, instance));
  if (caller !== directCaller || !instance) return caller;
  // These decorators are on the class, which may have inherited the method.
  const { name, onBusy } = method;
  if (name === 'handle' && isEventsHandler(instance.constructor)) return eventBusCaller;
  const isProcessor = onBusy === 'postpone' || (name === 'process' && isQueueProcessor(instance));
  return isProcessor ? processorCallerOf(method, instance, args[0]) : caller;
}

function findCaller({ prototype, name }: LockedMethod, instance: unknown): Caller {
  const handler = decoratedMethod(prototype, name);
  if (isBullHandler(handler)) return bullCaller;
  if (isMicroserviceHandler(handler)) return messageCaller;
  return isListener(handler, instance ?? prototype, name) ? listenerCaller : directCaller;
}

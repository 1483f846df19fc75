import { isBullHandler, isMicroserviceHandler } from '../internals/handler-metadata.js';
import { isListener } from '../internals/listeners.js';
import { decoratedMethod, type LockedMethod } from '../locked-method.js';
import { bullCaller } from './bull-call.js';
import { directCaller } from './direct-call.js';
import { listenerCaller } from './listener-call.js';
import { messageCaller } from './message-call.js';
import type { Caller } from './method-call.js';
import { postponingCaller } from './queue-call.js';

const callers = new WeakMap<LockedMethod, Caller>();

/** Decides at the first call, because the decorators above `@WithLock` run after it. */
export function callerOf(method: LockedMethod, instance: unknown): Caller {
  const known = callers.get(method);
  if (known) return known;
  const caller = findCaller(method, instance);
  callers.set(method, caller);
  return caller;
}

function findCaller({ prototype, name, onBusy }: LockedMethod, instance: unknown): Caller {
  const handler = decoratedMethod(prototype, name);
  if (onBusy === 'postpone') return postponingCaller;
  if (isBullHandler(handler)) return bullCaller;
  if (isMicroserviceHandler(handler)) return messageCaller;
  return isListener(handler, instance ?? prototype, name) ? listenerCaller : directCaller;
}

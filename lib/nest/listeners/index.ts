import { refuseBackgroundObservable, refuseIgnoredObservable } from '../calls/ignored-observables.js';
import type { Feature } from '../feature.js';
import { handlerOf, oncePerMethod, type LockedMethod } from '../locked-method.js';
import { hasListenerDecorator, isEventsHandler, isGatewayHook } from './internals/listeners.js';
import { requirements } from './internals/requirements.js';
import { eventBusCaller, listenerCaller } from './listener-call.js';
import { observeListeners } from './observe-listeners.js';

const isListener = oncePerMethod((method) => hasListenerDecorator(handlerOf(method)));

/** Listeners of the event emitter and of queues, event handlers and sagas of CQRS, and the hooks of gateways. */
export const listeners: Feature = {
  checkMethod(method, classPrototype) {
    if (hasListenerDecorator(handlerOf(method))) refuseBackgroundObservable(method);
    if (isGatewayHook(classPrototype, method.name) || handlesEventsOfBus(method, classPrototype))
      refuseIgnoredObservable(method, classPrototype);
  },
  requirements,
  observe: observeListeners,
  findCaller(method, instance) {
    // Some decorators are on the class, which may have inherited the method.
    const owner = instance ?? method.prototype;
    if (isListener(method) || isGatewayHook(owner, method.name)) return listenerCaller;
    return handlesEventsOfBus(method, owner) ? eventBusCaller : undefined;
  },
};

function handlesEventsOfBus({ name }: LockedMethod, instance: object): boolean {
  return name === 'handle' && isEventsHandler(instance.constructor);
}

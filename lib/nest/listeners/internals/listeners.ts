import type { ModulesContainer } from '@nestjs/core';
import { patch } from '../../../common/patch.js';
import { findInvoker, runAsInvoked } from '../../invocation.js';
import type { NestModule } from '../../internals/container.js';
import { EVENT_LISTENER_METADATA } from '../../internals/handler-metadata.js';

/** The keys under which the listener decorators of Nest's packages store their options. */
export const LISTENER_METADATA = {
  /** `@OnEvent` */
  eventEmitter: EVENT_LISTENER_METADATA,
  /** `@OnWorkerEvent` */
  bullMqWorker: 'bullmq:worker_events_metadata',
  /** `@OnQueueEvent` */
  bullMqQueue: 'bullmq:queue_events_metadata',
  /** `@OnQueueEvent`, and its short forms such as `@OnQueueCompleted` and `@OnGlobalQueueFailed` */
  bullQueue: 'bull:module_on_queue_event',
} as const;

const EVENTS_HANDLER_METADATA = '__eventsHandler__';
const GATEWAY_METADATA = 'websockets:is_gateway';
const GATEWAY_HOOKS: readonly (string | symbol)[] = ['afterInit', 'handleConnection', 'handleDisconnect'];

type Emit = (...args: unknown[]) => unknown;

/** The method of the event emitter that has called a listener. Undefined if other code has called it. */
export type Sender = 'emit' | 'emitAsync' | undefined;

/** For the call of an `@OnEvent` method by the emitter. */
export function runAsListener<T>(owner: object, name: string, listener: () => T): T {
  const sender = findInvoker();
  return sender === 'emit' || sender === 'emitAsync' ? runAsInvoked(sender, { owner, name }, listener) : listener();
}

export function hasListenerDecorator(handler: object): boolean {
  return Object.values(LISTENER_METADATA).some((key) => Reflect.hasMetadata(key, handler));
}

export function isGatewayHook(instance: object, name: string | symbol): boolean {
  return GATEWAY_HOOKS.includes(name) && Reflect.hasMetadata(GATEWAY_METADATA, instance.constructor);
}

/** Whether the class has `@EventsHandler` of `@nestjs/cqrs`. */
export function isEventsHandler(type: object): boolean {
  return Reflect.hasMetadata(EVENTS_HANDLER_METADATA, type);
}

/**
 * Who gets the rejection of a listener.
 * - `caller`: the application itself has called a method with `@OnEvent`. For other listeners, nothing shows that.
 * - `sender`: `emitAsync` passes it on, because of `suppressErrors: false`.
 * - `nest`: Nest catches it, and logs it.
 */
export type ErrorRecipient = 'caller' | 'sender' | 'nest' | 'nobody';

export function findErrorRecipient(handler: object, sender: Sender): ErrorRecipient {
  if (!Reflect.hasMetadata(EVENT_LISTENER_METADATA, handler)) return 'nobody';
  if (sender === undefined) return 'caller';
  const listeners = [Reflect.getMetadata(EVENT_LISTENER_METADATA, handler) ?? []].flat() as {
    options?: { suppressErrors?: boolean };
  }[];
  if (!listeners.some(({ options }) => options?.suppressErrors === false)) return 'nest';
  return sender === 'emit' ? 'nobody' : 'sender';
}

/** Lets these functions tell `emit`, which ignores the promises of listeners, from `emitAsync`. */
export function observeEmitters(modules: ModulesContainer): void {
  for (const { exports, providers } of [...modules.values()].filter(isEventEmitterModule)) {
    const emitter = providers.get([...exports].find(isEmitterClass)!)?.instance as Record<string, Emit> | undefined;
    for (const name of ['emit', 'emitAsync'] as const) {
      // A test may have replaced the emitter by a mock, whose calls it checks.
      if (typeof emitter?.[name] !== 'function' || Object.hasOwn(emitter, name)) continue;
      const methods = Object.getPrototypeOf(emitter) as Record<string, Emit>;
      patch(emitter, name, function (_, ...args) {
        return runAsInvoked(name, undefined, () => methods[name]!.apply(this, args));
      });
    }
  }
}

export function isEventEmitterModule({ metatype, exports }: NestModule): boolean {
  return metatype.name === 'EventEmitterModule' && [...exports].some(isEmitterClass);
}

function isEmitterClass(token: unknown): boolean {
  return typeof token === 'function' && 'emitAsync' in (token.prototype ?? {});
}

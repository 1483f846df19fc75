import { patch } from '../../../common/patch.js';
import { isQueueModule } from '../../internals/bull-modules.js';
import { instancesWith, type NestModule } from '../../internals/container.js';
import { withMethod, type Handler, type RunHandler } from '../../internals/handler-calls.js';
import { describeMethod } from '../../locked-method.js';
import { isEventEmitterModule, runAsListener } from './listeners.js';

interface SubscribersLoader {
  wrapFunctionInTryCatchBlocks(instance: object, name: string, args: unknown[], ...others: unknown[]): unknown;
}

/** For `@OnEvent`. */
export function wrapListeners(modules: Iterable<NestModule>, run: RunHandler): void {
  const found = [...modules].filter(isEventEmitterModule);
  for (const loader of instancesWith<SubscribersLoader>(found, 'wrapFunctionInTryCatchBlocks')) {
    patch(loader, 'wrapFunctionInTryCatchBlocks', (callListener, instance, name, args, ...others) =>
      run(
        () => describeMethod(instance, name),
        args,
        () => runAsListener(instance, name, () => callListener(instance, name, args, ...others)),
      ),
    );
  }
}

interface EventBus {
  /** Only sagas use it. */
  commandBus: { execute: Handler };
  /** Creates the request-scoped handlers. */
  moduleRef: { resolve(...args: unknown[]): Promise<object> };
  readonly registerSagas: unknown;
  /** Gets the wrapper of the provider, or before version 11 its instance. */
  bind(handler: { readonly instance?: object }, ...others: unknown[]): unknown;
}

/** For `@EventsHandler` classes, and for the commands of sagas. Call it before the bootstrap. */
export function wrapEventBuses(modules: Iterable<NestModule>, run: RunHandler): void {
  const found = [...modules].filter(({ metatype }) => metatype.name === 'CqrsModule');
  for (const bus of instancesWith<EventBus>(found, 'commandBus', 'moduleRef', 'registerSagas', 'bind')) {
    const { moduleRef } = bus;
    const resolve: Handler = async (...args) => withWrappedMethod(await moduleRef.resolve(...args), 'handle', run);
    bus.moduleRef = withMethod(moduleRef, 'resolve', resolve);
    bus.commandBus = withWrappedMethod(bus.commandBus, 'execute', (_, ...call) => run(() => 'a saga', ...call));
    patch(bus, 'bind', (bind, handler, ...others) => {
      if ('handle' in handler) return bind(withWrappedMethod(handler, 'handle', run), ...others);
      const get = (): unknown => handler.instance && withWrappedMethod(handler.instance, 'handle', run);
      return bind(Object.create(handler, { instance: { get } }) as typeof handler, ...others);
    });
  }
}

/** The methods with which `@nestjs/bullmq` registers a listener. */
const QUEUE_LISTENER_METHODS = ['handleWorkerEvents', 'handleQueueEvents'] as const;

type BullMqExplorer = Record<
  (typeof QUEUE_LISTENER_METHODS)[number],
  (name: string, provider: { readonly instance: object }, ...others: unknown[]) => unknown
>;

interface BullExplorer {
  readonly handleProcessor: unknown;
  handleListener(instance: object, name: string, ...others: unknown[]): unknown;
}

/** For `@OnWorkerEvent`, `@OnQueueEvent` and its short forms. Must be called before `onModuleInit` of their packages. */
export function wrapQueueListeners(modules: Iterable<NestModule>, run: RunHandler): void {
  const found = [...modules].filter(isQueueModule);
  for (const explorer of instancesWith<BullMqExplorer>(found, ...QUEUE_LISTENER_METHODS)) {
    for (const method of QUEUE_LISTENER_METHODS) {
      patch(explorer, method, (register, name, provider, ...others) => {
        const instance = withWrappedMethod(provider.instance, name, run);
        return register(name, Object.create(provider, { instance: { value: instance } }) as typeof provider, ...others);
      });
    }
  }
  for (const explorer of instancesWith<BullExplorer>(found, 'handleProcessor', 'handleListener')) {
    patch(explorer, 'handleListener', (register, instance, name, ...others) =>
      register(withWrappedMethod(instance, name, run), name, ...others),
    );
  }
}

function withWrappedMethod<T extends object>(target: T, name: string, run: RunHandler): T {
  const nameOf = (): string => describeMethod(target, name);
  const methods = target as Record<string, Handler>;
  return withMethod(target, name, (...args) => run(nameOf, args, () => methods[name]!(...args)));
}

import { createObserveModule } from '@nestjs/observe';

const { ObserveModule, ObserveInstrument } = createObserveModule();

/** Without this module, the instrument `observe` records no spans. Its data goes to a port where nothing listens. */
export const observeModule = ObserveModule.forRoot({
  ...{ appKey: 'key', appSecret: 'secret', serviceId: 'tests', endpoint: 'http://127.0.0.1:9' },
  // Each application in a process would patch the HTTP client once more.
  outgoing: false,
});

type Instance = Record<string | symbol, unknown>;

/** The kinds of `instrument.instanceDecorator` that applications pass to `NestFactory.create()`. Nest replaces each instance by what they return. */
export const instruments = {
  /** A proxy whose methods run on the original instance, as those of tracing libraries do for classes with `#private` members. */
  binding: (instance: unknown): unknown =>
    proxy(instance, (target, name) => {
      const value = Reflect.get(target, name);
      return isMethod(name, value) ? withMetadata(value, value.bind(target) as Method) : value;
    }),

  /** A proxy that is itself the `this` of its methods. */
  transparent: (instance: unknown): unknown => proxy(instance, (target, name, self) => Reflect.get(target, name, self)),

  /** Records a span for each call of a method in a request or job. `nest new` adds it to every project. */
  observe: ObserveInstrument!.instanceDecorator,

  /** Adds a property to the instance. */
  marking: (instance: unknown): unknown => {
    if (typeof instance === 'object' && instance !== null && Object.isExtensible(instance)) {
      Object.assign(instance, { __traced: true });
    }
    return instance;
  },
};

type Method = (...args: unknown[]) => unknown;

function proxy(instance: unknown, get: (target: Instance, name: string | symbol, self: unknown) => unknown): unknown {
  // The methods of built-in classes refuse a proxy as `this`, so instruments leave their instances alone.
  if (typeof instance !== 'object' || instance === null || isBuiltIn(instance)) return instance;
  return new Proxy(instance as Instance, { get });
}

function isBuiltIn(instance: object): boolean {
  return (
    [Map, Set, WeakMap, WeakSet, Date, Promise].some((type) => instance instanceof type) || Array.isArray(instance)
  );
}

function isMethod(name: string | symbol, value: unknown): value is Method {
  return (
    typeof value === 'function' && name !== 'constructor' && !/^class\b/.test(Function.prototype.toString.call(value))
  );
}

/** Nest and its packages read what decorators wrote on a method. */
function withMetadata(from: Method, to: Method): Method {
  for (const key of Reflect.getMetadataKeys(from)) Reflect.defineMetadata(key, Reflect.getMetadata(key, from), to);
  return to;
}

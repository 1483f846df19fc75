import { afterEach, beforeEach, jest } from '@jest/globals';
import { Logger, type INestApplicationContext, type Type } from '@nestjs/common';
import { ScheduleModule } from '@nestjs/schedule';
import { Test } from '@nestjs/testing';
import { DistributedLockModule, LockManager, MemoryStore, type LockDefaults, type LockStore } from 'nestjs-fenced-lock';
import { FaultyStore, type StoreMethod } from 'nestjs-fenced-lock/testing';
import { cacheCronSearches } from './cron-cache.js';

cacheCronSearches();

/** Each test begins 10 s before this time. */
export const DUE = new Date('2030-01-01T03:00Z');
export const MONTHLY = '0 3 1 * *';
export const UTC = { timeZone: 'UTC' };

export const pass = (ms: number) => jest.advanceTimersByTimeAsync(ms);
export const passUntil = (time: Date | number, laterMs = 0) => pass(Number(time) + laterMs - Date.now());
export const sleep = (ms: number) => new Promise((resolve) => setTimeout(resolve, ms));

/** Returns a class with one decorated method, such as `Billing.bill`. */
export function jobClass(
  fullName: string,
  decorators: readonly any[],
  body: (...args: any[]) => unknown,
  parameters: readonly any[] = [],
): Type {
  const [name, method] = fullName.split('.') as [string, string];
  const Class = { [name]: class {} }[name]!;
  parameters.forEach((decorate, index) => decorate(Class.prototype, method, index));
  const descriptor = { value: async (...args: unknown[]) => body(...args), configurable: true, writable: true };
  Object.defineProperty(
    Class.prototype,
    method,
    Reflect.decorate([...decorators], Class.prototype, method, descriptor),
  );
  return Class;
}

interface InstanceOptions {
  readonly cronJobs?: boolean;
  readonly defaults?: LockDefaults;
  /** Without them, the process may be a script. */
  readonly hasShutdownHooks?: boolean;
  readonly namespace?: string;
  readonly shutdownTimeout?: number;
  readonly store?: LockStore;
  readonly module?: typeof DistributedLockModule;
}

/** Runs instances of an application with fake timers, on one store. */
export function setUpApplications() {
  const apps = new Set<INestApplicationContext>();
  const stop = async (app: INestApplicationContext) => {
    apps.delete(app);
    await Promise.all([app.close(), pass(3000)]);
  };
  const shared = new Proxy({} as LockStore, {
    get: (_, name: 'isDone') =>
      typeof world.memory[name] === 'function' ? (...args: [string, string]) => world.memory[name](...args) : undefined,
  });
  const world = {
    /** Replace it to lose all data. */
    memory: new MemoryStore(),
    lines: [] as string[],
    linesWith: (text: string) => world.lines.filter((line) => line.includes(text)),
    operator: new LockManager(new MemoryStore()),
    async start(
      providers: Type | Type[],
      {
        cronJobs = true,
        defaults = {},
        hasShutdownHooks = true,
        shutdownTimeout = 1,
        namespace,
        store: inner = shared,
        module = DistributedLockModule,
      }: InstanceOptions = {},
    ) {
      const store = new FaultyStore(inner);
      const imports = [
        ScheduleModule.forRoot({ cronJobs }),
        module.forRoot({
          ...(namespace ? { namespace, store: { open: async () => store } } : { store }),
          defaults: { ttl: 6, ...defaults },
          shutdownTimeout,
        }),
      ];
      const app = await (await Test.createTestingModule({ imports, providers: [providers].flat() }).compile()).init();
      if (hasShutdownHooks) app.enableShutdownHooks(['SIGTERM']);
      apps.add(app);
      const crash = () => Object.keys(store.calls).forEach((method) => store.fail(method as StoreMethod, 'hang'));
      return { app, store, crash, stop: () => stop(app), health: () => app.get(LockManager).health() };
    },
  };
  beforeEach(() => {
    process.setMaxListeners(0);
    jest.useFakeTimers({
      now: Number(DUE) - 10_000,
      doNotFake: ['nextTick', 'queueMicrotask', 'setImmediate', 'clearImmediate'],
    });
    Object.assign(world, { memory: new MemoryStore(), lines: [], operator: new LockManager(shared) });
    jest.spyOn(Logger.prototype, 'debug').mockReturnValue();
    for (const level of ['error', 'warn'] as const)
      jest.spyOn(Logger.prototype, level).mockImplementation((line) => void world.lines.push(String(line)));
  });
  afterEach(async () => {
    for (const app of [...apps]) await stop(app);
    jest.useRealTimers();
    jest.restoreAllMocks();
  });
  return world;
}

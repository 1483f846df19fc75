import { afterEach, describe, expect, it } from '@jest/globals';
import {
  Module,
  Scope,
  type DynamicModule,
  type INestApplicationContext,
  type Provider,
  type Type,
} from '@nestjs/common';
import { LazyModuleLoader, NestFactory, REQUEST, type ModuleRef } from '@nestjs/core';
import { DistributedLockModule, LeaderElection, LockManager, MemoryStore, WithLock } from 'nestjs-fenced-lock';
import { LockingTestingModule } from 'nestjs-fenced-lock/testing';
import { setTimeout as sleep } from 'node:timers/promises';
import { deferred } from './deferred.js';

class Export {
  @WithLock('export')
  async run(work: () => unknown = () => 'done'): Promise<unknown> {
    return work();
  }
}

const SCOPED_EXPORT: Provider = { provide: Export, useFactory: () => new Export(), scope: Scope.REQUEST };

let app: INestApplicationContext;
let modules = 0;

afterEach(() => app.close());

/** Nest 10 identifies a module by its name. */
function moduleOf(metadata: Omit<DynamicModule, 'module'>): Type {
  const module = Object.defineProperty(class {}, 'name', { value: `Module${++modules}` });
  Module(metadata)(module);
  return module;
}

function leaderOf(key: string): { type: Type; leads: Promise<void> } {
  const { promise, resolve } = deferred<void>();
  @LeaderElection(key)
  class Leader {
    onLeadershipAcquired(): void {
      resolve();
    }
  }
  return { type: Leader, leads: promise };
}

/** Its factory begins, and ends when the test lets it. */
function slowProvider(): { provider: Provider; hasBegun: Promise<void>; end: () => void } {
  const [begin, end] = [deferred<void>(), deferred<void>()];
  const useFactory = (): Promise<object> => (begin.resolve(), end.promise.then(() => ({})));
  return { provider: { provide: 'slow', useFactory }, hasBegun: begin.promise, end: () => end.resolve() };
}

function withFirstHook(hook: (loader: LazyModuleLoader) => unknown): DynamicModule {
  const useFactory = (loader: LazyModuleLoader): object => ({ onModuleInit: () => hook(loader) });
  return {
    module: moduleOf({ providers: [{ provide: 'hook', inject: [LazyModuleLoader], useFactory }] }),
    global: true,
  };
}

const lockModule = (): DynamicModule => DistributedLockModule.forRoot({ store: new MemoryStore() });
const load = (module: Type): Promise<ModuleRef> => app.get(LazyModuleLoader).load(() => module);
const callExport = async (loaded: ModuleRef): Promise<unknown> => (await loaded.resolve(Export)).run();

async function start(imports: (Type | DynamicModule)[] = [lockModule()], providers: Provider[] = []): Promise<void> {
  app = await NestFactory.createApplicationContext(moduleOf({ imports, providers }), {
    logger: false,
    abortOnError: false,
  });
}

// Before Nest 11.2, such a load creates the providers of all these imports again.
describe('A lazy module that imports the module with the lock module', () => {
  it('has work that ends before the database closes, and a store that closes once', async () => {
    const steps: string[] = [];
    const store = Object.assign(new MemoryStore(), { close: async () => void steps.push('store closed') });
    const Core = moduleOf({ imports: [DistributedLockModule.forRoot({ store })] });
    await start([Core], [{ provide: 'db', useValue: { onModuleDestroy: () => steps.push('database closed') } }]);
    const loaded = await load(moduleOf({ imports: [Core], providers: [Export] }));
    const hasBegun = deferred<void>();
    const work = loaded.get(Export).run(async () => {
      hasBegun.resolve();
      steps.push(await sleep(100, 'work ended'));
    });
    await hasBegun.promise;
    await Promise.all([app.close(), work]);
    expect(steps).toEqual(['work ended', 'database closed', 'store closed']);
  });

  it.each([
    ['the application', lockModule],
    ['a test', () => LockingTestingModule.forRoot()],
  ])('gets the lock manager of %s', async (_, createModule) => {
    const Core = moduleOf({ imports: [createModule()] });
    await start([Core]);
    const manager = app.get(LockManager);
    const user = { provide: 'user', inject: [LockManager], useFactory: (locks: LockManager) => ({ locks }) };
    const loaded = await load(moduleOf({ imports: [Core], providers: [user] }));
    expect(loaded.get<{ locks: LockManager }>('user').locks.context === manager.context).toBe(true);
  });

  it('can use the factories of that module, and leaves its leader alone', async () => {
    const leader = leaderOf('core');
    const Core = moduleOf({ imports: [lockModule()], providers: [SCOPED_EXPORT, leader.type], exports: [Export] });
    await start([Core]);
    const user = { provide: 'user', inject: [Export], useFactory: (each: Export) => each.run() };
    const loaded = await load(moduleOf({ imports: [Core], providers: [user] }));
    expect(await loaded.resolve('user')).toBe('done');
    await leader.leads;
  });

  it('leaves other loads their lock manager while it waits for the options', async () => {
    const [hasBegun, mayEnd, store] = [deferred<void>(), deferred<void>(), new MemoryStore()];
    let calls = 0;
    async function useFactory(): Promise<{ store: MemoryStore }> {
      if (calls++ > 0) await (hasBegun.resolve(), mayEnd.promise);
      return { store };
    }
    const Core = moduleOf({ imports: [DistributedLockModule.forRootAsync({ useFactory })] });
    await start([Core]);
    const loading = load(moduleOf({ imports: [Core] }));
    await Promise.race([hasBegun.promise, loading]);
    expect(await callExport(await load(moduleOf({ providers: [SCOPED_EXPORT] })))).toBe('done');
    mayEnd.resolve();
    await loading;
  });
});

describe('A lazy module with its own lock module', () => {
  it('has a store that the shutdown closes', async () => {
    let isClosed = false;
    const store = Object.assign(new MemoryStore(), { close: async () => void (isClosed = true) });
    await start();
    await load(moduleOf({ imports: [DistributedLockModule.forRoot({ name: 'own', store })] }));
    await app.close();
    expect(isClosed).toBe(true);
  });
});

describe('A lazy module with a misuse', () => {
  class Invoices {
    @WithLock('invoices', { manager: 'missing' })
    async run(): Promise<void> {}
  }
  const factory = (provide: string): Provider => ({ provide, useFactory: () => new Invoices() });
  const MISUSES: [string, () => Provider[]][] = [
    ['factories without their manager', () => [factory('invoices'), factory('refunds')]],
    ['a request-scoped class without its manager', () => [{ provide: 'a', useClass: Invoices, scope: Scope.REQUEST }]],
    ['two leaders with one key', () => [leaderOf('same').type, leaderOf('same').type]],
  ];

  it.each(MISUSES)('fails each of its own loads, and no other one: %s', async (_, providers) => {
    await start();
    const Broken = moduleOf({ providers: providers() });
    await expect(load(Broken)).rejects.toThrow(/^Invalid use of/);
    const leader = leaderOf('same');
    expect(await callExport(await load(moduleOf({ providers: [leader.type, SCOPED_EXPORT] })))).toBe('done');
    await leader.leads;
    await expect(load(Broken)).rejects.toThrow(/^Invalid use of/);
  });

  it('lets the application start if a hook catches the error', async () => {
    let failure: unknown;
    const Broken = moduleOf({ providers: [factory('invoices')] });
    await start([
      withFirstHook((loader) => loader.load(() => Broken).catch((error) => (failure = error))),
      lockModule(),
    ]);
    expect(String(failure)).toContain('Invoices.run');
  });
});

describe('A module that has no access to the lock module of the application', () => {
  const local = (): DynamicModule => DistributedLockModule.forRoot({ store: new MemoryStore(), isGlobal: false });

  it.each([Export, { provide: Export, useFactory: () => new Export() }])(
    'gets advice that works (%#)',
    async (provider) => {
      const Core = moduleOf({ imports: [local()], exports: [DistributedLockModule] });
      await start([Core]);
      await expect(load(moduleOf({ providers: [provider] }))).rejects.toThrow(
        /is not global.*exports: \[DistributedLockModule\]/,
      );
      expect(await callExport(await load(moduleOf({ imports: [Core], providers: [provider] })))).toBe('done');
    },
  );
});

describe('A slow lazy load has its leader and its lock managers', () => {
  function slowModule() {
    const [slow, leader] = [slowProvider(), leaderOf('slow')];
    const providers: Provider[] = [
      slow.provider,
      { provide: 'leader', inject: ['slow'], useFactory: () => new leader.type() },
      { provide: Export, inject: ['slow', REQUEST], useFactory: () => new Export() },
    ];
    return { ...slow, ...leader, module: moduleOf({ providers }) };
  }

  it('if another load ends before it', async () => {
    await start();
    const slow = slowModule();
    const loading = load(slow.module);
    await slow.hasBegun;
    await load(moduleOf({}));
    slow.end();
    expect(await callExport(await loading)).toBe('done');
    await slow.leads;
  });

  it('if it begins in the first hook, and ends after the start', async () => {
    const slow = slowModule();
    let loading!: Promise<ModuleRef>;
    const preload = (loader: LazyModuleLoader): Promise<void> => {
      loading = loader.load(() => slow.module);
      return slow.hasBegun;
    };
    await start([withFirstHook(preload), lockModule()]);
    slow.end();
    expect(await callExport(await loading)).toBe('done');
    await slow.leads;
  });
});

it('A lazy load accepts an instance that was frozen after it got its lock manager', async () => {
  const Shared = moduleOf({ providers: [{ provide: Export, useValue: new Export() }] });
  await start([lockModule(), Shared]);
  const frozen = Object.freeze(app.get(Export));
  await load(moduleOf({ imports: [Shared] }));
  expect(await frozen.run()).toBe('done');
});

describe('A load that a constructor begins', () => {
  it.each(['before', 'after'])(
    'has its leader and its lock manager if a hook awaits it %s that of the lock module',
    async (order) => {
      const leader = leaderOf('early');
      const lazy = moduleOf({ providers: [leader.type, { provide: Export, useFactory: () => new Export() }] });
      const hookHasBegun = deferred<void>();
      let loaded!: ModuleRef;
      const useFactory = (loader: LazyModuleLoader): object => {
        const loading = loader.load(() => hookHasBegun.promise.then(() => lazy));
        return {
          async onModuleInit() {
            hookHasBegun.resolve();
            loaded = await loading;
          },
        };
      };
      const providers = [{ provide: 'hook', inject: [LazyModuleLoader], useFactory }];
      if (order === 'before') await start([{ module: moduleOf({ providers }), global: true }, lockModule()]);
      else await start([lockModule()], providers);
      expect(await loaded.get(Export).run()).toBe('done');
      await leader.leads;
    },
  );

  it('has its leader if another load fails afterwards', async () => {
    const leader = leaderOf('beside a failure');
    const hookHasBegun = deferred<void>();
    const useFactory = (loader: LazyModuleLoader): object => {
      const loading = loader.load(() => hookHasBegun.promise.then(() => moduleOf({ providers: [leader.type] })));
      return {
        async onModuleInit() {
          hookHasBegun.resolve();
          await loading;
          await expect(loader.load(() => Promise.reject(new Error('not installed')))).rejects.toThrow('not installed');
        },
      };
    };
    await start([lockModule()], [{ provide: 'hook', inject: [LazyModuleLoader], useFactory }]);
    expect(await leader.leads).toBeUndefined();
  });
});

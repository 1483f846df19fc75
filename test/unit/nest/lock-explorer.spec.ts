import { afterEach, describe, expect, it, jest } from '@jest/globals';
import { Injectable, Logger, Module, Scope, SetMetadata, type Provider, type Type } from '@nestjs/common';
import { LazyModuleLoader } from '@nestjs/core';
import { Cron, Interval, ScheduleModule, Timeout } from '@nestjs/schedule';
import { NestFactory } from '@nestjs/core';
import { Test, type TestingModule } from '@nestjs/testing';
import { of, Observable } from 'rxjs';
import {
  DistributedLockModule,
  FencingToken,
  LockManager,
  LockOptionsError,
  MemoryStore,
  WithLock,
} from 'nestjs-fenced-lock';
import { LockingTestingModule } from 'nestjs-fenced-lock/testing';
import { withMethods } from '../../support/locks/manual-locks.js';

async function started(
  providers: Provider[],
  ...modules: ReturnType<typeof DistributedLockModule.forRoot>[]
): Promise<TestingModule> {
  const imports = modules.length > 0 ? modules : [DistributedLockModule.forRoot({ store: new MemoryStore() })];
  const module = await Test.createTestingModule({ imports, providers }).compile();
  return module.init();
}

class Service {
  @WithLock('made')
  async run(@FencingToken() token?: number): Promise<unknown> {
    return token;
  }
}

describe('bindLockManagers', () => {
  it('binds instances of useFactory and useValue in every scope', async () => {
    class Child extends Service {}
    const module = await started([
      { provide: 'factory', useFactory: () => new Service() },
      { provide: 'async', useFactory: async () => new Child() },
      { provide: 'value', useValue: new Service() },
      { provide: 'request', useFactory: () => new Service(), scope: Scope.REQUEST },
      { provide: 'transient', useFactory: () => new Service(), scope: Scope.TRANSIENT },
      { provide: 'alias', useExisting: 'value' },
    ]);
    for (const name of ['factory', 'async', 'value', 'alias']) {
      await expect(module.get<Service>(name).run()).resolves.toEqual(expect.any(Number));
    }
    for (const name of ['request', 'transient']) {
      await expect((await module.resolve<Service>(name)).run()).resolves.toEqual(expect.any(Number));
    }
    await module.close();
  });

  it('binds a transient instance that a factory creates for another provider', async () => {
    @Injectable()
    class Host {
      constructor(readonly service: Service) {}
    }
    const module = await started([Host, { provide: Service, useFactory: () => new Service(), scope: Scope.TRANSIENT }]);
    await expect(module.get(Host).service.run()).resolves.toEqual(expect.any(Number));
    await module.close();
  });

  it('binds instances before the lifecycle hooks of the application run', async () => {
    class Eager extends Service {
      token: unknown;
      async onModuleInit(): Promise<void> {
        this.token = await this.run();
      }
    }
    const module = await started([{ provide: Eager, useFactory: () => new Eager() }]);
    expect(module.get(Eager).token).toEqual(expect.any(Number));
    await module.close();
  });

  it('binds instances of lazy-loaded modules', async () => {
    @Module({
      providers: [
        { provide: 'factory', useFactory: () => new Service() },
        { provide: 'request', useFactory: () => new Service(), scope: Scope.REQUEST },
      ],
    })
    class Lazy {}
    const module = await started([]);
    const lazy = await module.get(LazyModuleLoader).load(() => Lazy);
    await expect(lazy.get<Service>('factory').run()).resolves.toEqual(expect.any(Number));
    await expect((await lazy.resolve<Service>('request')).run()).resolves.toEqual(expect.any(Number));
    await module.close();
  });

  it('binds the manager that Nest would inject in the same module', async () => {
    const feature = (token: string, store: MemoryStore): unknown => {
      @Module({
        imports: [DistributedLockModule.forRoot({ store, isGlobal: false })],
        providers: [{ provide: token, useFactory: () => new Service() }],
        exports: [token, DistributedLockModule],
      })
      class Feature {}
      return Feature;
    };
    const [one, two] = [new MemoryStore(), new MemoryStore()];
    const module = await Test.createTestingModule({
      imports: [feature('one', one), feature('two', two)] as never[],
      providers: [{ provide: 'reexported', useValue: new Service() }],
    }).compile();
    await module.init();
    await using _ = await new LockManager(one).acquire('made');
    await expect(module.get<Service>('one').run()).rejects.toMatchObject({ code: 'LOCK_BUSY' });
    await expect(module.get<Service>('two').run()).resolves.toEqual(expect.any(Number));
    await expect(module.get<Service>('reexported').run()).rejects.toMatchObject({ code: 'LOCK_BUSY' });
    await module.close();
  });

  it('does not change other values', async () => {
    const odd = [
      null,
      5,
      'text',
      Object.freeze({ a: 1 }),
      Object.create(null),
      () => 1,
      new Proxy({}, {}),
      Promise.resolve(),
    ];
    const module = await started(
      odd.map((useValue, index) => ({ provide: `odd${index}`, useValue: useValue as unknown })),
    );
    expect(Reflect.ownKeys(module.get('odd4'))).toEqual([]);
    await module.close();
  });
});

describe('The application does not start', () => {
  it('when a factory returns an instance whose named manager is missing, and the error names the import', async () => {
    class Named {
      @WithLock('key', { manager: 'billing' })
      async run(): Promise<void> {}
    }
    const start = started([{ provide: 'made', useFactory: () => new Named() }]);
    await expect(start).rejects.toThrow(LockOptionsError);
    await expect(start).rejects.toThrow(/Named\.run.*DistributedLockModule\.forRoot\(\{ name: "billing" \}\)/);
  });

  it('when the lock module of a provider is missing, and the error names the import', async () => {
    @Injectable()
    class Named {
      @WithLock('key', { manager: 'billing' })
      async run(): Promise<void> {}
    }
    const start = (provider: new () => object) =>
      NestFactory.createApplicationContext(
        { module: class App {}, providers: [provider] },
        { logger: false, abortOnError: false },
      );
    await expect(start(Service)).rejects.toThrow(
      /in a test, import LockingTestingModule\.forRoot\(\).*in the application, import DistributedLockModule\.forRoot\(\)/,
    );
    await expect(start(Named)).rejects.toThrow(
      /LockingTestingModule\.forRoot\(\{ name: "billing" \}\).*DistributedLockModule\.forRoot\(\{ name: "billing" \}\)/,
    );
  });

  it('when a method without @WithLock has a lock parameter', async () => {
    @Injectable()
    class Forgetful {
      async run(@FencingToken() _token?: number): Promise<void> {}
    }
    class Child extends Forgetful {}
    await expect(started([Forgetful])).rejects.toThrow(/@FencingToken\(\) in "Forgetful\.run": it has no @WithLock/);
    await expect(started([{ provide: 'made', useFactory: () => new Child() }])).rejects.toThrow(/Forgetful\.run/);
    await expect(started([{ provide: 'scoped', useClass: Child, scope: Scope.REQUEST }])).rejects.toThrow(
      /Forgetful\.run/,
    );
  });

  it.each(['microservices:handler_type', 'message'])(
    'when a lock parameter of a message handler (%s) is at the position of the payload',
    async (metadata) => {
      @Injectable()
      class Handler {
        @SetMetadata(metadata, 1)
        @WithLock('key')
        async handle(@FencingToken() _token?: number): Promise<void> {}
      }
      await expect(started([Handler])).rejects.toThrow(/Handler\.handle.*@Payload\(\)/);
    },
  );

  it('when a scheduled method returns an Observable', async () => {
    @Injectable()
    class Job {
      @SetMetadata('SCHEDULER_TYPE', 1)
      @WithLock('key')
      tick(): Observable<number> {
        return of(1);
      }
    }
    await expect(started([Job])).rejects.toThrow(/Job\.tick.*Nest never subscribes.*return a promise/);
  });

  it.each([
    ['has no @Cron', Interval(1000), {}],
    ['has `once`', Cron('* * * * *'), { once: 'work' }],
    ['has `oncePerTick: false`', Cron('* * * * *'), { oncePerTick: false }],
  ])("when a method with onBusy: 'rerun' %s", async (_, schedule, options) => {
    @Injectable()
    class Job {
      @schedule
      @WithLock('key', { onBusy: 'rerun', ...options })
      async run(): Promise<void> {}
    }
    await expect(started([Job])).rejects.toThrow(/Job\.run.*works only with @Cron/);
  });

  it.each([{ slots: 4 }, { mode: 'shared' as const }])(
    'when a method with %o has the parameter @FencingToken()',
    async (options) => {
      @Injectable()
      class Thumbnails {
        @WithLock('thumbnails', options)
        async create(@FencingToken() _token?: number): Promise<void> {}
      }
      await expect(started([Thumbnails])).rejects.toThrow(
        /@FencingToken\(\) in "Thumbnails\.create": .*parallel holders.*remove one of them/,
      );
    },
  );

  it.each([
    ['@Cron', Cron('* * * * *'), {}],
    ['@Interval', Interval(1000), {}],
    ['oncePerTick', SetMetadata('other', 1), { oncePerTick: true }],
  ])('when a method with `slots` or `mode: shared` has %s', async (_, schedule, options) => {
    for (const parallel of [{ slots: 4 }, { mode: 'shared' as const }]) {
      @Injectable()
      class Job {
        @schedule
        @WithLock('key', { ...parallel, ...options })
        async run(): Promise<void> {}
      }
      await expect(started([Job])).rejects.toThrow(/Job\.run.*a scheduled job has one holder/);
    }
  });

  it('when a method has `mode: shared`, and the store does not support that', async () => {
    @Injectable()
    class Catalog {
      @WithLock('catalog', { mode: 'shared' })
      async read(): Promise<void> {}
    }
    const store = withMethods(new MemoryStore(), { shared: undefined });
    await expect(started([Catalog], DistributedLockModule.forRoot({ store }))).rejects.toThrow(
      /Catalog\.read.*needs Redis without a `fallback`/,
    );
  });

  it('when an instance is frozen', async () => {
    await expect(started([{ provide: 'frozen', useValue: Object.freeze(new Service()) }])).rejects.toThrow(/frozen/);
  });

  it('when two global modules provide the same manager', async () => {
    const twice = [1, 2].map(() => DistributedLockModule.forRoot({ store: new MemoryStore() }));
    await expect(started([], ...twice)).rejects.toThrow(
      /^Invalid second import of "DistributedLockModule\.forRoot\(\)": import it once, in the root module/,
    );
  });
});

describe('The warning about shared keys of scheduled methods', () => {
  abstract class SyncJob {
    @Timeout(60_000)
    @WithLock('sync')
    async run(): Promise<void> {}

    @Timeout(60_000)
    @WithLock('clean:{this.constructor.name}')
    async clean(): Promise<void> {}
  }
  class SyncCustomers extends SyncJob {}
  class SyncOrders extends SyncJob {}
  class SyncInvoices extends SyncJob {
    override async run(): Promise<void> {}
  }

  class Maintenance {
    @Interval(1000)
    @WithLock('database')
    async vacuum(): Promise<void> {}

    @Interval(1000)
    @WithLock(['database', 'reports'])
    async archive(): Promise<void> {}

    @WithLock('reports')
    async report(): Promise<void> {}
  }

  afterEach(() => void jest.restoreAllMocks());

  async function warningsOf(...providers: Type[]): Promise<unknown[]> {
    const warn = jest.spyOn(Logger.prototype, 'warn').mockImplementation(() => undefined);
    const imports = [ScheduleModule.forRoot(), LockingTestingModule.forRoot()];
    const app = await Test.createTestingModule({ imports, providers }).compile();
    await app.init();
    await app.close();
    return warn.mock.calls.map(([line]) => line as unknown);
  }

  it('is logged when two classes inherit a scheduled method with the same key', async () => {
    await expect(warningsOf(SyncCustomers, SyncOrders, SyncInvoices)).resolves.toEqual([
      expect.stringMatching(/share the lock key "sync".* SyncCustomers\.run or SyncOrders\.run is skipped/),
    ]);
  });

  it('is not logged for intervals, which wait for each other', async () => {
    await expect(warningsOf(Maintenance)).resolves.toEqual([]);
  });

  it('is not logged if each method says what happens while the key is taken', async () => {
    class Rates {
      @Cron('0 3 * * *')
      @WithLock('rates', { wait: '1m' })
      async load(): Promise<void> {}

      @Timeout(60_000)
      @WithLock('rates', { onBusy: 'skip' })
      async loadAtStartup(): Promise<void> {}
    }
    class Poller {
      @Interval(60_000)
      @WithLock('rates', { onBusy: 'skip' })
      async poll(): Promise<void> {}
    }
    await expect(warningsOf(Rates, Poller)).resolves.toEqual([]);
  });

  it('names only the methods that are skipped, and not one that waits', async () => {
    class Stock {
      @Cron('0 3 * * *')
      @WithLock('stock')
      async rebuild(): Promise<void> {}

      @Timeout(60_000)
      @WithLock('stock')
      async update(): Promise<void> {}
    }
    const [warning] = await warningsOf(Stock);
    expect(warning).toContain('a run of Stock.update is skipped');
    expect(warning).not.toContain('rebuild');
  });

  it('is not logged for a single class, or for a class that overrides the method', async () => {
    await expect(warningsOf(SyncCustomers, SyncInvoices)).resolves.toEqual([]);
  });
});

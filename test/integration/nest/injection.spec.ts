import { afterEach, describe, expect, it } from '@jest/globals';
import { Global, Inject, Injectable, Module, Optional, Scope, forwardRef } from '@nestjs/common';
import type { INestApplicationContext, Provider, Type } from '@nestjs/common';
import { ContextIdFactory, LazyModuleLoader, ModuleRef, ModulesContainer, NestFactory, REQUEST } from '@nestjs/core';
import { Test } from '@nestjs/testing';
import { DistributedLockModule, LockManager, MemoryStore, WithLock } from 'nestjs-fenced-lock';
import type { DistributedLockModuleAsyncOptions } from 'nestjs-fenced-lock';
import { LockingTestingModule } from 'nestjs-fenced-lock/testing';

const apps: INestApplicationContext[] = [];
const errors: string[] = [];
const logger = { log: () => {}, warn: () => {}, error: (message: unknown) => void errors.push(String(message)) };

async function start(imports: any[]): Promise<INestApplicationContext> {
  const app = await NestFactory.createApplicationContext(
    { module: class App {}, imports },
    { logger, abortOnError: false },
  );
  apps.push(app);
  return app;
}

afterEach(async () => {
  await Promise.all(apps.splice(0).map((app) => app.close()));
  errors.length = 0;
});

describe('The first instances of a class with a lock get all their properties', () => {
  @Global()
  @Module({ providers: [{ provide: 'currency', useValue: 'EUR' }], exports: ['currency'] })
  class CurrencyModule {}

  abstract class Payments {
    @Inject('currency') readonly currency!: string;
    @Optional() @Inject('discount') readonly discount?: number;

    @WithLock('order:{0}')
    async pay(id: number): Promise<string> {
      return `${id} ${this.currency}`;
    }
  }

  @Injectable({ scope: Scope.REQUEST })
  class Scoped extends Payments {}

  @Injectable({ scope: Scope.TRANSIENT })
  class Transient extends Payments {}

  @Injectable()
  class WithRequest extends Payments {
    constructor(@Inject(REQUEST) readonly request: unknown) {
      super();
    }
  }

  const IDS = Array.from({ length: 40 }, (_, index) => index);
  const PAID = IDS.map((id) => `${id} EUR`);
  const imports = () => [DistributedLockModule.forRoot({ store: new MemoryStore() }), CurrencyModule];
  const shopWith = (type: Type) => ({ module: class Shop {}, providers: [type] });

  /** Each call begins one microtask later, so that some of them find Nest in the middle of its first instance. */
  function payAll(module: Pick<ModuleRef, 'resolve'>, type: Type<Payments>): Promise<string[]> {
    const pay = async (id: number) => {
      for (let step = 0; step < id; step++) await Promise.resolve();
      return (await module.resolve(type, ContextIdFactory.create(), { strict: false })).pay(id);
    };
    return Promise.all(IDS.map(pay));
  }

  describe.each([Scoped, Transient, WithRequest])('for %p', (type) => {
    it('in an application', async () => {
      expect(await payAll(await start([...imports(), shopWith(type)]), type)).toEqual(PAID);
    });

    it('in a lazy module', async () => {
      @Module({ providers: [type] })
      class LazyShop {}
      const app = await start(imports());
      expect(await payAll(await app.get(LazyModuleLoader).load(() => LazyShop), type)).toEqual(PAID);
    });

    it('in a test without init()', async () => {
      const module = await Test.createTestingModule({ imports: [...imports(), shopWith(type)] }).compile();
      apps.push(module);
      expect(await payAll(module, type)).toEqual(PAID);
    });
  });

  it('and leave no further work for later instances', async () => {
    const app = await start([...imports(), shopWith(Scoped)]);
    await payAll(app, Scoped);
    const wrapper = [...app.get(ModulesContainer).values()].find(({ providers }) => providers.has(Scoped))!;
    const keys = wrapper.providers
      .get(Scoped)!
      .getPropertiesMetadata()
      .map(({ key }) => key);
    expect(keys).toEqual([...new Set(keys)]);
  });
});

describe('The options of forRootAsync', () => {
  const useFactory = () => ({ store: new MemoryStore() });

  @Injectable()
  class Secrets {
    createLockOptions = useFactory;

    @WithLock('refresh')
    async refresh(): Promise<string | undefined> {
      return LockManager.current()?.key;
    }
  }

  @Injectable()
  class Settings {
    constructor(readonly secrets: Secrets) {}
  }

  @Injectable()
  class LateSettings {
    constructor(@Inject(forwardRef(() => Secrets)) readonly secrets: unknown) {}
  }

  @Injectable()
  class Tenancy {
    constructor(@Inject(REQUEST) readonly request: unknown) {}
  }

  function importsWith(source: DistributedLockModuleAsyncOptions, providers: Provider[]) {
    const exports = providers.map((provider) => ('provide' in provider ? provider.provide : provider));
    @Module({ providers, exports })
    class SharedModule {}
    return [SharedModule, DistributedLockModule.forRootAsync({ imports: [SharedModule], ...source })];
  }

  /** Whether this version of Nest refuses a cycle of three providers. Otherwise, its start never ends. */
  async function noticesCycles(): Promise<boolean> {
    const providers = ['a', 'b', 'c'].map((provide, index) => ({ provide, useFactory, inject: ['bca'[index]!] }));
    const outcome = start([{ module: class Cycle {}, providers }]).catch(() => true);
    // The factories wait for no timer, so an application that starts after it has taken at least as many steps.
    await start([]);
    await new Promise((resolve) => setImmediate(resolve));
    return Promise.race([outcome.then(Boolean), new Promise<boolean>((resolve) => setImmediate(resolve, false))]);
  }

  it.each<[string, DistributedLockModuleAsyncOptions]>([
    ['inject it', { useFactory, inject: [Secrets] }],
    ['inject it as optional', { useFactory, inject: [{ token: Secrets, optional: true }] }],
    ['inject a service that injects it', { useFactory, inject: [Settings] }],
    ['come from it', { useExisting: Secrets }],
  ])('never make the start hang for a class with a lock, if they %s', async (_, source) => {
    const expected = (await noticesCycles()) ? 'refresh' : expect.stringMatching(/forRootAsync.*Secrets.*Move the/);
    const outcome = await start(importsWith(source, [Secrets, Settings])).then(
      (app) => app.get(Secrets).refresh(),
      (error: Error) => error.message,
    );
    expect(outcome).toEqual(expected);
  });

  it.each<[string, Type[], Provider]>([
    ['are independent of', [], Secrets],
    ['have a forwardRef to', [LateSettings], Secrets],
    ['get from a factory', [Secrets], { provide: Secrets, useFactory: () => new Secrets() }],
  ])('work beside a class with a lock that they %s', async (_, inject, secrets) => {
    const app = await start(importsWith({ useFactory, inject }, [secrets, LateSettings]));
    expect(await app.get(Secrets).refresh()).toBe('refresh');
    expect(errors).toEqual([]);
  });

  it('can depend on a class with a lock of another manager', async () => {
    const other = DistributedLockModule.forRoot(useFactory());
    const app = await start([other, ...importsWith({ name: 'billing', useFactory, inject: [Secrets] }, [Secrets])]);
    expect(await app.get(Secrets).refresh()).toBe('refresh');
  });

  it.each([
    [Secrets, { refresh: () => Promise.resolve('refresh') }],
    [LockManager, new LockManager(new MemoryStore())],
  ])('can depend on a class with a lock if a test overrides %p', async (token, value) => {
    const imports = importsWith({ useFactory, inject: [Secrets] }, [Secrets]);
    const module = await Test.createTestingModule({ imports }).overrideProvider(token).useValue(value).compile();
    apps.push(module);
    expect(await module.get(Secrets).refresh()).toBe('refresh');
  });

  it('cause one error in the log if they depend on a request', async () => {
    const app = await start(importsWith({ useFactory, inject: [Tenancy] }, [Tenancy]));
    await app.get(LazyModuleLoader).load(() => class LazyModule {});
    expect(errors).toEqual([expect.stringMatching(/request-scoped provider: Tenancy → REQUEST\..*only singletons/)]);
  });
});

it('The error of an instance from useFactory names init(), which gives it its manager', async () => {
  class Schema {
    @WithLock('schema')
    async migrate(): Promise<string> {
      return 'migrated';
    }
  }
  const providers = [{ provide: Schema, useFactory: () => new Schema() }];
  const module = await Test.createTestingModule({ imports: [LockingTestingModule.forRoot()], providers }).compile();
  apps.push(module);
  await expect(module.get(Schema).migrate()).rejects.toThrow(/`useFactory`.*`init\(\)`/);
  await module.init();
  expect(await module.get(Schema).migrate()).toBe('migrated');
});

it('A mock for a property leaves the hook of a class with a lock behind that of its other property', async () => {
  @Injectable()
  class Database {
    isReady = false;

    async onModuleInit(): Promise<void> {
      await new Promise((resolve) => setImmediate(resolve));
      this.isReady = true;
    }
  }

  @Injectable()
  class Plain {
    @Inject(Database) readonly database!: Database;
    @Inject('mailer') readonly mailer: unknown;
    wasReady: boolean | undefined;

    onModuleInit(): void {
      this.wasReady = this.database.isReady;
    }
  }

  @Injectable()
  class Locked extends Plain {
    @WithLock('key')
    async run(): Promise<void> {}
  }

  async function findsDatabaseReady(type: typeof Plain): Promise<boolean | undefined> {
    const builder = Test.createTestingModule({
      imports: [LockingTestingModule.forRoot()],
      providers: [type, Database],
    });
    const module = await builder.useMocker(() => ({})).compile();
    apps.push(await module.init());
    return module.get(type).wasReady;
  }
  expect(await findsDatabaseReady(Locked)).toBe(await findsDatabaseReady(Plain));
});

it('Each provider of the lock module has a value, because an instrument can read it', async () => {
  const app = await start([DistributedLockModule.forRoot({ store: new MemoryStore() })]);
  const module = [...app.get(ModulesContainer).values()].find(({ metatype }) => metatype === DistributedLockModule)!;
  expect([...module.providers.values()].filter(({ instance }) => !instance).map(({ name }) => name)).toEqual([]);
});

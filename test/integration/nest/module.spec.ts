import { afterEach, describe, expect, it } from '@jest/globals';
import { Injectable, Module, type DynamicModule, type INestApplicationContext } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { Test } from '@nestjs/testing';
import {
  DistributedLockModule,
  InjectLockManager,
  LockBusyError,
  LockManager,
  LockOptionsError,
  MemoryStore,
  WithLock,
  type DistributedLockModuleOptions,
  type DistributedLockOptionsFactory,
  type LockStore,
} from 'nestjs-fenced-lock';
import { LockingTestingModule } from 'nestjs-fenced-lock/testing';

@Injectable()
class Config implements DistributedLockOptionsFactory {
  readonly store = new MemoryStore();

  async createLockOptions(): Promise<DistributedLockModuleOptions> {
    return { store: this.store };
  }
}

@Module({ providers: [Config], exports: [Config] })
class ConfigModule {}

@Injectable()
class Service {
  @WithLock('key')
  async run(): Promise<string | undefined> {
    return LockManager.current()?.key;
  }
}

/** Unlike a testing module, an application requires the lock managers of its methods. */
function startApplication(imports: any[], provider: new () => object = Service): Promise<INestApplicationContext> {
  return NestFactory.createApplicationContext(
    { module: class App {}, imports, providers: [provider] },
    { logger: false, abortOnError: false },
  );
}

@Injectable()
class TwoManagers {
  constructor(
    readonly locks: LockManager,
    @InjectLockManager('billing') readonly billing: LockManager,
  ) {}

  @WithLock('key')
  async one(): Promise<boolean[]> {
    return [await this.locks.isLocked('key'), await this.billing.isLocked('key')];
  }

  @WithLock('key', { manager: 'billing' })
  async other(): Promise<boolean[]> {
    return [await this.locks.isLocked('key'), await this.billing.isLocked('key')];
  }
}

const apps: INestApplicationContext[] = [];

async function start(
  imports: NonNullable<Parameters<typeof Test.createTestingModule>[0]['imports']>,
  provider = Service as unknown,
): Promise<INestApplicationContext> {
  const app = await Test.createTestingModule({ imports, providers: [provider as never] }).compile();
  apps.push(app);
  return app.init();
}

afterEach(async () => {
  await Promise.all(apps.splice(0).map((app) => app.close()));
});

describe('DistributedLockModule', () => {
  it.each<[string, () => DynamicModule]>([
    [
      'useFactory',
      () =>
        DistributedLockModule.forRootAsync({
          imports: [ConfigModule],
          inject: [Config],
          useFactory: (config: Config) => ({ store: config.store, defaults: { ttl: '5s' } }),
        }),
    ],
    [
      'an async useFactory',
      () => DistributedLockModule.forRootAsync({ useFactory: async () => ({ store: new MemoryStore() }) }),
    ],
    ['useClass', () => DistributedLockModule.forRootAsync({ useClass: Config })],
    ['useExisting', () => DistributedLockModule.forRootAsync({ imports: [ConfigModule], useExisting: Config })],
    ['forRoot', () => DistributedLockModule.forRoot({ store: new MemoryStore() })],
    ['the module for tests', () => LockingTestingModule.forRoot()],
  ])('is configured by %s', async (_, module) => {
    const app = await start([module()]);
    await expect(app.get(Service).run()).resolves.toBe('key');
    expect(app.get(LockManager)).toBeInstanceOf(LockManager);
  });

  it('accepts an open store that also has an open() method, as the Postgres store does', async () => {
    class OpenStore extends MemoryStore {
      async open(): Promise<void> {}
    }
    const app = await start([DistributedLockModule.forRoot({ store: new OpenStore() })]);
    expect(await app.get(Service).run()).toBe('key');
  });

  it('passes the lock defaults to the manager', async () => {
    const ttls: number[] = [];
    class Noting extends MemoryStore {
      override async acquire(...args: Parameters<MemoryStore['acquire']>): ReturnType<LockStore['acquire']> {
        ttls.push(args[2]);
        return super.acquire(...args);
      }
    }
    const app = await start([DistributedLockModule.forRoot({ store: new Noting(), defaults: { ttl: '7s' } })]);
    await app.get(Service).run();
    expect(ttls).toEqual([7000]);
  });

  it('separates several managers, also in one class', async () => {
    const app = await start(
      [
        DistributedLockModule.forRoot({ store: new MemoryStore() }),
        DistributedLockModule.forRootAsync({ name: 'billing', useFactory: () => ({ store: new MemoryStore() }) }),
      ],
      TwoManagers,
    );
    const service = app.get(TwoManagers);
    expect([app.get(LockManager).name, service.billing.name]).toEqual(['default', 'billing']);
    await expect(service.one()).resolves.toEqual([true, false]);
    await expect(service.other()).resolves.toEqual([false, true]);
    await using _ = await service.billing.acquire('key');
    await expect(service.one()).resolves.toEqual([true, true]);
    await expect(service.other()).rejects.toThrow(LockBusyError);
  });

  it('is global by default, and otherwise only available where it is imported', async () => {
    const feature = (isGlobal: boolean): unknown => {
      @Module({ imports: [DistributedLockModule.forRoot({ store: new MemoryStore(), isGlobal })] })
      class Feature {}
      return Feature;
    };
    await expect(startApplication([feature(true)]).then((app) => app.close())).resolves.toBeUndefined();
    await expect(startApplication([feature(false)])).rejects.toThrow(/DistributedLockModule\.forRoot\(\)/);
  });

  it('refuses invalid options when the module is declared', async () => {
    const two = ['redis://localhost:1', 'redis://localhost:2'];
    const wrong: object[] = [
      { nodes: two },
      { ttl: 5 },
      { name: '' },
      { isGlobal: 'no' },
      { nodes: [two[0]], store: new MemoryStore() },
    ];
    for (const options of wrong) expect(() => DistributedLockModule.forRoot(options)).toThrow(LockOptionsError);
    expect(() => DistributedLockModule.forRoot(null as never)).toThrow(LockOptionsError);
    expect(() => DistributedLockModule.forRootAsync({ name: '', useFactory: () => ({}) })).toThrow(LockOptionsError);
    await expect(start([DistributedLockModule.forRootAsync({ useFactory: () => ({ nodes: two }) })])).rejects.toThrow(
      LockOptionsError,
    );
  });

  it('prevents the start if the manager of a method is missing, and the error names the import', async () => {
    await expect(startApplication([])).rejects.toThrow(/import DistributedLockModule\.forRoot\(\) in the root module/);
    const unnamed = DistributedLockModule.forRoot({ store: new MemoryStore() });
    @Injectable()
    class Typo {
      @WithLock('key', { manager: 'biling' })
      async run(): Promise<void> {}
    }
    await expect(startApplication([unnamed], Typo)).rejects.toThrow(
      /DistributedLockModule\.forRoot\(\{ name: "biling" \}\)/,
    );
  });

  it("can't inject a manager into an instance created with new, and the error says so", async () => {
    await expect(new Service().run()).rejects.toThrow(/Service\.run.*let Nest create the instance/);
  });
});

import { describe, expect, it } from '@jest/globals';
import { Module, type DynamicModule, type Provider } from '@nestjs/common';
import { LazyModuleLoader } from '@nestjs/core';
import { Test } from '@nestjs/testing';
import { DistributedLockModule, FencingToken, MemoryStore, WithLock } from 'nestjs-fenced-lock';
import { setTimeout as sleep } from 'node:timers/promises';

class Migration {
  token: number | undefined;

  @WithLock('migration')
  async run(@FencingToken() token?: number) {
    this.token = token;
  }

  onModuleInit() {
    return this.run();
  }
}

function createModule(metadata: Omit<DynamicModule, 'module'>): DynamicModule {
  @Module({})
  class Feature {}
  return { module: Feature, ...metadata };
}

const PROVIDERS: Record<string, (migration: Migration) => Provider> = {
  useValue: (migration) => ({ provide: Migration, useValue: migration }),
  useFactory: (migration) => ({ provide: Migration, useFactory: () => migration }),
  'a lazy module': (migration) => ({
    provide: 'loader',
    inject: [LazyModuleLoader],
    useFactory: (loader: LazyModuleLoader) => ({
      async onModuleInit() {
        await loader.load(() => createModule({ providers: [{ provide: Migration, useValue: migration }] }));
        await migration.run();
      },
    }),
  }),
};

const IMPORTS: Record<string, (feature: DynamicModule) => DynamicModule[]> = {
  'forRootAsync()': (feature) => [
    DistributedLockModule.forRootAsync({
      imports: [feature],
      inject: ['config'],
      useFactory: () => ({ store: new MemoryStore() }),
    }),
  ],
  'an earlier global module': (feature) => [
    createModule({
      global: true,
      imports: [feature],
      providers: [{ provide: 'user', inject: ['config'], useFactory: () => ({}) }],
    }),
    DistributedLockModule.forRoot({ store: new MemoryStore() }),
  ],
};

// Since version 12.8, Nest starts such a module before the lock module.
describe.each(Object.entries(IMPORTS))('A module from which %s injects', (_importer, toImports) => {
  it.each(Object.entries(PROVIDERS))('can call a locked method of %s in onModuleInit', async (_kind, toProvider) => {
    const migration = new Migration();
    const providers = [toProvider(migration), { provide: 'config', useValue: {} }];
    const imports = toImports(createModule({ providers, exports: ['config'] }));
    const app = await Test.createTestingModule({ imports }).compile();
    await app.init();
    await app.close();
    expect(migration.token).toBeGreaterThan(0);
  });
});

describe('A lazy module whose factory is slow gets its lock manager', () => {
  function loadSlowly(loader: LazyModuleLoader, migration: Migration, delayMs: number) {
    const providers = [{ provide: Migration, useFactory: () => sleep(delayMs, migration) }];
    return loader.load(() => createModule({ providers }));
  }

  it.each(['before the hooks', 'beside another one'])('if it is loaded %s', async (moment) => {
    const migration = new Migration();
    function useFactory(loader: LazyModuleLoader) {
      const early = moment === 'before the hooks' ? loadSlowly(loader, migration, 200) : undefined;
      const loadBoth = () => Promise.all([loadSlowly(loader, new Migration(), 5), loadSlowly(loader, migration, 200)]);
      return { onModuleInit: () => early ?? loadBoth() };
    }
    const imports = [
      createModule({ global: true, providers: [{ provide: 'loader', inject: [LazyModuleLoader], useFactory }] }),
      DistributedLockModule.forRoot({ store: new MemoryStore() }),
    ];
    const app = await Test.createTestingModule({ imports }).compile();
    await app.init();
    await migration.run().finally(() => app.close());
    expect(migration.token).toBeGreaterThan(0);
  });
});

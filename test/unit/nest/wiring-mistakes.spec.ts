import { describe, expect, it } from '@jest/globals';
import { Injectable, Module, type ModuleMetadata } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { DistributedLockModule, LockManager, MemoryStore, WithLock } from 'nestjs-fenced-lock';

@Injectable()
class Injecting {
  constructor(readonly locks: LockManager) {}
}

@Injectable()
class Decorated {
  @WithLock('key')
  async run(): Promise<void> {}
}

function start(feature: ModuleMetadata, hasForRoot: boolean) {
  @Module(feature)
  class FeatureModule {}
  const locks = hasForRoot ? [DistributedLockModule.forRoot({ store: new MemoryStore() })] : [];
  const root = { module: class AppModule {}, imports: [...locks, FeatureModule] };
  return NestFactory.createApplicationContext(root, { logger: false, abortOnError: false });
}

describe.each([true, false])('The error names forRoot(), where the root module has it: %s', (hasForRoot) => {
  it.each([Injecting, Decorated])('for an import without it, beside %p', async (Service) => {
    await expect(start({ imports: [DistributedLockModule], providers: [Service] }, hasForRoot)).rejects.toThrow(
      'Import DistributedLockModule.forRoot() once, in the root module',
    );
  });

  it.each([Injecting, Decorated])('for LockManager in the providers, beside %p', async (Service) => {
    await expect(start({ providers: [Service, LockManager] }, hasForRoot)).rejects.toThrow(
      'remove LockManager from `providers`, and import DistributedLockModule.forRoot()',
    );
  });
});

it.each<object>([{ host: 'redis', port: 6379 }, { url: 'redis://redis' }, { connection: {} }])(
  'The error for forRoot(%j) shows `nodes`',
  (options) => {
    expect(() => DistributedLockModule.forRoot(options)).toThrow('`nodes: [{ host, port }]`');
  },
);

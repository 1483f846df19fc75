import { afterEach, beforeEach, describe, expect, it } from '@jest/globals';
import type { DynamicModule } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { Test } from '@nestjs/testing';
import { DistributedLockModule, LockManager, MemoryStore } from 'nestjs-fenced-lock';
import { LockingTestingModule, ManualRuntime } from 'nestjs-fenced-lock/testing';
import { onTestFinished } from '../../../support/on-test-finished.js';

const withStore = (store: MemoryStore) => DistributedLockModule.forRoot({ store });
const SETUPS: [name: string, imports: () => DynamicModule[]][] = [
  ['MemoryStore', () => [withStore(new MemoryStore())]],
  ['MemoryStore', () => [DistributedLockModule.forRootAsync({ useFactory: () => ({ store: new MemoryStore() }) })]],
  ['LockingTestingModule', () => [LockingTestingModule.forRoot()]],
  [
    'LockingTestingModule',
    () => [withStore(new MemoryStore({ singleInstance: true })), LockingTestingModule.forRoot()],
  ],
];

async function start(imports: DynamicModule[]): Promise<string> {
  const root = { module: class AppModule {}, imports };
  const app = await NestFactory.createApplicationContext(root, { logger: false, abortOnError: false });
  onTestFinished(() => app.close());
  return app.get(LockManager).withLock('key', () => 'locked');
}

beforeEach(() => void (process.env['NODE_ENV'] = 'production'));
afterEach(() => void (process.env['NODE_ENV'] = 'test'));

describe.each(SETUPS)('Locks in memory with %s (%#)', (name, imports) => {
  it('fail the start in production', async () => {
    await expect(start(imports())).rejects.toMatchObject({ name: 'LockOptionsError', value: name });
  });

  it('work in development', async () => {
    process.env['NODE_ENV'] = 'development';
    expect(await start(imports())).toBe('locked');
  });

  it('work in a test, whatever its NODE_ENV is', async () => {
    const app = await (await Test.createTestingModule({ imports: imports() }).compile()).init();
    onTestFinished(() => app.close());
    expect(await app.get(LockManager).withLock('key', () => 'locked')).toBe('locked');
  });
});

describe('A MemoryStore', () => {
  it('works in production with `singleInstance`', async () => {
    expect(await start([withStore(new MemoryStore({ singleInstance: true }))])).toBe('locked');
  });

  it('takes a runtime instead of options', async () => {
    const runtime = new ManualRuntime();
    const store = new MemoryStore(runtime);
    await store.acquire('key', 'first', 60_000);
    await runtime.advance(60_000);
    expect(await store.acquire('key', 'second', 1000)).toMatchObject({ acquired: true });
  });

  it.each([{ single: true }, { singleInstance: 'false' }, null])('refuses the options %j', (options) => {
    expect(() => new MemoryStore(options as never)).toThrow(expect.objectContaining({ name: 'LockOptionsError' }));
  });
});

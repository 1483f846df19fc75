import { afterEach, describe, expect, it } from '@jest/globals';
import { Injectable, type INestApplicationContext } from '@nestjs/common';
import { Test } from '@nestjs/testing';
import { DistributedLockModule, FencingToken, LockManager, MemoryStore, WithLock } from 'nestjs-fenced-lock';
import { LockingTestingModule, TestLocks } from 'nestjs-fenced-lock/testing';
import { instruments } from '../support/locks/instruments.js';

@Injectable()
class BillingService {
  constructor(readonly locks: LockManager) {}

  @WithLock('job:billing')
  async bill(@FencingToken() token = 0): Promise<boolean> {
    return token > 0 && (await this.locks.isLocked('job:billing'));
  }
}

let app: INestApplicationContext | undefined;

afterEach(async () => {
  await app?.close();
});

// All specs of test/integration/nest run with each of these instruments as well, in `npm run test:release`.
describe.each(Object.entries(instruments))('An application with a %s instrument', (_, instanceDecorator) => {
  it.each([
    ['forRoot', () => DistributedLockModule.forRoot({ store: new MemoryStore() })],
    ['forRootAsync', () => DistributedLockModule.forRootAsync({ useFactory: () => ({ store: new MemoryStore() }) })],
    ['LockingTestingModule', () => LockingTestingModule.forRoot()],
  ])('locks methods with %s', async (_name, lockModule) => {
    const testModule = { imports: [lockModule()], providers: [BillingService] };
    app = await Test.createTestingModule(testModule, { instrument: { instanceDecorator } }).compile();
    await app.init();
    await expect(app.get(BillingService).bill()).resolves.toBe(true);
  });

  it('still rejects an unknown option', async () => {
    const lockModule = DistributedLockModule.forRootAsync({
      useFactory: () => ({ node: 'redis://localhost' }) as object,
    });
    const compiled = Test.createTestingModule(
      { imports: [lockModule] },
      { instrument: { instanceDecorator } },
    ).compile();
    await expect(compiled).rejects.toThrow('Invalid module option "node"');
  });

  it('gives tests a working TestLocks', async () => {
    const testModule = { imports: [LockingTestingModule.forRoot()], providers: [BillingService] };
    app = await Test.createTestingModule(testModule, { instrument: { instanceDecorator } }).compile();
    const locks = app.get(TestLocks);
    const service = app.get(BillingService);
    await expect(locks.takenDuring(() => service.bill())).resolves.toEqual(['job:billing']);
  });
});

it('A lock manager calls its own methods without the instrument', async () => {
  const calls: string[] = [];
  const recorder = (instance: unknown): unknown =>
    instance instanceof LockManager
      ? new Proxy(instance, {
          get: (target, name, proxy) => {
            const value: unknown = Reflect.get(target, name, proxy);
            if (typeof value === 'function') calls.push(String(name));
            return value;
          },
        })
      : instance;
  const testModule = { imports: [DistributedLockModule.forRoot({ store: new MemoryStore() })] };
  app = await Test.createTestingModule(testModule, { instrument: { instanceDecorator: recorder } }).compile();
  const locks = app.get(LockManager);
  calls.length = 0;
  await locks.withLock('job:billing', async () => undefined);
  expect(calls).toEqual(['withLock']);
});

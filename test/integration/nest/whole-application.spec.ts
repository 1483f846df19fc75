import { afterEach, describe, expect, it } from '@jest/globals';
import { Injectable, Module, type INestApplicationContext } from '@nestjs/common';
import { Test } from '@nestjs/testing';
import {
  CurrentLock,
  DistributedLockModule,
  LockBusyError,
  LockManager,
  MemoryStore,
  WithLock,
  type Lock,
} from 'nestjs-fenced-lock';
import { LockingTestingModule, TestLocks, testLocksToken } from 'nestjs-fenced-lock/testing';

/** Nothing listens there: a test that connects to it fails. */
const UNREACHABLE = ['redis://127.0.0.1:1'];

@Injectable()
class BillingService {
  constructor(readonly locks: LockManager) {}

  @WithLock('job:billing')
  async bill(@CurrentLock() lock?: Lock): Promise<number> {
    return lock!.remaining;
  }

  @WithLock('job:report', { manager: 'reports' })
  async report(): Promise<string> {
    return 'reported';
  }
}

@Module({
  imports: [
    DistributedLockModule.forRoot({ nodes: UNREACHABLE, namespace: 'billing', defaults: { ttl: '2m' } }),
    DistributedLockModule.forRootAsync({ name: 'reports', useFactory: async () => ({ nodes: UNREACHABLE }) }),
  ],
  providers: [BillingService],
})
class AppModule {}

let app: INestApplicationContext | undefined;

afterEach(async () => {
  await app?.close();
});

describe('LockingTestingModule beside the AppModule', () => {
  it.each([
    ['before', [LockingTestingModule.forRoot(), LockingTestingModule.forRoot({ name: 'reports' }), AppModule]],
    ['after', [AppModule, LockingTestingModule.forRoot(), LockingTestingModule.forRoot({ name: 'reports' })]],
  ])('replaces the store of each manager if it is imported %s it', async (_, imports) => {
    // The second application gets the same module objects, as in a beforeEach().
    for (let run = 0; run < 2; run++) {
      app = await Test.createTestingModule({ imports }).compile();
      await app.init();
      const service = app.get(BillingService);
      const locks = app.get(TestLocks);

      await expect(locks.takenDuring(() => service.bill())).resolves.toEqual(['job:billing']);
      const elsewhere = await locks.holdElsewhere('job:billing');
      await expect(service.bill()).rejects.toThrow(LockBusyError);
      await expect(service.report()).resolves.toBe('reported');
      await elsewhere.release();

      const reports = app.get<TestLocks>(testLocksToken('reports'));
      await using _held = await reports.holdElsewhere('job:report');
      await expect(service.report()).rejects.toThrow(LockBusyError);
      await app.close();
    }
  });

  it('can use the store of the application', async () => {
    const store = new MemoryStore();
    const imports = [DistributedLockModule.forRoot({ store }), LockingTestingModule.forRoot({ store })];
    app = await Test.createTestingModule({ imports }).compile();
    await using _held = await app.get(TestLocks).holdElsewhere('key');
    await expect(app.get(LockManager).tryAcquire('key')).resolves.toBeNull();
  });

  it.each([
    ['with the application', [AppModule, LockingTestingModule.forRoot({ name: 'reports' })]],
    ['without it', []],
  ])('is refused when it is imported twice, %s', async (_, others) => {
    const imports = [LockingTestingModule.forRoot(), LockingTestingModule.forRoot({ defaults: { ttl: 5 } }), ...others];
    const compiled = await Test.createTestingModule({ imports }).compile();
    await expect(compiled.init()).rejects.toThrow('Invalid second import of "LockingTestingModule.forRoot()"');
  });

  it('keeps the defaults of the application', async () => {
    const imports = [AppModule, LockingTestingModule.forRoot(), LockingTestingModule.forRoot({ name: 'reports' })];
    app = await Test.createTestingModule({ imports }).compile();
    await expect(app.get(BillingService).bill()).resolves.toBeGreaterThan(60_000);
  });
});

import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import type { ModuleMetadata, Provider, Type } from '@nestjs/common';
import { Test, type TestingModule } from '@nestjs/testing';
import { LockManager } from 'nestjs-fenced-lock';
import { LockingTestingModule, TestLocks } from 'nestjs-fenced-lock/testing';
import { cleanup } from './cleanup.js';
import { Snippets } from './snippets.js';

const snippets = new Snippets('docs/migration.md');

describe('The page on migrating from another package', () => {
  const afterwards = cleanup();
  let app: TestingModule;

  beforeAll(() => snippets.write());
  afterAll(() => snippets.remove());

  function start<T>(provider: Type<T>) {
    return startModule({ providers: [provider as Provider] }, provider);
  }

  async function startModule<T>({ imports = [], providers = [] }: ModuleMetadata, provider: Type<T>) {
    app = await Test.createTestingModule({
      imports: [...imports, LockingTestingModule.forRoot()],
      providers,
    }).compile();
    afterwards(() => app.close());
    return { service: app.get(provider), locks: app.get(LockManager), others: app.get(TestLocks) };
  }

  it('replaces redlock in a transfer that locks two accounts', async () => {
    interface Transfers {
      transfer(debit: () => Promise<void>, credit: () => Promise<void>): Promise<void>;
    }
    const loaded = await snippets.claim('class Transfers').load<{
      Transfers: Type<Transfers>;
      TransfersModule: Type;
    }>();
    const { service, locks, others } = await startModule({ imports: [loaded.TransfersModule] }, loaded.Transfers);
    const seen: boolean[] = [];
    const note = async (): Promise<void> => {
      for (const key of ['account:1', 'account:2']) seen.push(await locks.isLocked(key));
    };
    await service.transfer(note, note);
    expect(seen).toEqual([true, true, true, true]);

    const lost = service.transfer(() => others.loseLock('account:1'), note);
    await expect(lost).rejects.toMatchObject({ code: 'LOCK_LOST' });
    expect(seen).toHaveLength(4);
  });

  it('replaces the mutex of redis-semaphore in a report that stops when its lock is lost', async () => {
    const { Reports } = await snippets
      .claim('class Reports')
      .load<{ Reports: Type<{ write(next: () => Promise<boolean>): Promise<boolean> }> }>();
    const { service, others } = await start(Reports);
    let left = 3;
    expect(await service.write(async () => --left > 0)).toBe(true);
    expect(left).toBe(0);

    left = 3;
    const elsewhere = await others.holdElsewhere('report');
    expect(await service.write(async () => --left > 0)).toBe(false);
    expect(left).toBe(3);
    await elsewhere.release();

    expect(await service.write(() => others.loseLock('report').then(() => --left > 0))).toBe(false);
    expect(left).toBe(2);
  });

  it('replaces murlock in a payment that locks the same key', async () => {
    const { PaymentService } = await snippets
      .claim('class PaymentService')
      .load<{ PaymentService: Type<{ pay(order: { id: string }): Promise<string> }> }>();
    const { service, others } = await start(PaymentService);
    expect(await others.takenDuring(() => service.pay({ id: '7' }))).toEqual(['PaymentService:pay:7']);
    await expect(service.pay({} as never)).rejects.toMatchObject({ code: 'LOCK_OPTIONS' });
  });

  describe('for users of @nestjs/locks', () => {
    it('shows an export that runs on a schedule and on request', async () => {
      const { InvoiceExport } = await snippets.claim('class InvoiceExport').load<{
        InvoiceExport: Type<{
          export(): Promise<number>;
          exportNow(write: (token: number) => Promise<void>): Promise<void>;
        }>;
      }>();
      const { service } = await start(InvoiceExport);
      const tokens: number[] = [];
      await service.exportNow(async (token) => void tokens.push(token));
      tokens.push(await service.export());
      expect(tokens[1]!).toBeGreaterThan(tokens[0]!);
    });
  });

  it('has a test for each example', () => {
    // libraries/rollout.spec.ts runs these with the real packages.
    for (const text of ['function withBothLocks', 'class ReportJob']) snippets.claim(text);
    expect(snippets.claims).toEqual(snippets.blocks.map(() => 1));
  });
});

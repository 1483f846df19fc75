import { afterAll, beforeAll, describe, expect, it, jest } from '@jest/globals';
import { Test } from '@nestjs/testing';
import { LockLostError, StaleTokenError } from 'nestjs-fenced-lock';
import { LockingTestingModule, ManualRuntime, TestLocks } from 'nestjs-fenced-lock/testing';
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { Pool } from 'pg';
import { AppModule } from '../../sample/shop/app.module.js';
import { BankService } from '../../sample/shop/bank.service.js';
import { BillingService } from '../../sample/shop/billing.service.js';
import { TicketsController } from '../../sample/shop/tickets.controller.js';
import { TransfersService } from '../../sample/shop/transfers.service.js';
import { onTestFinished } from '../support/on-test-finished.js';
import { PostgresServer } from '../support/servers/postgres-server.js';
import { root } from './docs/root.js';

const MONTH = new Date('2030-01-01T06:00Z');

/** Creates the shop with new tables, locks in memory, a manual clock and a mocked bank. */
async function createShop() {
  const clock = new ManualRuntime(MONTH);
  const bank = { charge: jest.fn<BankService['charge']>(), checkForFraud: jest.fn<BankService['checkForFraud']>() };
  const app = await Test.createTestingModule({ imports: [AppModule, LockingTestingModule.forRoot({ clock })] })
    .overrideProvider(BankService)
    .useValue(bank)
    .compile();
  const pool = app.get(Pool);
  onTestFinished(async () => {
    await app.close();
    await pool.end();
  });
  await pool.query('DROP SCHEMA public CASCADE; CREATE SCHEMA public');
  await pool.query(await readFile(join(root, 'sample/shop/schema.sql'), 'utf8'));
  return { app, bank, clock, pool, locks: app.get(TestLocks) };
}

async function balances(pool: Pool): Promise<number[]> {
  const { rows } = await pool.query<{ balance: number }>('SELECT balance FROM accounts ORDER BY id');
  return rows.map(({ balance }) => balance);
}

describe('The shop of the sample', () => {
  let database: PostgresServer;
  beforeAll(async () => {
    database = await PostgresServer.start();
    process.env['DATABASE_URL'] = database.url;
  });
  afterAll(() => database.stop());

  it('bills the other accounts after a declined card, fails the run, and repeats it with the same keys', async () => {
    const { app, bank } = await createShop();
    bank.charge.mockRejectedValueOnce(new Error('The card was declined.'));

    await expect(app.get(BillingService).bill(MONTH)).rejects.toThrow('The card was declined.');
    expect(bank.charge.mock.calls.map(([account]) => account)).toEqual(['a', 'b', 'c']);

    await app.get(BillingService).bill(MONTH);
    const keys = bank.charge.mock.calls.map(([, , options]) => options?.idempotencyKey);
    expect(keys.slice(3)).toEqual(keys.slice(0, 3));
    expect(new Set(keys).size).toBe(3);
  });

  it('charges no further account after a freeze', async () => {
    const { app, bank, clock } = await createShop();
    bank.charge.mockImplementationOnce(async () => clock.pause(60_000));

    await expect(app.get(BillingService).bill(MONTH)).rejects.toThrow(LockLostError);
    expect(bank.charge).toHaveBeenCalledTimes(1);
  });

  it('takes a charge that a lost lock has aborted for an interruption, also if it is the last one', async () => {
    const { app, bank, locks } = await createShop();
    bank.charge.mockImplementation(async (account, _amount, options) => {
      if (account === 'c') await locks.loseLock('job:billing');
      options?.signal?.throwIfAborted();
    });

    await expect(app.get(BillingService).bill(MONTH)).rejects.toThrow(LockLostError);
  });

  it('reports a committed transfer as a success, although its lock was lost', async () => {
    const { app, bank, pool, locks } = await createShop();
    bank.checkForFraud.mockImplementationOnce(() => locks.loseLock('account:a'));

    await app.get(TransfersService).transfer('a', 'b', 100);

    expect(await balances(pool)).toEqual([900, 1100, 1000]);
  });

  it('refuses a frozen transfer if another one has spent the money', async () => {
    const { app, bank, clock, pool } = await createShop();
    const transfers = app.get(TransfersService);
    bank.checkForFraud.mockImplementationOnce(async () => {
      clock.pause(60_000);
      await clock.advance(0);
      await transfers.transfer('a', 'c', 1000);
    });

    await expect(transfers.transfer('a', 'b', 1000)).rejects.toThrow(StaleTokenError);
    expect(await balances(pool)).toEqual([0, 1000, 2000]);
  });

  it('confirms a ticket that is paid and saved, although its lock was lost', async () => {
    const { app, bank, locks } = await createShop();
    bank.charge.mockImplementationOnce(() => locks.loseLock('ticket:1'));

    expect(await app.get(TicketsController).purchase(1, { buyer: 'me' })).toEqual({ id: 1, buyer: 'me' });
  });
});

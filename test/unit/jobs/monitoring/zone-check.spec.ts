import { afterEach, beforeEach, describe, expect, it } from '@jest/globals';
import { Cron } from '@nestjs/schedule';
import { LockOptionsError, WithLock } from 'nestjs-fenced-lock';
import { FaultyStore } from 'nestjs-fenced-lock/testing';
import { jobClass, pass, setUpApplications } from '../../../support/locks/job-application.js';

const world = setUpApplications();
const { timeZone } = Intl.DateTimeFormat().resolvedOptions();
const DAILY = '0 3 * * *';
let runs: number;

beforeEach(() => void (runs = 0));
afterEach(() => void (process.env.TZ = timeZone));

async function startIn(zone: string, cron = Cron(DAILY), options: Parameters<typeof world.start>[1] = {}) {
  process.env.TZ = zone;
  const instance = await world.start(
    jobClass('Billing.bill', [cron, WithLock('billing')], () => runs++),
    options,
  );
  await pass(2000);
  return instance;
}

describe('An instance with a job without `timeZone`', () => {
  it('does not start if the job is stored with another zone, and runs nothing', async () => {
    await startIn('Europe/Berlin');
    const error = await startIn('UTC').catch((caught: unknown) => caught);
    expect(error).toBeInstanceOf(LockOptionsError);
    expect(String(error)).toMatch(/in UTC.*in Europe\/Berlin.*`timeZone`.*--forget/);
    await pass(20_000);
    expect([runs, world.lines]).toEqual([0, []]);
  });

  it('starts after `--forget`', async () => {
    await (await startIn('Europe/Berlin')).stop();
    await world.operator.forgetJob('Billing.bill');
    await startIn('UTC');
    await pass(20_000);
    expect(runs).toBe(1);
  });

  it.each<[string, Parameters<typeof startIn>]>([
    ['its zone has the same times', ['Europe/Paris']],
    ['it has another expression', ['UTC', Cron('0 4 * * *')]],
    ['it has a `timeZone`', ['UTC', Cron(DAILY, { timeZone: 'UTC' })]],
    ['the job is disabled', ['UTC', Cron(DAILY, { disabled: true })]],
    ['it runs no jobs', ['UTC', Cron(DAILY), { cronJobs: false }]],
  ])('starts if %s', async (_, second) => {
    await startIn('Europe/Berlin');
    await expect(startIn(...second)).resolves.toBeDefined();
  });

  it('starts if the zones give the same times for its expression', async () => {
    await startIn('Europe/Berlin', Cron('*/5 * * * *'));
    await expect(startIn('UTC', Cron('*/5 * * * *'))).resolves.toBeDefined();
  });

  it.each(['reject', 'hang'] as const)(
    'starts if the store does not answer (%s), and does not lock the first zone out',
    async (fault) => {
      await startIn('Europe/Berlin');
      const store = new FaultyStore(world.memory);
      store.fail('readLogs', fault);
      let hasStarted = false;
      void startIn('UTC', undefined, { store }).then(() => (hasStarted = true));
      for (let step = 0; step < 100 && !hasStarted; step++) await pass(200);
      store.heal();
      await pass(120_000);
      expect(hasStarted).toBe(true);
      await expect(startIn('Europe/Berlin')).resolves.toBeDefined();
    },
  );

  it('starts without a delay while the store is down', async () => {
    const store = new FaultyStore(world.memory);
    store.fail('readLogs', 'reject');
    const startedAt = Date.now();
    // No fake time passes, so a start that waits for a timer never ends.
    await world.start(
      jobClass('Billing.bill', [Cron(DAILY), WithLock('billing')], () => runs++),
      { store },
    );
    expect([Date.now() - startedAt, store.calls.readLogs]).toEqual([0, 1]);
  });

  it('starts if its zone has replaced the stored one', async () => {
    await (await startIn('Asia/Tokyo', Cron(DAILY))).stop();
    const moved = await startIn('UTC', Cron(DAILY, { timeZone: 'UTC' }));
    await pass(25 * 3_600_000);
    await moved.stop();
    await expect(startIn('UTC')).resolves.toBeDefined();
  });

  it('does not start either if the job calls a method with `oncePerTick`', async () => {
    const startLoop = async (zone: string) => {
      process.env.TZ = zone;
      const Invoices = jobClass('Invoices.bill', [WithLock('tenant', { oncePerTick: true })], () => runs++);
      const Tasks = jobClass('Tasks.tick', [Cron(DAILY)], (): unknown => app.get(Invoices).bill());
      const { app } = await world.start([Invoices, Tasks]);
    };
    await startLoop('UTC');
    await pass(20_000);
    await expect(startLoop('America/New_York')).rejects.toThrow('`timeZone`');
  });
});

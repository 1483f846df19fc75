import { beforeEach, describe, expect, it, jest } from '@jest/globals';
import { Cron, Interval } from '@nestjs/schedule';
import { WithLock, type WithLockDecoratorOptions } from 'nestjs-fenced-lock';
import { PHRASES } from '../../support/phrases.js';
import { jobClass, MONTHLY, pass, setUpApplications, sleep, UTC } from '../../support/locks/job-application.js';
import { onTestFinished } from '../../support/on-test-finished.js';

const world = setUpApplications();
const { start, linesWith } = world;
const EACH_MINUTE = '* * * * *';
let runs: string[];

beforeEach(() => void (runs = []));

const job = (name: string, ...decorators: unknown[]) =>
  jobClass(name, decorators, (id = name) => sleep(20).then(() => runs.push(id)));
const rows = async () =>
  (await world.operator.jobs()).map(({ name, runs: { length }, incomplete }) => [name, length, incomplete?.result]);

/** Starts three instances whose cron job calls a locked service for each tenant. */
async function callService(options: WithLockDecoratorOptions, tenants: string[]) {
  for (const lateMs of [0, 10, 700]) {
    const Service = job('Invoices.bill', WithLock('tenant:{0}', options));
    const Tasks = jobClass('Tasks.tick', [Cron(EACH_MINUTE)], async () => {
      await sleep(lateMs);
      for (const tenant of tenants) await app.get(Service).bill(tenant);
    });
    const { app } = await start([Service, Tasks]);
  }
  await pass(80_000);
}

describe('A job runs once', () => {
  it.each([
    ['its class and method are renamed', 'Invoices.create', {}],
    ['it gets a name', 'Billing.bill', { name: 'billing' }],
  ])('and keeps its history when %s', async (_, name, options) => {
    const old = await start(job('Billing.bill', Cron(EACH_MINUTE), WithLock('billing')));
    await start(job(name, Cron(EACH_MINUTE, options), WithLock('billing')));
    await pass(20_000);
    await old.stop();
    await pass(60_000);
    expect([runs.length, await rows()]).toEqual([2, [[name, 2, undefined]]]);
  });

  it('when summer time ends', async () => {
    jest.setSystemTime(new Date('2026-11-01T05:59Z'));
    await start(job('Billing.bill', Cron('0 2 1 * *', { timeZone: 'America/New_York' }), WithLock('billing')));
    await pass(3_700_000);
    expect(await world.operator.jobs()).toMatchObject([{ runs: [{ startedAt: new Date('2026-11-01T07:00Z') }] }]);
    expect(linesWith(PHRASES.incompleteRun)).toEqual([]);
  });

  it('for each call of a loop with `oncePerTick`', async () => {
    await callService({ oncePerTick: true }, ['a', 'b', 'c', 'a']);
    expect([runs.sort().join(''), await rows()]).toEqual(['aaaabbcc', [['Invoices.bill', 8, undefined]]]);
  });

  it('for each interval, below a decorator that awaits and with `minHold: 0` as the default', async () => {
    const Awaits = (_: object, __: string, descriptor: PropertyDescriptor) => {
      descriptor.value = new Proxy(descriptor.value, {
        apply: (...call) => sleep(1).then(() => Reflect.apply(...call)),
      });
    };
    for (const _ of [1, 2, 3]) {
      await start(job('Sync.run', Interval(3000), Awaits, WithLock('sync')), { defaults: { minHold: 0 } });
      await pass(800);
    }
    await pass(12_000);
    expect(runs).toHaveLength(4);
  });
});

describe('Jobs with the same class and method', () => {
  it.each(['one application', 'two applications'])('have their own rows in %s', async (where) => {
    const failing = jobClass('Tasks.run', [Cron(MONTHLY, UTC), WithLock('billing')], () =>
      Promise.reject(new RangeError()),
    );
    const frequent = job('Tasks.run', Cron('*/2 * * * * *'), WithLock('cleanup'));
    for (const providers of where === 'one application' ? [[failing, frequent]] : [failing, frequent])
      await start(providers);
    await pass(101_000);
    expect(await rows()).toEqual([
      ['Tasks.run (billing)', 1, 'failed'],
      ['Tasks.run (cleanup)', 20, undefined],
    ]);
  });
});

describe('A warning', () => {
  it('names both time zones of instances that start together', async () => {
    const { timeZone } = Intl.DateTimeFormat().resolvedOptions();
    onTestFinished(() => (process.env.TZ = timeZone));
    for (const zone of ['Europe/Berlin', 'UTC']) {
      process.env.TZ = zone;
      await start(job('Billing.bill', Cron(MONTHLY), WithLock('billing')));
      await pass(500);
    }
    await pass(1000);
    expect(linesWith('time zone')).toEqual([
      expect.stringMatching(/zone UTC, and another process has done so in Europe\/Berlin.*timeZone/),
      expect.stringMatching(/zone Europe\/Berlin, and another process has done so in UTC.*timeZone/),
    ]);
  });
});

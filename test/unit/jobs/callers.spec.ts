import { beforeEach, describe, expect, it } from '@jest/globals';
import { Cron, Interval, Timeout } from '@nestjs/schedule';
import { LockBusyError, LockManager, LockUnavailableError, WithLock } from 'nestjs-fenced-lock';
import { jobClass, MONTHLY, pass, setUpApplications, sleep, UTC } from '../../support/locks/job-application.js';

const world = setUpApplications();
let runs: number;

beforeEach(() => void (runs = 0));

const job = (schedule: unknown, options = {}) =>
  jobClass('Sync.run', [schedule, WithLock('sync', options)], () => sleep(1000).then(() => void runs++));

describe.each([
  ['@Cron', () => Cron(MONTHLY, UTC)],
  ['@Interval', () => Interval(60_000)],
  ['@Timeout', () => Timeout(60_000)],
])('A call of a %s method by the application', (_, schedule) => {
  it('gets the error of a busy key and of an outage', async () => {
    const Sync = job(schedule());
    const { app, store } = await world.start(Sync);
    await world.operator.acquire('sync');
    await expect(app.get(Sync).run()).rejects.toThrow(LockBusyError);
    store.fail('acquire', 'reject');
    await expect(app.get(Sync).run()).rejects.toThrow(LockUnavailableError);
  });

  it("is skipped with `onBusy: 'skip'`", async () => {
    const Sync = job(schedule(), { onBusy: 'skip' });
    const { app } = await world.start(Sync);
    await world.operator.acquire('sync');
    await expect(app.get(Sync).run()).resolves.toBeUndefined();
  });

  it.each(['onModuleInit', 'onApplicationBootstrap'])('is skipped in %s', async (hook) => {
    const Sync = job(schedule());
    Sync.prototype[hook] = Sync.prototype.run;
    await world.operator.acquire('sync');
    await world.start(Sync);
    expect([runs, world.lines]).toEqual([0, []]);
  });
});

it('A scheduled method gives its error to another job that calls it', async () => {
  const Sync = job(Cron('0 0 1 6 *', UTC));
  const Other = jobClass('Other.run', [Timeout(1000)], (): unknown => app.get(Sync).run());
  const { app } = await world.start([Sync, Other]);
  await world.operator.acquire('sync');
  await pass(2000);
  expect(world.lines).toEqual([expect.stringContaining('LockBusyError')]);
});

describe('The `wait` of the module', () => {
  it.each([
    [{}, 1],
    [{ wait: 5 }, 2],
  ])('does not apply to a @Timeout method with %j', async (options, expected) => {
    for (const _ of [1, 2]) await world.start(job(Timeout(1000), options), { defaults: { wait: 5 } });
    await pass(8000);
    expect([runs, world.lines]).toEqual([expected, []]);
  });

  it('does not apply to `tryAcquire`, unlike its own', async () => {
    const locks = new LockManager(world.memory, { defaults: { wait: 5 } });
    void world.operator.withLock('sync', () => sleep(1000));
    await pass(0);
    const calls = [undefined, { ttl: 5 }, { wait: 5 }].map((options) => locks.tryAcquire('sync', options));
    await pass(2000);
    expect((await Promise.all(calls)).map((lock) => lock !== null)).toEqual([false, false, true]);
  });
});

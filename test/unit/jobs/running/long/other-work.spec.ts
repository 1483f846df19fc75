import { beforeEach, describe, expect, it } from '@jest/globals';
import { Cron, Interval } from '@nestjs/schedule';
import { LockBusyError, LockManager, WithLock, type WithLockDecoratorOptions } from 'nestjs-fenced-lock';
import {
  DUE,
  jobClass,
  MONTHLY,
  pass,
  passUntil,
  setUpApplications,
  sleep,
  UTC,
} from '../../../../support/locks/job-application.js';
import { withMethods } from '../../../../support/locks/manual-locks.js';

const world = setUpApplications();
const [MINUTE_MS, HOUR_MS] = [60_000, 3_600_000];
const ONCE = { once: 'january', rememberFor: '1d' };
/** The seconds after `DUE` at which the runs have started. */
let starts: number[];

beforeEach(() => void (starts = []));

function job(options: WithLockDecoratorOptions = {}, schedule = Cron(MONTHLY, UTC), work = (): unknown => sleep(1000)) {
  return jobClass('Stock.count', [schedule, WithLock('stock', options)], () => {
    starts.push(Math.floor((Date.now() - Number(DUE)) / 1000));
    return work();
  });
}

const startTwo = (...args: Parameters<typeof job>) => Promise.all([1, 2].map(() => world.start(job(...args))));
const holdKey = (ms: number) => void world.operator.withLock('stock', () => sleep(ms));
const incomplete = async () => (await world.operator.jobs())[0]!.incomplete;
const failOnce = () => starts.length === 1 && Promise.reject(new RangeError());

describe('A cron run whose key has other work', () => {
  it.each([{}, ONCE, { oncePerTick: false }])('waits, and runs once without a report: %j', async (options) => {
    await startTwo(options);
    holdKey(310_000);
    await pass(200_000);
    expect(await incomplete()).toMatchObject({ retry: 'delayed', cause: 'busy' });
    await pass(200_000);
    expect([starts, await incomplete(), world.lines]).toEqual([[300], undefined, []]);
  });

  it('waits for longer than the `wait` of the module, and behind readers', async () => {
    await world.start(job(), { defaults: { wait: 2 }, store: world.memory });
    void new LockManager(world.memory).withLock('stock', { mode: 'shared' }, () => sleep(40_000));
    await pass(MINUTE_MS);
    expect(starts).toEqual([30]);
  });

  it('waits behind the `minHold` of that work', async () => {
    await startTwo();
    await world.operator.withLock('stock', { minHold: 40 }, () => undefined);
    await pass(MINUTE_MS);
    expect(starts).toEqual([30]);
  });

  it.each([false, true])(
    'leaves the work to the next run when that is due (waitForCompletion: %s)',
    async (waitForCompletion) => {
      await world.start(job({}, Cron('* * * * *', { ...UTC, waitForCompletion })));
      holdKey(100_000);
      await pass(140_000);
      expect(starts).toEqual([90, 120]);
    },
  );

  it('waits behind the `minHold` of that work although it has its own', async () => {
    await world.start(job({ minHold: 5 }));
    await world.operator.withLock('stock', { minHold: 40 }, () => undefined);
    await pass(MINUTE_MS);
    expect(starts).toEqual([30]);
  });

  it('is reported after 12 hours, and still runs', async () => {
    await world.start(job());
    await world.operator.acquire('stock', { ttl: '13h', autoRenew: false });
    await pass(12.5 * HOUR_MS);
    expect(world.linesWith('its key was taken')).toHaveLength(1);
    await pass(HOUR_MS);
    expect([starts.length, await incomplete()]).toEqual([1, undefined]);
  });

  it.each<WithLockDecoratorOptions>([{ wait: 0 }, { wait: 2 }, { onBusy: 'skip' }, { onBusy: 'throw' }])(
    'does what its options say: %j',
    async (options) => {
      await startTwo(options);
      holdKey(15_000);
      await pass(MINUTE_MS);
      expect([starts, (await incomplete())?.result]).toEqual([[], 'missed']);
    },
  );

  it('is named in a warning if the next run has ended its wait', async () => {
    await world.start(job({}, Cron('* * * * *', UTC)));
    holdKey(100_000);
    await pass(5 * MINUTE_MS);
    expect(world.lines).toEqual([expect.stringContaining('03:00:00')]);
  });

  it('is reported if its instance stops during the wait', async () => {
    const { stop } = await world.start(job());
    holdKey(30_000);
    await pass(15_000);
    await stop();
    await pass(MINUTE_MS);
    expect([starts, await incomplete()]).toEqual([[], expect.not.objectContaining({ retry: 'delayed' })]);
    expect((await incomplete())!.result).toBe('missed');
  });

  it('is not repeated by an instance that has waited too, after a crash', async () => {
    const instances: { crash(): void }[] = await Promise.all(
      [0, 1].map((index) => world.start(job({}, undefined, () => (instances[index]!.crash(), sleep(MINUTE_MS))))),
    );
    holdKey(15_000);
    await pass(2 * MINUTE_MS);
    expect(starts).toEqual([5]);
  });
});

describe('A `oncePerTick` call', () => {
  async function startLoop(options: WithLockDecoratorOptions = {}, workMs = 0) {
    const billed: string[] = [];
    const Invoices = jobClass('Invoices.bill', [WithLock('{0}', { oncePerTick: true, ...options })], (tenant) => {
      billed.push(tenant);
      return sleep(workMs);
    });
    const Tasks = jobClass('Tasks.tick', [Cron(MONTHLY, UTC)], async () => {
      for (const tenant of ['stock', 'south']) await app.get(Invoices).bill(tenant);
    });
    const { app } = await world.start([Invoices, Tasks]);
    return billed;
  }

  it.each([
    [60_000, ['stock', 'south']],
    [80_000, ['south']],
  ])('waits for at most a minute behind other work of %i ms', async (ms, expected) => {
    const billed = await startLoop();
    holdKey(ms);
    await pass(71_000);
    expect(billed).toEqual(expected);
  });

  it.each([{}, { catchUp: '1d' }, ONCE])('does not wait for the same call on another instance: %j', async (options) => {
    const billed = [await startLoop(options, 20_000), await startLoop(options, 20_000)];
    await pass(12_000);
    expect(billed).toEqual([['stock'], ['south']]);
  });
});

describe('A cron job with its own `once`', () => {
  it.each([
    ['succeeds', () => undefined, undefined],
    ['fails', failOnce, 'failed'],
  ])('keeps trying in an outage, and runs once if it %s', async (_, work, result) => {
    const instances = await startTwo(ONCE, undefined, work);
    await pass(9000);
    for (const { store } of instances) store.fail('acquire', 'reject');
    await pass(5000);
    for (const { store } of instances) store.heal();
    await pass(MINUTE_MS);
    expect([starts.length, (await incomplete())?.result]).toEqual([1, result]);
  });
});

describe('The `minHold` of a job', () => {
  const CATCH_UP = { within: '12h', retryErrors: true };

  it('lets `catchUp` pass, and still keeps other work out', async () => {
    await startTwo({ minHold: '23h', catchUp: CATCH_UP }, undefined, failOnce);
    await pass(MINUTE_MS);
    expect([starts.length, await incomplete()]).toEqual([2, undefined]);
    await expect(world.operator.acquire('stock')).rejects.toThrow(LockBusyError);
  });

  it('lets a retry pass, whose own `minHold` does not cost the next run', async () => {
    await startTwo({ minHold: '9m' }, Cron('*/10 * * * *', UTC), failOnce);
    await passUntil(DUE, 5 * MINUTE_MS);
    await world.operator.retryJob('Stock.count', { at: DUE, ifIncomplete: true });
    await passUntil(DUE, 11 * MINUTE_MS);
    expect(starts).toEqual([0, expect.any(Number), 600]);
  });

  it('lets the repetition of a `oncePerTick` call pass', async () => {
    const decorator = WithLock(['a', 'b'], { oncePerTick: true, minHold: '23h', catchUp: CATCH_UP });
    const Invoices = jobClass('Invoices.bill', [decorator], () => starts.push(0) && failOnce());
    const Tasks = jobClass('Tasks.tick', [Cron(MONTHLY, UTC)], (): unknown => app.get(Invoices).bill());
    const { app } = await world.start([Invoices, Tasks]);
    await pass(MINUTE_MS);
    expect(starts).toHaveLength(2);
  });

  it('skips the regular runs that it is meant to cover', async () => {
    await startTwo({ minHold: 150 }, Cron('* * * * *', UTC));
    await passUntil(DUE, 200_000);
    expect(starts).toEqual([0, 180]);
  });

  it.each([
    ['holds', () => world.operator.withLock('b', () => sleep(40_000))],
    ['keeps for its `minHold`', () => world.operator.withLock('b', { minHold: 40 }, () => undefined)],
  ])('ends without freeing a further key that other work %s', async (_, takeKey) => {
    const decorators = [Cron(MONTHLY, UTC), WithLock(['a', 'b'], { minHold: '23h', catchUp: CATCH_UP })];
    await world.start(jobClass('Stock.count', decorators, () => starts.push(0) && failOnce()));
    await passUntil(DUE, 1000);
    await world.operator.forceRelease('b');
    void takeKey();
    await pass(39_000);
    expect(starts).toHaveLength(1);
    await pass(MINUTE_MS);
    expect(starts).toHaveLength(2);
  });

  it('is the only one that a repetition passes', async () => {
    await startTwo({ catchUp: CATCH_UP }, undefined, failOnce);
    await passUntil(DUE, 1000);
    await world.operator.withLock('stock', { minHold: 100 }, () => undefined);
    await pass(2 * MINUTE_MS);
    expect(starts[1]).toBeGreaterThan(100);
  });
});

describe('An `@Interval` job', () => {
  it.each([
    ['succeeds', () => sleep(100)],
    ['fails', () => Promise.reject(new RangeError())],
  ])('runs once in each interval if it %s, and its key is free in between', async (_, work) => {
    for (const _ of [1, 2, 3]) {
      await world.start(job({}, Interval(MINUTE_MS), work), { defaults: { wait: '5m' } });
      await pass(15_000);
    }
    for (let order = 0; order < 43; order++) {
      await world.operator.withLock('stock', () => undefined);
      await pass(7000);
    }
    expect(starts).toEqual([50, 110, 170, 230, 290]);
  });

  it('runs once in each interval, although each instance adds its own random part to it', async () => {
    for (const randomMs of [0, 300, 700]) {
      await world.start(job({}, Interval(MINUTE_MS + randomMs)));
      await pass(15_000);
    }
    await pass(4.5 * MINUTE_MS);
    expect(starts).toEqual([50, 110, 170, 230, 290]);
  });

  it('runs in each interval, although another job with its key is due at the same moments', async () => {
    let sorts = 0;
    const Sorter = jobClass('Stock.sort', [Interval(MINUTE_MS), WithLock('stock')], () => (sorts++, sleep(1000)));
    await world.start([Sorter, job({}, Interval(MINUTE_MS))]);
    await pass(3.5 * MINUTE_MS);
    expect([sorts, starts.length, world.lines]).toEqual([3, 3, []]);
  });

  it.each<[WithLockDecoratorOptions, number[]]>([
    [{}, [70]],
    [{ onBusy: 'skip' }, []],
    [{ wait: 0 }, []],
  ])('waits behind other work on two instances, and runs once, unless it opts out: %j', async (options, expected) => {
    await startTwo(options, Interval(MINUTE_MS));
    holdKey(80_000);
    await pass(100_000);
    expect(starts).toEqual(expected);
  });

  it.each([
    [10_000, 5000],
    [500, 0],
  ])('counts its %i ms from the start of a run that takes %i ms', async (intervalMs, workMs) => {
    await world.start(job({}, Interval(intervalMs), () => sleep(workMs)));
    await pass(3.9 * intervalMs);
    expect(starts).toHaveLength(3);
  });

  it('is skipped behind its own run', async () => {
    await startTwo({}, Interval(MINUTE_MS), () => sleep(80_000));
    await pass(190_000);
    expect(starts).toEqual([50, 170]);
  });

  it('keeps its key with its own `minHold`', async () => {
    await world.start(job({ minHold: 30 }, Interval(MINUTE_MS)));
    await pass(80_000);
    expect(await world.operator.isLocked('stock')).toBe(true);
  });

  it.each([1000, 10_000])('loses no run of %i ms on a store whose marks last too long', async (intervalMs) => {
    const store = withMethods(world.memory, {
      markRoundingMs: 2000,
      markDone: (key, owner, work, ms) => world.memory.markDone(key, owner, work, ms + 2000),
    });
    const Job = job({}, Interval(intervalMs), () => undefined);
    await world.start(Job, { store });
    await pass(5.5 * intervalMs);
    expect(starts).toHaveLength(5);
  });
});

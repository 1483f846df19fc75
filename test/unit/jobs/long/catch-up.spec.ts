import { beforeEach, describe, expect, it } from '@jest/globals';
import { Cron, Interval, SchedulerRegistry } from '@nestjs/schedule';
import {
  LockManager,
  LockSignal,
  MemoryStore,
  ScheduledTime,
  WithLock,
  type WithLockDecoratorOptions,
} from 'nestjs-fenced-lock';
import { withMethods } from '../../../support/locks/manual-locks.js';
import { PHRASES } from '../../../support/phrases.js';
import { DUE, jobClass, MONTHLY, pass, setUpApplications, sleep, UTC } from '../../../support/locks/job-application.js';

const world = setUpApplications();
const { start, linesWith } = world;
const CATCH_UP = { catchUp: '3d' };
const NAME = 'Billing.bill';
let starts: Date[];
let ends: number;
let error: Error | undefined;

beforeEach(() => void ([starts, ends, error] = [[], 0, undefined]));

/** A job of 10 s. */
function billing(options: WithLockDecoratorOptions = CATCH_UP, schedule = MONTHLY, ...others: unknown[]) {
  const bill = async (time: Date, signal: AbortSignal) => {
    starts.push(time);
    for (let step = 0; step < 100; step++) {
      await sleep(100);
      signal.throwIfAborted();
      if (error) throw error;
    }
    ends++;
  };
  return jobClass(
    NAME,
    [Cron(schedule, { name: 'billing', ...UTC }), ...others, WithLock('job:billing', options)],
    bill,
    [ScheduledTime(), LockSignal()],
  );
}

const incomplete = async () => (await world.operator.jobs())[0]!.incomplete;

/** Stops the only instance before the scheduled time, and waits until `lateMs` after it. */
async function miss(job = billing(), lateMs = 60_000) {
  const instance = await start(job);
  await pass(2000);
  await instance.stop();
  await pass(5000 + lateMs);
}

describe('Without `catchUp`', () => {
  it('another instance reports a crashed run once, seconds after its key is free', async () => {
    const [holder, other] = [await start(billing({})), await start(billing({}))];
    await pass(11_000);
    holder.crash();
    await pass(8000);
    expect(await other.health()).toMatchObject({ status: 'degraded', incompleteJobs: [NAME] });
    await pass(120_000);
    expect(linesWith(PHRASES.incompleteRun)).toEqual([
      expect.stringMatching(new RegExp(`03:00:00 UTC: it ${PHRASES.interrupted}.*--retry`)),
    ]);
    expect(starts).toEqual([DUE]);
  });

  it('the next instance reports that the first run was missed', async () => {
    await miss(billing({}), 500);
    await start(billing({}));
    await pass(3000);
    expect([starts, linesWith(PHRASES.missed).length]).toEqual([[], 1]);
  });

  it('a run whose key stays taken by other work is reported within seconds with `wait: 0`', async () => {
    await start(billing({ wait: 0 }));
    void world.operator.withLock('job:billing', {}, () => sleep(100_000));
    await pass(15_000);
    expect(linesWith(PHRASES.missed)).toHaveLength(1);
    expect(await world.operator.jobs()).toMatchObject([{ missed: [{ result: 'missed', scheduledAt: DUE }] }]);
  });

  it.each([
    ['* * * * *', 60_000],
    ['*/20 * * * * *', 20_000],
  ])(
    'a job with %s whose ticks stop reaching it is reported seconds after its next time',
    async (schedule, periodMs) => {
      let isBlocked = false;
      const Blocks = (_: object, __: string, descriptor: PropertyDescriptor) => {
        descriptor.value = new Proxy(descriptor.value, { apply: (...call) => isBlocked || Reflect.apply(...call) });
      };
      await start(billing({}, schedule, Blocks));
      await pass(25_000);
      isBlocked = true;
      await pass(periodMs - 10_000);
      expect(linesWith('have missed scheduled times')).toHaveLength(1);
    },
  );

  it('an instance without the job follows each minute with one read', async () => {
    const worker = await start(jobClass(NAME, [Cron('* * * * *'), WithLock('a')], () => 0));
    await pass(30_000);
    const { store } = await start([]);
    await pass(60_000);
    store.calls.readLogs = 0;
    await pass(600_000);
    expect(store.calls.readLogs).toBe(10);
    worker.crash();
    await pass(225_000);
    expect(linesWith(PHRASES.overdue)).toHaveLength(1);
  });

  it('the command in the warning has the namespace', async () => {
    await miss(billing({}));
    await start(billing({}), { namespace: 'shop' });
    await pass(3000);
    expect(linesWith('jobs "Billing.bill" --namespace shop --retry')).toHaveLength(1);
  });

  it('a frequent job that keeps failing is reported once', async () => {
    error = new RangeError();
    await start(billing({}, '*/5 * * * * *'));
    await pass(300_000);
    expect(linesWith(PHRASES.incompleteRun)).toHaveLength(1);
  });

  it('a run that throws during a shutdown is lost, and a waiting instance repeats it', async () => {
    const holder = await start(billing({ onBusy: 'rerun' }));
    await start(billing({ onBusy: 'rerun' }));
    await pass(11_050);
    error = new Error('The pool is closed.');
    setTimeout(() => (error = undefined), 100);
    await holder.stop();
    await pass(15_000);
    expect((await world.operator.jobs())[0]!.runs.map(({ result }) => result)).toEqual(['done', 'lost']);
  });
});

describe('`catchUp`', () => {
  it.each([
    ['crash', 5000],
    ['stop', 0],
  ] as const)('completes a run within 5 s after a %s has freed the key', async (end, untilFreeMs) => {
    const holder = await start(billing());
    await pass(10_500);
    const [other] = [await start(billing()), await start(billing())];
    await pass(500);
    await holder[end]();
    await pass(untilFreeMs + 2500);
    expect(starts).toEqual([DUE, DUE]);
    await pass(120_000);
    expect([starts.length, ends, (await other.health()).status]).toEqual([2, 1, 'up']);
    expect(linesWith(PHRASES.completedLater)).toHaveLength(Number(end === 'crash'));
    expect(linesWith(PHRASES.handover)).toHaveLength(Number(end === 'stop'));
  });

  it('starts only the latest of the missed runs, through the other decorators', async () => {
    let wrapped = 0;
    const Counted = (_: object, __: string, descriptor: PropertyDescriptor) => {
      descriptor.value = new Proxy(descriptor.value, { apply: (...call) => ++wrapped && Reflect.apply(...call) });
    };
    await miss(billing(CATCH_UP, '0 * * * *'), 2.5 * 3_600_000);
    await start(billing(CATCH_UP, '0 * * * *', Counted));
    await pass(60_000);
    expect([starts, wrapped]).toEqual([[new Date('2030-01-01T05:00Z')], 1]);
  });

  it.each([
    ['a new job', () => pass(70_000), 0],
    ['a changed schedule', () => miss(billing(CATCH_UP, '0 3 2 * *')), 0],
    ['a new `catchUp`', () => miss(billing({})), 1],
    ['a longer `catchUp`', () => miss(billing({ catchUp: '30s' })), 1],
    ['a window that is over', () => miss(billing(), 4 * 86_400_000), 1],
    ['a store that has lost its data', () => miss().then(() => (world.memory = new MemoryStore())), 0],
    ['a resolved run', () => miss().then(() => world.operator.resolveJob(NAME)), 0],
  ])('starts nothing for %s', async (_, before, warnings) => {
    await before();
    await start(billing());
    await pass(130_000);
    expect([starts, linesWith(PHRASES.incompleteRun).length]).toEqual([[], warnings]);
  });

  it('starts nothing if only the mark shows that the run is done', async () => {
    const holder = await start(billing());
    await pass(5000);
    holder.store.fail('appendToLog', 'reject');
    await pass(20_000);
    holder.crash();
    await start(billing());
    await pass(60_000);
    expect([starts, await incomplete()]).toEqual([[DUE], undefined]);
  });

  it('waits for an instance whose job is started', async () => {
    await miss();
    await start(billing(), { cronJobs: false });
    const job = (await start(billing())).app.get(SchedulerRegistry).getCronJob('billing');
    await job.stop();
    await pass(30_000);
    expect(starts).toEqual([]);
    job.start();
    await pass(5000);
    expect(starts).toEqual([DUE]);
  });

  it('stops after three attempts, until an operator asks for another one', async () => {
    await miss();
    for (let count = 0; count < 5; count++) {
      const instance = await start(billing());
      await pass(2000);
      instance.crash();
      await pass(8000);
    }
    expect([starts.length, await incomplete()]).toEqual([3, { scheduledAt: DUE, result: 'lost', attempts: 3 }]);
    expect(linesWith(`${PHRASES.outOfAttempts} 3 attempts`)).not.toEqual([]);
    await world.operator.retryJob(NAME);
    await start(billing());
    await pass(60_000);
    expect([starts.length, ends, await incomplete()]).toEqual([4, 1, undefined]);
  });

  it('is refused at startup where it can’t work', async () => {
    const store = withMethods(new MemoryStore(), { markDone: undefined });
    await expect(start(billing(), { store })).rejects.toThrow(/`catchUp` of "Billing.bill".*does not support `once`/);
    await expect(start(billing({ ...CATCH_UP, once: 'x' }))).rejects.toThrow('`catchUp` needs @Cron');
    await expect(start(jobClass(NAME, [Interval(5), WithLock('a', CATCH_UP)], () => 0))).rejects.toThrow(
      '`catchUp` needs @Cron',
    );
    await expect(start(billing({ onBusy: 'rerun' }), { store })).rejects.toThrow(/'rerun'` of "Billing.bill"/);
    await expect(start(billing({ retryFor: '1h' }), { store })).rejects.toThrow(/`retryFor` of "Billing.bill"/);
  });

  it('costs an idle instance one request a minute', async () => {
    const { store } = await start(billing());
    await pass(100_000);
    const requests = () => Object.values(store.calls).reduce((sum, count) => sum + count);
    const before = requests();
    await pass(600_000);
    expect(requests() - before).toBe(10);
  });
});

describe('A run that has failed', () => {
  it.each([{}, CATCH_UP])('is final, and runs once for each request of an operator: %j', async (options) => {
    error = new RangeError();
    for (let count = 0; count < 3; count++) await start(billing(options));
    await pass(100_000);
    expect([starts.length, await incomplete()]).toEqual([1, { scheduledAt: DUE, result: 'failed', attempts: 1 }]);
    expect(await world.operator.retryJob(NAME, new Date(5))).toBe(false);
    for (const attempts of [2, 3]) {
      await Promise.all([world.operator.retryJob(NAME), world.operator.retryJob(NAME, DUE)]);
      await pass(30_000);
      expect(starts).toHaveLength(attempts);
      error = undefined;
    }
    expect([ends, await world.operator.retryJob(NAME)]).toEqual([1, false]);
  });
});

describe('A retry', () => {
  /** Lets the run fail, and returns the instance on which the retry has begun. */
  async function beginRetry(options: WithLockDecoratorOptions) {
    error = new RangeError();
    const instance = await start(billing(options));
    await pass(15_000);
    error = undefined;
    await world.operator.retryJob(NAME);
    await pass(5000);
    return instance;
  }

  it.each(['crash', 'stop'] as const)('is continued by `catchUp` after a %s', async (end) => {
    await (await beginRetry(CATCH_UP))[end]();
    await start(billing());
    await pass(30_000);
    expect([starts, ends, await incomplete()]).toEqual([[DUE, DUE, DUE], 1, undefined]);
  });

  it('ends with the error of the attempt that continues it', async () => {
    const options = { catchUp: { within: '3d', attempts: 9 } } as const;
    (await beginRetry(options)).crash();
    await pass(10_000);
    error = new RangeError();
    await start(billing(options));
    await pass(30_000);
    expect(await incomplete()).toEqual({ scheduledAt: DUE, result: 'failed', attempts: 3 });
    expect(linesWith(PHRASES.outOfAttempts)).toEqual([]);
  });

  it.each([
    [{}, 0],
    [{ catchUp: { within: '3d', attempts: 2 } }, 1],
  ] as const)('is only reported after a crash, if no attempt is left: %j', async (options, mentions) => {
    (await beginRetry(options)).crash();
    await start(billing(options));
    await pass(30_000);
    expect(await incomplete()).toEqual({ scheduledAt: DUE, result: 'lost', attempts: 2 });
    expect(linesWith(`${PHRASES.outOfAttempts} 2 attempts`)).toHaveLength(mentions);
  });

  it.each([
    [30_000, 0],
    [69_990, 1],
  ])('causes a warning only if the next scheduled time comes first (%i ms)', async (atMs, warnings) => {
    error = new RangeError();
    await start(billing({}, '* * * * *'));
    await pass(atMs);
    error = undefined;
    expect(await world.operator.retryJob(NAME)).toBe(true);
    await pass(120_000);
    expect(linesWith('03:00:00 UTC was dropped')).toHaveLength(warnings);
  });

  it.each([
    ['soon after that', 20_000],
    ['shortly before the next scheduled time', 3_550_000],
  ])('of a resolved run starts within 5 s, %s', async (_, laterMs) => {
    error = new RangeError();
    await start(billing({}, '0 * * * *'));
    await pass(30_000);
    await world.operator.resolveJob(NAME);
    await pass(laterMs);
    expect(await world.operator.retryJob(NAME)).toBe(true);
    await pass(5000);
    expect(starts).toEqual([DUE, DUE]);
  });

  it('is not awaited for long after a run is resolved', async () => {
    error = new RangeError();
    const { store } = await start(billing());
    await pass(30_000);
    await world.operator.resolveJob(NAME);
    await pass(1_000_000);
    const before = store.calls.readLogs;
    await pass(600_000);
    expect(store.calls.readLogs - before).toBe(10);
  });
});

describe('The history', () => {
  it('is restored after the store has lost it', async () => {
    await start(billing());
    await pass(30_000);
    world.memory = new MemoryStore();
    await pass(130_000);
    expect([starts.length, await world.operator.jobs()]).toMatchObject([1, [{ runs: [{ result: 'done' }] }]]);
  });

  it('skips entries that it can’t read', async () => {
    for (const entry of ['text', 'null', '{}', '{"at":1,"schedule":"","run":5}'])
      await world.memory.appendToLog(`${NAME} done`, entry, 1e9);
    await start(billing());
    await pass(30_000);
    expect(await world.operator.jobs()).toMatchObject([{ runs: [{ result: 'done' }] }]);
  });

  it('shows a transferred run as done, and no instance repeats it', async () => {
    const transfer = () => LockManager.current()!.transfer({ within: 1 });
    for (const _ of [1, 2])
      await start(jobClass(NAME, [Cron(MONTHLY, UTC), WithLock('a', { ...CATCH_UP, wait: 9 })], transfer));
    await pass(100_000);
    expect(await world.operator.jobs()).toMatchObject([{ runs: [{ result: 'done', transferred: true }] }]);
  });
});

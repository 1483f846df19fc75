import { afterEach, beforeEach, describe, expect, it, jest } from '@jest/globals';
import { Injectable, Logger, type INestApplicationContext, type Type } from '@nestjs/common';
import { Cron, Interval, ScheduleModule, SchedulerRegistry, Timeout } from '@nestjs/schedule';
import { Test } from '@nestjs/testing';
import { CronJob, CronTime } from 'cron';
import { DistributedLockModule, LockManager, MemoryStore, WithLock, type LockDefaults } from 'nestjs-fenced-lock';
import { tickAt } from '../../../../../lib/nest/schedule/internals/cron-job.js';
import { withMethods } from '../../../../support/locks/manual-locks.js';
import { cacheCronSearches } from '../../../../support/locks/cron-cache.js';

cacheCronSearches();

const START = Date.UTC(2030, 0, 1);

/** Replaces the method, as decorators for transactions and tracing do. */
function Wrapped(_: object, _name: string, descriptor: TypedPropertyDescriptor<() => Promise<void>>): void {
  const original = descriptor.value!;
  descriptor.value = function (this: unknown) {
    return original.call(this);
  };
}

@Injectable()
class Jobs {
  @Cron('*/10 * * * * *')
  @WithLock('every-10-s')
  async every10s(): Promise<void> {}

  @Cron('0 * * * *', { name: 'hourly' })
  @WithLock('hourly')
  async hourly(): Promise<void> {}

  @Cron('0 30 5 * * *', { timeZone: 'Asia/Kolkata' })
  @WithLock('midnight-utc')
  async daily(): Promise<void> {}

  @Cron(new Date(START + 60_000))
  @WithLock('date')
  async date(): Promise<void> {}

  @WithLock('above')
  @Cron('*/10 * * * * *')
  async above(): Promise<void> {}

  @Cron('*/10 * * * * *')
  @Wrapped
  @WithLock('wrapped')
  async wrapped(): Promise<void> {}

  @Cron('*/10 * * * * *')
  @WithLock('own', { minHold: '1s' })
  async own(): Promise<void> {}

  @Interval(400)
  @WithLock('interval')
  async interval(): Promise<void> {}

  @Timeout(20_000)
  @WithLock('timeout')
  async timeout(): Promise<void> {}

  @WithLock('plain')
  async plain(): Promise<void> {}
}

describe('The default minHold, with a store that does not remember completed work,', () => {
  let app: INestApplicationContext;
  let grants: Map<string, number>;

  async function start(
    defaults: LockDefaults = {},
    others: Type[] = [],
    store = withMethods(new MemoryStore(), { markDone: undefined }),
  ): Promise<void> {
    const imports = [ScheduleModule.forRoot(), DistributedLockModule.forRoot({ store, defaults })];
    app = await Test.createTestingModule({ imports, providers: [Jobs, ...others] }).compile();
    await app.init();
    grants = new Map();
    app.get(LockManager).on('granted', ({ key }) => {
      if (!grants.has(key)) grants.set(key, Date.now());
    });
  }

  /** For how many seconds the key stays taken after its first grant. */
  async function heldFor(key: string): Promise<number> {
    while (!grants.has(key)) await jest.advanceTimersByTimeAsync(1000);
    while (await app.get(LockManager).isLocked(key)) await jest.advanceTimersByTimeAsync(500);
    return (Date.now() - grants.get(key)!) / 1000;
  }

  beforeEach(() => {
    jest.useFakeTimers({
      now: START - 5_000,
      doNotFake: ['nextTick', 'queueMicrotask', 'setImmediate', 'clearImmediate'],
    });
  });

  afterEach(async () => {
    const closed = app.close();
    if ('clock' in setTimeout) await jest.advanceTimersByTimeAsync(10_000);
    await closed;
    jest.useRealTimers();
  });

  it.each([
    ['half of the time until the next run', 'every-10-s', 5],
    ['the same when @WithLock is above @Cron', 'above', 5],
    ['the same when a decorator between them replaces the method', 'wrapped', 5],
    ['at most a minute', 'hourly', 60],
    ['at most a minute for a schedule in another time zone', 'midnight-utc', 60],
    ['a minute for a single date', 'date', 60],
    ['0 for @Timeout', 'timeout', 0],
    ['the minHold of the method, if it has one', 'own', 1],
  ])('is %s', async (_, key, seconds) => {
    await start();
    await expect(heldFor(key)).resolves.toBe(seconds);
  });

  it('is not used when the module has a default', async () => {
    await start({ minHold: '2s' });
    await expect(heldFor('every-10-s')).resolves.toBe(2);
  });

  it('is almost the whole interval for @Interval, and 0 for other calls of the method', async () => {
    // Node has no id for a fake timer, so the interval is real, while the clocks stand still.
    jest.useFakeTimers({ doNotFake: ['nextTick', 'queueMicrotask', 'setImmediate', 'setInterval', 'clearInterval'] });
    await start();
    const locks = app.get(LockManager);
    await app.get(Jobs).interval();
    await expect(locks.isLocked('interval')).resolves.toBe(false);
    await new Promise((resolve) => locks.on('released', ({ key }) => key === 'interval' && resolve(undefined)));
    // 400 ms less 5 % less 50 ms.
    const { released, remainingMs } = await locks.inspect('interval');
    expect(released).toBe(true);
    expect(remainingMs).toBe(330);
  });

  it('is a minute for a job that was moved to a date', async () => {
    await start();
    const job = app.get(SchedulerRegistry).getCronJob('hourly');
    job.setTime(new CronTime(new Date(START + 60_000)) as never);
    await expect(heldFor('hourly')).resolves.toBe(60);
  });

  it('ignores a provider that only resembles the scheduler', async () => {
    class Admin {
      getCronJobs(): string[] {
        return ['job'];
      }
    }
    await start({}, [Admin]);
    await expect(heldFor('every-10-s')).resolves.toBe(5);
  });

  it('is also used if the version of cron is not supported, which is logged once', async () => {
    const warn = jest.spyOn(Logger.prototype, 'warn').mockImplementation(() => undefined);
    const { prototype } = CronJob;
    const lastDate = Object.getOwnPropertyDescriptor(prototype, 'lastDate')!;
    Reflect.deleteProperty(prototype, 'lastDate');
    try {
      await start({}, [], new MemoryStore());
    } finally {
      Object.defineProperty(prototype, 'lastDate', lastDate);
    }
    await expect(heldFor('every-10-s')).resolves.toBe(5);
    expect(warn.mock.calls).toEqual([[expect.stringContaining('this version of `cron` is not supported')]]);
    warn.mockRestore();
  });

  it('does not apply to calls that the scheduler did not make', async () => {
    await start();
    const jobs = app.get(Jobs);
    await jobs.hourly();
    await jobs.plain();
    const locks = app.get(LockManager);
    await expect(Promise.all([locks.isLocked('hourly'), locks.isLocked('plain')])).resolves.toEqual([false, false]);
  });
});

describe('The time of a tick', () => {
  afterEach(() => void jest.useRealTimers());

  it.each([
    ['with seconds', '*/10 * * * * *', 'UTC', '2030-01-01T00:00:01Z', ['01-01T00:00:10', '01-01T00:00:20']],
    ['in a time zone', '30 5 * * *', 'Asia/Kolkata', '2030-01-01T00:00:01Z', ['01-02T00:00:00', '01-03T00:00:00']],
    ['with an offset', '30 5 * * *', 330, '2030-01-01T00:00:01Z', ['01-02T00:00:00', '01-03T00:00:00']],
    ['with an offset of 0', '0 0 * * *', 0, '2030-01-01T00:00:01Z', ['01-02T00:00:00', '01-03T00:00:00']],
    [
      'that does not exist when summer time starts',
      '30 2 * * *',
      'Europe/Berlin',
      '2030-03-30T12:00:00Z',
      ['03-31T01:00:00', '04-01T00:30:00'],
    ],
    [
      'that exists twice when summer time ends',
      '30 2 * * *',
      'Europe/Berlin',
      '2030-10-26T12:00:00Z',
      ['10-27T00:30:00', '10-28T01:30:00'],
    ],
    [
      'in each hour when summer time ends',
      '0 * * * *',
      'Europe/Berlin',
      '2030-10-26T23:30:00Z',
      ['10-27T00:00:00', '10-27T01:00:00', '10-27T02:00:00'],
    ],
  ])('is the time for which cron starts a job %s, also if it starts late', (_, expression, zone, start, expected) => {
    const cronTime = typeof zone === 'number' ? new CronTime(expression, null, zone) : new CronTime(expression, zone);
    jest.useFakeTimers({
      now: new Date(start),
      doNotFake: [
        'nextTick',
        'queueMicrotask',
        'setImmediate',
        'clearImmediate',
        'performance',
        'setTimeout',
        'clearTimeout',
        'setInterval',
        'clearInterval',
      ],
    });
    for (const name of expected) {
      const time = cronTime.sendAt().toMillis();
      for (const delayMs of [0, 5, 999, 1500, 9000]) {
        const scheduled = new Date(tickAt(cronTime, time + delayMs).time!);
        expect(scheduled.toISOString()).toBe(`2030-${name}.000Z`);
      }
      jest.setSystemTime(time + 5);
    }
  });

  it('is the date of a job with a date', () => {
    expect(tickAt(new CronTime(new Date(START)), START + 5).time).toBe(START);
  });
});

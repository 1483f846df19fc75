import { beforeEach, describe, expect, it } from '@jest/globals';
import { Cron, SchedulerRegistry, type CronOptions } from '@nestjs/schedule';
import { CronTime } from 'cron';
import { LockOptionsError, ScheduledTime, WithLock, type WithLockDecoratorOptions } from 'nestjs-fenced-lock';
import { formatJobs } from '../../../../../lib/cli/job-commands.js';
import { parseArguments } from '../../../../../lib/cli/usage.js';
import { PHRASES } from '../../../../support/phrases.js';
import {
  DUE,
  jobClass,
  MONTHLY,
  pass,
  setUpApplications,
  sleep,
  UTC,
} from '../../../../support/locks/job-application.js';

const world = setUpApplications();
const { linesWith, start } = world;
const NAME = 'Billing.bill';
const LAST_MONTH = new Date('2029-12-01T03:00Z');
let started: Date[];
let work: () => unknown;

beforeEach(() => {
  started = [];
  work = () => sleep(100);
});

function job(options: WithLockDecoratorOptions = {}, schedule = MONTHLY, cron: object = UTC) {
  const body = (time: Date) => {
    started.push(time);
    return work();
  };
  return jobClass(NAME, [Cron(schedule, cron as CronOptions), WithLock('billing', options)], body, [ScheduledTime()]);
}

const status = async () => (await world.operator.jobs())[0]!;
const hang = () => new Promise(() => undefined);

async function missDueTime(...args: Parameters<typeof job>) {
  const first = await start(job(...args));
  await pass(2000);
  await first.stop();
  await pass(60_000);
}

describe('A time that was missed before a deployment', () => {
  const CATCH_UP = { catchUp: '3d' } as const;
  const ALL_TIMES = { catchUp: { within: '3d', times: 'all' } } as const;

  /** An hourly job misses its times for these hours. Its instance then stops during the first run of the backlog. */
  async function interruptBacklog(hours: number) {
    await missDueTime(ALL_TIMES, '0 * * * *');
    await pass(hours * 3_600_000);
    const instance = await start(job(ALL_TIMES, '0 * * * *'));
    while (started.length === 0) await pass(50);
    await Promise.all([instance.stop(), pass(1000)]);
  }

  it.each([
    ['0 3 1 */1 *', UTC],
    ['0 0 3 1 jan-dec *', UTC],
    [MONTHLY, { timeZone: 'Etc/UTC' }],
    [MONTHLY, { utcOffset: 0 }],
  ])('is caught up by another spelling of its schedule: %s %j', async (schedule, cron) => {
    await missDueTime(CATCH_UP);
    await start(job(CATCH_UP, schedule, cron));
    await pass(10_000);
    expect([started, linesWith('schedule'), (await status()).incomplete]).toEqual([[DUE], [], undefined]);
  });

  it.each([
    ['0 2 1 * *', UTC],
    // The same time in January, but not in summer.
    [MONTHLY, { timeZone: 'Europe/London' }],
  ])('is named once, and not started, by a schedule with other times: %s %j', async (schedule, cron) => {
    await missDueTime(CATCH_UP);
    await start(job(CATCH_UP, schedule, cron));
    await pass(200_000);
    expect([started, world.lines]).toEqual([
      [],
      [expect.stringContaining('2030-01-01 03:00:00 UTC of its previous schedule')],
    ]);
  });

  it('is named although the new schedule runs before its first check', async () => {
    await missDueTime();
    await pass(4500);
    await start(job({}, '*/10 * * * * *'));
    await pass(5000);
    expect([started.length, linesWith('2030-01-01 03:00:00 UTC of its previous schedule').length]).toEqual([1, 1]);
  });

  it.each(['0 2 1 * *', '0 3 1,2 * *', '5,15,25,35,45,55 * * * * *'])(
    'is given up if the schedule %s takes over a second after it',
    async (schedule) => {
      const first = await start(job(ALL_TIMES));
      await pass(2000);
      await first.stop();
      await pass(Number(DUE) + 1000 - Date.now());
      await start(job(ALL_TIMES, schedule));
      await pass(200_000);
      expect((await status()).givenUp).toMatchObject([{ scheduledAt: DUE }]);
    },
  );

  it('is not named if the instance with the previous schedule has run it just before the change', async () => {
    await start(job(CATCH_UP));
    await pass(Number(DUE) + 50 - Date.now());
    await start(job(CATCH_UP, '0 2 1 * *'));
    await pass(200_000);
    expect([started, linesWith('have had no run')]).toEqual([[DUE], []]);
  });

  it('is given up although an operator has resolved the time before it', async () => {
    await missDueTime(ALL_TIMES, '0 * * * *');
    await pass(3_600_000);
    expect(await world.operator.resolveJob(NAME, DUE)).toBe(true);
    await start(job(ALL_TIMES, '0 2 1 * *'));
    await pass(10_000);
    expect((await status()).givenUp).toMatchObject([{ scheduledAt: new Date('2030-01-01T04:00Z') }]);
  });

  it("is named after a resolved one, if the job loses `times: 'all'` and is due before its first check", async () => {
    await missDueTime(ALL_TIMES, '0 * * * *');
    await pass(3 * 3_600_000);
    expect(await world.operator.resolveJob(NAME, DUE)).toBe(true);
    await pass(Number(new Date('2030-01-01T07:00Z')) - 50 - Date.now());
    await start(job({ catchUp: '30m' }, '0 * * * *'));
    await pass(10_000);
    expect(world.lines).toEqual([expect.stringContaining('from 2030-01-01 04:00:00 UTC to 2030-01-01 06:00:00 UTC')]);
  });

  it('is given up, and does not hold up the new schedule, if that is due before its first check', async () => {
    await interruptBacklog(2);
    const first = new Date('2030-01-01T05:30Z');
    await pass(Number(first) - 50 - Date.now());
    await start(job(ALL_TIMES, '30 * * * *'));
    await pass(200_000);
    expect(started).toEqual([DUE, first]);
    expect((await status()).givenUp).toMatchObject([
      { scheduledAt: new Date('2030-01-01T04:00Z'), range: { count: 2 } },
    ]);
  });

  it('is the only one that is given up, if the deployment comes in a pause', async () => {
    const first = await start(job(ALL_TIMES, '* * * * *'));
    await pass(20_000);
    await first.stop();
    await pass(60_000);
    await world.operator.pauseJob(NAME);
    await start(job(ALL_TIMES, '30 * * * * *'));
    // The instance learns of the end of the pause only after a time of the previous schedule.
    await pass(Number(DUE) + 179_000 - Date.now());
    await world.operator.resumeJob(NAME);
    await pass(200_000);
    const { givenUp = [] } = await status();
    expect(givenUp.map(({ scheduledAt, range }) => [scheduledAt, range])).toEqual([
      [new Date('2030-01-01T03:01Z'), undefined],
    ]);
  });

  it('is the first time in the warning, if the deployment interrupts a backlog', async () => {
    await interruptBacklog(4);
    await start(job(ALL_TIMES, '0 2 1 * *'));
    await pass(10_000);
    const advised = world.lines.slice(-1).map((line) => /--at (\S+) --if-incomplete`/.exec(line)?.[1]);
    expect([started, advised]).toEqual([[DUE], ['2030-01-01T04:00:00.000Z']]);
  });
});

it.each(['method', 'loop'])(
  "A %s with `times: 'all'` that falls behind names each time that it gives up",
  async (kind) => {
    const [catchUp, schedule] = [{ within: '16s', times: 'all', retryErrors: true } as const, '*/4 * * * * *'];
    work = () => sleep(9000);
    const bill = (time: Date, tenant: string) =>
      tenant === 'broken' ? Promise.reject(new RangeError()) : started.push(time);
    const Tenants = jobClass(NAME, [WithLock('{1}', { oncePerTick: true, catchUp })], bill, [ScheduledTime()]);
    const Tasks = jobClass('Tasks.tick', [Cron(schedule, UTC)], async () => {
      for (const tenant of ['broken', 'healthy'])
        await app
          .get(Tenants)
          .bill(undefined, tenant)
          .catch(() => undefined);
    });
    const { app } = await start(kind === 'loop' ? [Tenants, Tasks] : job({ catchUp }, schedule));
    await pass(200_000);
    const withoutRun =
      /(\S+ \S+) UTC(?: to (\S+ \S+) UTC)?(?: \w+ the result `(?:missed|skipped)`|\. Check| was not completed\. The reason: it was missed)/g;
    const ranges = [...linesWith(PHRASES.givenUp).join().matchAll(withoutRun)].map(([, first, last = first]) =>
      [first, last].map((time) => Date.parse(`${time}Z`)),
    );
    const owed = Array.from({ length: 30 }, (_, index) => Number(DUE) + index * 4000);
    const unstarted = owed.filter((time) => !started.map(Number).includes(time));
    expect(unstarted.length).toBeGreaterThan(15);
    expect(owed.filter((time) => ranges.some((range) => range[0]! <= time && time <= range.at(-1)!))).toEqual(
      unstarted,
    );
  },
);

describe('A run that waits for the store', () => {
  async function startInOutage(options?: WithLockDecoratorOptions) {
    const instance = await start(job(options));
    await pass(2000);
    instance.store.fail('acquire', 'reject');
    await pass(100_000);
    return instance;
  }

  it('is delayed for all instances, and needs no person', async () => {
    const observer = await start([]);
    const { store, health } = await startInOutage();
    expect((await status()).incomplete).toMatchObject({ cause: 'unavailable', retry: 'delayed' });
    expect(formatJobs([await status()], new Date())).toContain('delayed');
    expect([(await health()).incompleteJobs, (await observer.health()).incompleteJobs]).toEqual([undefined, undefined]);
    store.heal();
    await pass(40_000);
    expect([started, linesWith(PHRASES.incompleteRun), (await status()).incomplete]).toEqual([[DUE], [], undefined]);
  });

  it('starts although its job has been moved to a date', async () => {
    const { app, store } = await start(job({ catchUp: '1h' }));
    await pass(15_000);
    const date = new Date(Number(DUE) + 120_000);
    for (const cronJob of app.get(SchedulerRegistry).getCronJobs().values()) cronJob.setTime(new CronTime(date));
    await pass(114_000);
    store.fail('acquire', 'reject');
    await pass(4000);
    store.heal();
    await pass(20_000);
    expect(started).toEqual([DUE, date]);
  });

  it('is missed when its instance gives up', async () => {
    const { health } = await startInOutage({ retryFor: '80s' });
    expect([(await health()).incompleteJobs, linesWith('--retry').length]).toEqual([[NAME], 1]);
  });

  it('is missed when its instance has crashed', async () => {
    const observer = await start([]);
    (await startInOutage()).crash();
    await pass(130_000);
    expect([(await observer.health()).incompleteJobs, (await status()).incomplete?.retry]).toEqual([[NAME], undefined]);
  });
});

describe('A promised start', () => {
  const HANGING = { catchUp: '3d', maxHold: '3s' } as const;

  it('is withdrawn while the last attempt hangs on the only instance', async () => {
    work = hang;
    const { health } = await start(job(HANGING));
    await pass(40_000);
    expect((await status()).incomplete).toEqual({
      scheduledAt: DUE,
      result: 'lost',
      attempts: 1,
      blockedBy: 'hanging',
    });
    expect((await health()).incompleteJobs).toEqual([NAME]);
  });

  it('comes without an alarm if another instance is free', async () => {
    work = () => (started.length === 1 ? hang() : sleep(100));
    for (const _ of [1, 2]) await start(job(HANGING));
    await pass(60_000);
    expect([started, linesWith(PHRASES.hangingAttempt)]).toEqual([[DUE, DUE], []]);
  });

  it('is not withdrawn while other work has the key', async () => {
    const { health } = await start(job({ catchUp: '3d' }));
    void world.operator.withLock('billing', {}, () => sleep(300_000));
    await pass(290_000);
    expect([(await status()).incomplete?.retry, (await health()).incompleteJobs]).toEqual(['catchUp', undefined]);
    await pass(20_000);
    expect(started).toEqual([DUE]);
  });

  it('that the next scheduled time overtakes is reported', async () => {
    await start(job({ catchUp: '3d' }, '*/20 * * * *'));
    void world.operator.withLock('billing', { ttl: 600 }, () => sleep(1_209_900));
    await pass(1_230_000);
    expect(linesWith('03:00:00 UTC')).toEqual([
      expect.stringContaining(PHRASES.startsWhenFree),
      expect.stringContaining('It does not start again'),
    ]);
  });

  it('comes after a pause that has covered the next scheduled time', async () => {
    const create = () => job({ catchUp: '1h' }, '*/2 * * * *');
    work = () => (started.length === 1 ? hang() : sleep(100));
    const first = await start(create());
    await pass(11_000);
    await world.operator.pauseJob(NAME);
    first.crash();
    await start(create());
    await pass(130_000);
    await world.operator.resumeJob(NAME);
    await pass(70_000);
    expect(started).toEqual([DUE, DUE]);
  });
});

describe('A request for an earlier time', () => {
  const request = (at = LAST_MONTH) => world.operator.retryJob(NAME, { at });

  async function startTwo(...args: Parameters<typeof job>) {
    const instances = [await start(job(...args)), await start(job(...args))] as const;
    await pass(15_000);
    return instances;
  }

  it.each([LAST_MONTH, DUE])('starts one run each time, which `jobs` shows: %j', async (at) => {
    await startTwo();
    for (const count of [1, 2]) {
      expect(await request(at)).toBe(true);
      const { requested, incomplete } = await status();
      expect([requested, incomplete]).toEqual([at, undefined]);
      await pass(130_000);
      expect(started).toEqual([DUE, ...Array<Date>(count).fill(at)]);
    }
    const { runs, incomplete, missed, nextAt } = await status();
    expect([runs[0], incomplete, missed, nextAt]).toMatchObject([
      { scheduledAt: at, result: 'done' },
      undefined,
      [],
      new Date('2030-02-01T03:00Z'),
    ]);
  });

  it('runs a time that a pause has dropped, once the job is resumed', async () => {
    await start(job());
    await pass(2000);
    await world.operator.pauseJob(NAME);
    await pass(20_000);
    await request(DUE);
    await pass(200_000);
    expect(started).toEqual([]);
    await world.operator.resumeJob(NAME);
    await pass(70_000);
    expect([started, (await status()).incomplete]).toEqual([[DUE], undefined]);
  });

  it('is reported if its run fails, and can be retried', async () => {
    const [{ health }] = await startTwo({}, '*/10 * * * *');
    const at = new Date(Number(DUE) - 600_000);
    work = () => Promise.reject(new RangeError());
    await request(at);
    await pass(130_000);
    expect([(await status()).incomplete, (await health()).incompleteJobs]).toEqual([
      { scheduledAt: at, result: 'failed', attempts: 1, requested: true },
      [NAME],
    ]);
    work = () => sleep(100);
    expect(await world.operator.retryJob(NAME)).toBe(true);
    await pass(70_000);
    expect([started, (await status()).incomplete]).toEqual([[DUE, at, at], undefined]);
  });

  it('keeps the result of a failed run until its retry starts', async () => {
    work = () => Promise.reject(new RangeError());
    const instance = await start(job({}, '* * * * *'));
    await pass(15_000);
    work = () => sleep(100);
    await pass(60_000);
    await instance.stop();
    await request(DUE);
    expect((await status()).incomplete).toMatchObject({ scheduledAt: DUE, result: 'failed', retry: 'requested' });
  });

  it('calls a time without any run missed if its retry does not start within a minute', async () => {
    await startTwo();
    await world.operator.pauseJob(NAME);
    await request();
    expect((await status()).incomplete).toBeUndefined();
    await pass(70_000);
    expect((await status()).incomplete).toMatchObject({ scheduledAt: LAST_MONTH, result: 'missed' });
  });

  it('is named once if its run fails while the latest run has failed too', async () => {
    work = () => Promise.reject(new RangeError());
    await start(job());
    await pass(15_000);
    await request();
    await pass(130_000);
    expect(linesWith('completed for 2029-12-01 03:00:00 UTC: it has failed')).toHaveLength(1);
  });

  it('is reported and not repeated if its instance crashes, and can be resolved', async () => {
    const first = await start(job({ catchUp: '3d' }));
    await pass(15_000);
    work = hang;
    await request();
    await pass(65_000);
    await expect(request()).rejects.toThrow('has not ended');
    await start(job({ catchUp: '3d' }));
    await pass(2000);
    first.crash();
    await pass(15_000);
    expect([started, linesWith(`2029-12-01 03:00:00 UTC: it ${PHRASES.interrupted}`).length]).toEqual([
      [DUE, LAST_MONTH],
      1,
    ]);
    expect([await world.operator.resolveJob(NAME), (await status()).incomplete]).toEqual([true, undefined]);
  });

  it('needs `at`, because a plain date only guards against a stale view', async () => {
    await startTwo();
    expect(await world.operator.retryJob(NAME, LAST_MONTH)).toBe(false);
  });

  it('is refused for a bad time or a job without one run for each time, and is false for an unknown job', async () => {
    await startTwo({ once: 'january' });
    for (const at of [new Date(NaN), new Date('2030-02-01T03:00Z'), '2029-12-01' as never])
      await expect(request(at)).rejects.toThrow('give a scheduled time that has passed');
    await expect(request(new Date('2030-02-01T03:00Z'))).rejects.toThrow('retry 2030-02-01T03:00:00.000Z: give');
    await expect(request()).rejects.toThrow(LockOptionsError);
    expect(await world.operator.retryJob('Other.run', { at: LAST_MONTH })).toBe(false);
  });

  it.each(['2029-12-01T03:00Z', '2029-12-01T03:00:00.000Z', '2029-12-01 03:00:00 UTC', '2029-12-01T04:00+01:00'])(
    'is given to the command line as %s',
    (time) => expect(parseArguments(['jobs', NAME, '--retry', '--at', time])!.at).toEqual(LAST_MONTH),
  );

  it.each([
    ['--retry --at 2029-12-01', 'with its zone'],
    ['--retry --at 2029-12-01T03:00', 'with its zone'],
    ['--retry --at 2029-02-30T03:00Z', 'with its zone'],
    ['--pause --at 2029-12-01T03:00Z', 'requires --retry or --resolve'],
    ['--retry --at 2029-12-01T03:00Z/2029-12-02T03:00Z', 'one time'],
    ['--resolve --at 2029-12-02T03:00Z/2029-12-01T03:00Z', '<first>/<last>'],
  ])('is refused by the command line as %s', (flags, message) => {
    expect(() => parseArguments(['jobs', NAME, ...flags.split(' ')])).toThrow(message);
  });
});

import { afterEach, beforeEach, describe, expect, it, jest } from '@jest/globals';
import { Logger, type INestApplicationContext, type Type } from '@nestjs/common';
import { Cron, Interval, ScheduleModule, Timeout } from '@nestjs/schedule';
import { Test } from '@nestjs/testing';
import { DistributedLockModule, LockManager, MemoryStore, WithLock, type JobStatus } from 'nestjs-fenced-lock';
import { FaultyStore } from 'nestjs-fenced-lock/testing';
import { eventually } from '../../../../support/eventually.js';
import { cacheCronSearches } from '../../../../support/locks/cron-cache.js';
import { PHRASES } from '../../../../support/phrases.js';

cacheCronSearches();

const START = Date.UTC(2030, 0, 1);
const MINUTE_MS = 60_000;

const instances: INestApplicationContext[] = [];
let store: FaultyStore;
let warnings: string[];

const pass = (ms: number): Promise<unknown> => jest.advanceTimersByTimeAsync(ms);
const sleep = (ms: number): Promise<void> => new Promise((resolve) => void setTimeout(resolve, ms));

async function start(jobs: Type): Promise<INestApplicationContext> {
  const module = await Test.createTestingModule({
    imports: [ScheduleModule.forRoot(), DistributedLockModule.forRoot({ store, shutdownTimeout: '1s' })],
    providers: [jobs],
  }).compile();
  const instance = await module.init();
  instances.push(instance);
  return instance;
}

async function stop(instance: INestApplicationContext): Promise<void> {
  instances.splice(instances.indexOf(instance), 1);
  const closed = instance.close();
  await pass(2000);
  await closed;
}

async function readJobs(): Promise<Record<string, JobStatus>> {
  await pass(0);
  const jobs = await new LockManager(store).jobs();
  return Object.fromEntries(jobs.map((job) => [job.name, job]));
}

beforeEach(() => {
  jest.useFakeTimers({
    now: START + 1000,
    doNotFake: ['nextTick', 'queueMicrotask', 'setImmediate', 'clearImmediate'],
  });
  store = new FaultyStore(new MemoryStore());
  warnings = [];
  for (const level of ['error', 'debug'] as const) jest.spyOn(Logger.prototype, level).mockReturnValue(undefined);
  jest.spyOn(Logger.prototype, 'warn').mockImplementation((line) => {
    if (String(line).startsWith('The scheduled job ')) warnings.push(String(line));
  });
});

afterEach(async () => {
  for (const instance of [...instances]) await stop(instance);
  jest.useRealTimers();
  jest.restoreAllMocks();
});

class Jobs {
  @Cron('*/10 * * * *')
  @WithLock('cron')
  async cron(): Promise<string> {
    await sleep(50);
    return 'secret';
  }

  @WithLock('interval')
  @Interval(5 * MINUTE_MS)
  async interval(): Promise<void> {
    await sleep(50);
    throw new RangeError('password=secret');
  }

  @Cron('0 0 1 1 *', { timeZone: 'Asia/Kolkata' })
  @WithLock('yearly')
  async yearly(): Promise<void> {}

  @Cron('* * * * *', { disabled: true })
  @WithLock('disabled')
  async disabled(): Promise<void> {}

  @Timeout(10)
  @WithLock('timeout')
  async timeout(): Promise<void> {}

  @Cron('* * * * *')
  async withoutLock(): Promise<void> {}
}

describe('Scheduled jobs with a lock', () => {
  it('are recorded when the application starts, with their next scheduled time', async () => {
    await start(Jobs);
    await pass(1000);
    const jobs = await readJobs();
    expect(Object.keys(jobs)).toEqual(['Jobs.cron', 'Jobs.interval', 'Jobs.yearly']);
    const common = { overdue: false, runs: [] };
    expect(jobs).toMatchObject({
      'Jobs.cron': { ...common, schedule: '*/10 * * * *', nextAt: new Date(START + 10 * MINUTE_MS) },
      'Jobs.interval': { ...common, schedule: 'every 5 min' },
      'Jobs.yearly': { ...common, nextAt: new Date('2030-12-31T18:30:00Z') },
    });
  });

  it('record each run with its result, but neither return values nor messages', async () => {
    await start(Jobs);
    await pass(10 * MINUTE_MS);
    const jobs = await readJobs();
    const startedAt = new Date(START + 10 * MINUTE_MS);
    expect(jobs['Jobs.cron']).toMatchObject({
      lastSuccess: new Date(Number(startedAt) + 50),
      nextAt: new Date(START + 20 * MINUTE_MS),
      runs: [{ result: 'done', scheduledAt: startedAt, startedAt, durationMs: 50, pid: process.pid }],
    });
    expect(JSON.stringify([...(await store.readLogs!()).values()])).not.toContain('secret');
  });

  it('report the scheduled times during a long run as skipped, and those without any instance as missed', async () => {
    let durationMs = 25 * MINUTE_MS;
    class Slow {
      @Cron('*/10 * * * *')
      @WithLock('slow')
      async run(): Promise<void> {
        await sleep(durationMs);
      }
    }
    for (let index = 0; index < 2; index++) await start(Slow);
    await pass(36 * MINUTE_MS);
    durationMs = 50;
    await pass(10 * MINUTE_MS);
    for (const instance of [...instances]) await stop(instance);
    await pass(30 * MINUTE_MS);
    const minute = (count: number): Date => new Date(START + count * MINUTE_MS);
    const skipped = { result: 'skipped', scheduledAt: minute(20), until: minute(40) };
    const missed = { result: 'missed', scheduledAt: minute(50) };
    expect((await readJobs())['Slow.run']!.missed).toEqual([missed, skipped]);
    await start(Slow);
    await pass(10 * MINUTE_MS);
    expect((await readJobs())['Slow.run']!.missed).toEqual([{ ...missed, until: minute(80) }, skipped]);
  });

  it('cost four writes and one read for each run, however many instances there are, and one read a minute for each instance', async () => {
    for (let index = 0; index < 10; index++) await start(Jobs);
    await pass(5000);
    Object.assign(store.calls, { appendToLog: 0, readLogs: 0 });
    await pass(10 * MINUTE_MS);
    // One run of the cron job, and two of the interval. Each failure is read once more, and the second run settles the first.
    expect(store.calls).toMatchObject({ appendToLog: 4 * 3 + 1, readLogs: 10 * 10 + 3 + 2 });
  });

  it('record an error without its secrets', async () => {
    jest.useRealTimers();
    class Frequent {
      @Interval(50)
      @WithLock('frequent')
      async run(): Promise<void> {
        throw new RangeError('password=secret');
      }
    }
    const instance = await start(Frequent);
    const failed = expect.objectContaining({ result: 'failed', error: 'RangeError' }) as unknown;
    const locks = new LockManager(store);
    await eventually(async () => expect((await locks.jobs())[0]?.runs).toContainEqual(failed));
    instances.splice(instances.indexOf(instance), 1);
    await instance.close();
    expect(JSON.stringify([...(await store.readLogs!()).values()])).not.toContain('secret');
    jest.useFakeTimers();
  });

  it('are not recorded if the application calls them', async () => {
    const instance = await start(Jobs);
    const result = instance.get(Jobs).cron();
    await pass(50);
    expect(await result).toBe('secret');
    expect((await readJobs())['Jobs.cron']?.runs ?? []).toEqual([]);
  });

  it('run and release their locks while nothing can be recorded', async () => {
    store.fail('appendToLog', 'hang');
    await start(Jobs);
    await pass(10 * MINUTE_MS);
    expect(await new LockManager(store).isLocked('cron')).toBe(false);
    store.heal();
    expect((await readJobs())['Jobs.cron']).toMatchObject({ runs: [{ result: 'done' }] });
  });

  it('are logged once when they are overdue, and when they run again', async () => {
    const isBroken = { value: true };
    class Reports {
      @Cron('*/10 * * * *')
      @WithLock('report')
      async send(): Promise<void> {
        if (isBroken.value) throw new TypeError('broken');
      }
    }
    await start(Reports);
    await pass(19 * MINUTE_MS);
    expect(warnings).toEqual([]);
    await pass(9 * MINUTE_MS);
    expect(warnings).toEqual([
      expect.stringMatching(
        /^The scheduled job Reports\.send \(\*\/10 \* \* \* \*\) is overdue: no run has succeeded yet\. The run for 2030-01-01 00:20:00 UTC is not completed: it has failed .* has the error \(TypeError\)\./,
      ),
    ]);
    isBroken.value = false;
    await pass(9 * MINUTE_MS);
    expect(warnings.slice(1)).toEqual(['The scheduled job Reports.send runs again.']);
  });

  it('are overdue if they were removed from the application, or if a run hangs', async () => {
    class Hanging {
      @Cron('*/10 * * * *')
      @WithLock('hanging')
      async run(): Promise<void> {
        await sleep(100 * MINUTE_MS);
      }
    }
    const first = await start(Jobs);
    await pass(10 * MINUTE_MS);
    await stop(first);
    await start(Hanging);
    await pass(30 * MINUTE_MS);
    const jobs = await readJobs();
    expect(jobs['Jobs.cron']).toMatchObject({ overdue: true, runs: [{ result: 'done' }] });
    expect(jobs['Hanging.run']).toMatchObject({ overdue: true, runs: [{ result: 'running' }] });
    expect(jobs['Jobs.yearly']).toMatchObject({ overdue: false });
    expect(warnings.map((line) => line.split(` ${PHRASES.overdue}`)[0])).toEqual([
      'The scheduled job Jobs.interval (every 5 min)',
      'The scheduled job Hanging.run (*/10 * * * *)',
      'The scheduled job Jobs.cron (*/10 * * * *)',
    ]);
  });

  it('are overdue if the application has lost all of its jobs by mistake', async () => {
    class WithoutJobs {}
    const first = await start(Jobs);
    await pass(10 * MINUTE_MS);
    await stop(first);
    await start(WithoutJobs);
    await pass(30 * MINUTE_MS);
    const warning = warnings.find((line) => line.includes('Jobs.cron'));
    expect(warning).toMatch(
      /No instance has had the job since\. .* run `node_modules\/\.bin\/nestjs-fenced-lock jobs "Jobs.cron" --forget`/,
    );
  });

  it('stay overdue when the application restarts', async () => {
    class Failing {
      @Cron('*/10 * * * *')
      @WithLock('failing')
      async run(): Promise<void> {
        throw new Error('broken');
      }
    }
    for (let restart = 0; restart < 5; restart++) {
      const instance = await start(Failing);
      await pass(5 * MINUTE_MS);
      await stop(instance);
    }
    expect((await readJobs())['Failing.run']).toMatchObject({ overdue: true });
  });
});

import { beforeEach, describe, expect, it, jest } from '@jest/globals';
import { Cron } from '@nestjs/schedule';
import { LockOptionsError, ScheduledTime, WithLock, type WithLockDecoratorOptions } from 'nestjs-fenced-lock';
import { jobs } from '../../../../lib/cli/job-commands.js';
import { parseArguments } from '../../../../lib/cli/usage.js';
import { DUE, jobClass, pass, setUpApplications, sleep, UTC } from '../../../support/locks/job-application.js';

const world = setUpApplications();
const NAME = 'Billing.bill';
const HOUR_MS = 3_600_000;
/** All times are in hours after the first run. */
let started: number[];
let failing: number[];
let durationMs: number;

beforeEach(() => void ([started, failing, durationMs] = [[], [], 100]));

const at = (hour: number) => new Date(Number(DUE) + Math.round(hour * HOUR_MS));
const hourOf = (time: Date) => (Number(time) - Number(DUE)) / HOUR_MS;
const hours = (first: number, last: number) => Array.from({ length: last - first + 1 }, (_, index) => first + index);
const status = async () => (await world.operator.jobs())[0]!;
const notDone = async () => ((await status()).notDone ?? []).map(({ first, last }) => [hourOf(first), hourOf(last)]);
const range = (first: number, last: number) => `${at(first).toISOString()}/${at(last).toISOString()}`;
const retry = (first: number, last: number) => command('--retry', '--at', range(first, last), '--if-incomplete');
const follow = (text: string) => command(.../--retry --at \S+\/\S+ --if-incomplete/.exec(text)![0].split(' '));

async function command(...words: string[]): Promise<string> {
  let said = '';
  await jobs(world.operator, parseArguments(['jobs', NAME, ...words])!, (text) => void (said += text));
  return said;
}

interface Deployment {
  readonly schedule?: string;
  readonly options?: WithLockDecoratorOptions;
  readonly waitForCompletion?: boolean;
}

function deploy({ schedule = '0 * * * *', options = {}, waitForCompletion = false }: Deployment = {}) {
  async function bill(time: Date) {
    started.push(hourOf(time));
    await sleep(durationMs);
    if (failing.includes(hourOf(time))) throw new RangeError();
  }
  const decorators = [Cron(schedule, { ...UTC, waitForCompletion }), WithLock('billing', options)];
  return world.start(jobClass(NAME, decorators, bill, [ScheduledTime()]));
}

async function stayDownUntil(hour: number, deployment?: Deployment) {
  const first = await deploy(deployment);
  await pass(10_500);
  await first.stop();
  jest.setSystemTime(at(hour));
  started = [];
}

async function returnAt(hour: number, deployment?: Deployment) {
  await stayDownUntil(hour, deployment);
  const instance = await deploy(deployment);
  await pass(5000);
  return instance;
}

describe('The retry of a range', () => {
  it.each<WithLockDecoratorOptions>([{}, { catchUp: '1m' }, { catchUp: { within: '1m', times: 'all' } }])(
    'completes 30 runs in order with the command of the list, on three instances with %j',
    async (options) => {
      await returnAt(30.2, { options });
      await Promise.all([deploy({ options }), deploy({ options })]);
      const list = await command();
      await follow(list.slice(list.indexOf('NOT DONE')));
      expect(await command()).toMatch(/retrying[^]*is under way/);
      await pass(15_000);
      expect(started).toEqual(hours(1, 30));
      const { overdue, incomplete, givenUp, retrying, resolved } = await status();
      expect([overdue, incomplete ?? givenUp ?? retrying ?? resolved, await notDone()]).toEqual([false, undefined, []]);
      expect(world.linesWith('has ended')).toHaveLength(1);
      expect(await retry(1, 30)).toMatch(/Nothing was requested.*already completed/);
    },
  );

  it('is advised by the warning', async () => {
    await returnAt(5.2);
    await follow(world.lines.join('\n'));
    await pass(10_000);
    expect(started).toEqual(hours(1, 5));
  });

  it('is advised by the command in the warning that frequent jobs share', async () => {
    await returnAt(5.2 / 60, { schedule: '* * * * *' });
    expect(world.linesWith('These jobs have missed')[0]).toContain('`node_modules/.bin/nestjs-fenced-lock jobs`');
    await follow(await command());
    await pass(10_000);
    expect(started).toEqual(hours(1, 5).map((minute) => minute / 60));
  });

  it('can begin and end anywhere, and leaves out the runs that are completed or resolved', async () => {
    await returnAt(10.2);
    await world.operator.retryJob(NAME, { at: at(4), ifIncomplete: true });
    await command('--resolve', '--at', range(6, 7));
    await pass(5000);
    expect(await retry(2.5, 8.5)).toContain('already completed or marked as resolved are left out');
    await pass(10_000);
    expect(started).toEqual([4, 3, 5, 8]);
    expect((await notDone()).flat()).toEqual([1, 2, 9, 10]);
  });

  it('completes several ranges that are requested at once, also if they overlap', async () => {
    await returnAt(10.2);
    await Promise.all([retry(7, 8), retry(1, 3), retry(2, 4), retry(2, 4)]);
    await pass(10_000);
    expect(started).toEqual([1, 2, 3, 4, 7, 8]);
  });

  it('can be requested during the downtime, and does not reach into the future', async () => {
    await stayDownUntil(3.2);
    expect(await retry(2, 100)).toContain('None does at the moment');
    jest.setSystemTime(at(5.2));
    await deploy();
    await pass(10_000);
    expect([started, (await status()).retrying]).toEqual([[2, 3], undefined]);
  });

  it.each([3, 5])('stops at the failure of run %i of 5, and the command of its warning continues it', async (hour) => {
    await returnAt(5.2);
    await deploy();
    failing = [hour];
    await retry(1, 5);
    await pass(130_000);
    expect([started, (await status()).retrying]).toEqual([hours(1, hour), undefined]);
    expect(await command()).toContain('has stopped');
    failing = [];
    await follow(world.linesWith('has stopped')[0]!);
    await pass(10_000);
    expect(started).toEqual([...hours(1, hour), ...hours(hour, 5)]);
    expect([await notDone(), (await status()).incomplete]).toEqual([[], undefined]);
  });

  it('leaves no alert if a plain retry completes its failure of the latest time', async () => {
    await returnAt(2.2);
    failing = [2];
    await retry(1, 2);
    await pass(10_000);
    expect((await status()).incomplete).toMatchObject({ scheduledAt: at(2), result: 'failed' });
    failing = [];
    await world.operator.retryJob(NAME, { at: at(2), ifIncomplete: true });
    await pass(10_000);
    const { overdue, incomplete } = await status();
    expect([started, overdue, incomplete]).toEqual([[1, 2, 2], false, undefined]);
  });

  it('keeps the alert of a failed request for another time', async () => {
    await returnAt(25.2);
    failing = [1];
    await world.operator.retryJob(NAME, { at: at(1) });
    await retry(2, 25);
    await pass(15_000);
    expect(started).toEqual(hours(1, 25));
    expect((await status()).incomplete).toMatchObject({ scheduledAt: at(1), result: 'failed' });
  });

  it('waits during a pause', async () => {
    await returnAt(5.2);
    durationMs = 5000;
    await retry(1, 5);
    await pass(4000);
    await command('--pause');
    await pass(130_000);
    expect(started).toEqual([1]);
    expect(await command()).toContain('continues when you resume');
    await command('--resume');
    await pass(90_000);
    expect(started).toEqual(hours(1, 5));
  });

  it('starts no run of a pause', async () => {
    await stayDownUntil(0.5);
    await command('--pause');
    jest.setSystemTime(at(3.5));
    await deploy();
    await command('--resume');
    await pass(5000);
    expect(await retry(0, 4)).toMatch(/Nothing was requested.*was paused/);
    await pass(70_000);
    expect(started).toEqual([]);
  });

  it('does not repeat a regular run that fails after the request', async () => {
    await returnAt(2.99);
    [durationMs, failing] = [20_000, [3]];
    await pass(40_000);
    expect(await retry(1, 4)).toContain('has not ended');
    await pass(130_000);
    expect(started).toEqual([3, 1, 2]);
  });

  it('does not repeat a run that fails after the range was requested again', async () => {
    await returnAt(5.2);
    [durationMs, failing] = [8000, [1]];
    await retry(0, 9);
    await pass(5000);
    await retry(0, 9);
    await pass(30_000);
    expect(started).toEqual([1]);
  });

  it('stops and names the rest before further failures push its range out of the list', async () => {
    await returnAt(1, { schedule: '*/10 * * * * *' });
    durationMs = 4000;
    failing = hours(1, 40).map((index) => hourOf(at(1 + index / 180)));
    await retry(0, 1);
    await pass(600_000);
    expect(world.linesWith('has stopped')).toEqual([expect.stringContaining('has not completed the runs from')]);
  });

  it('continues after a deploy', async () => {
    const first = await returnAt(30.2);
    await retry(1, 30);
    await pass(4000);
    await first.stop();
    await deploy();
    await pass(15_000);
    expect(started).toEqual(hours(1, 30));
  });

  it('stops with a warning if a crash interrupts a run', async () => {
    const first = await returnAt(5.2);
    durationMs = 20_000;
    await retry(1, 5);
    await pass(30_000);
    first.crash();
    await deploy();
    await pass(70_000);
    expect([started, world.linesWith('has stopped')]).toEqual([[1, 2], [expect.stringContaining('was interrupted')]]);
  });

  it('stops with a warning if the schedule changes, and starts no run of the replaced one', async () => {
    await stayDownUntil(5.2);
    await retry(1, 5);
    await deploy({ schedule: '30 * * * *' });
    await pass(70_000);
    expect(world.linesWith('has another schedule now')).toHaveLength(1);
    expect(await retry(1, 5)).toMatch(/Nothing was requested.*replaced schedule/);
    expect(started).toEqual([]);
  });

  it.each([false, true])('lets a regular run start, with waitForCompletion: %s', async (waitForCompletion) => {
    await returnAt(3.98, { waitForCompletion });
    durationMs = 45_000;
    world.lines.length = 0;
    await retry(1, 3);
    await pass(240_000);
    expect([started, await notDone()]).toEqual([[1, 2, 4, 3], []]);
    expect(world.lines.filter((line) => /07:00:00 UTC.*(missed|skipped)/.test(line))).toEqual([]);
  });

  it.each([false, true])('loses no run behind a late one, with waitForCompletion: %s', async (waitForCompletion) => {
    await returnAt(2.5 / 60, { schedule: '* * * * *', waitForCompletion });
    durationMs = 45_000;
    await retry(0, 1);
    await pass(615_000);
    const minutes = started.map((hour) => Math.round(hour * 60)).sort((one, other) => one - other);
    expect([minutes, await notDone(), (await status()).retrying]).toEqual([hours(1, 12), [], undefined]);
  });

  describe('with a run that outlasts several regular times', () => {
    const minutes = () => started.map((hour) => Math.round(hour * 60));

    async function startLongRun(options: WithLockDecoratorOptions = {}) {
      const deployment = { schedule: '* * * * *', options };
      await returnAt(2.5 / 60, deployment);
      await deploy(deployment);
      durationMs = 180_000;
      await retry(0, 1);
      await pass(10_000);
    }

    it.each<WithLockDecoratorOptions>([{}, { onBusy: 'rerun' }, { catchUp: '10s' }])(
      'starts each of them once, with %j',
      async (options) => {
        await startLongRun(options);
        durationMs = 100;
        await pass(240_000);
        expect([minutes(), await notDone(), (await status()).retrying]).toEqual([[1, 5, 3, 4, 2, 6], [], undefined]);
        expect(world.linesWith('Skipped')).toEqual([]);
      },
    );

    it('does not repeat one of them that has failed as a regular run', async () => {
      await startLongRun();
      [durationMs, failing] = [100, [5 / 60]];
      await pass(240_000);
      expect(minutes()).toEqual([1, 5, 3, 4, 2, 6]);
    });

    it.each([1, 3])('stops at the failure of minute %i, and the commands in the log complete all', async (minute) => {
      await startLongRun();
      [durationMs, failing] = [100, [minute / 60]];
      await pass(240_000);
      expect(minutes()).toEqual(minute === 1 ? [1, 5, 6] : [1, 5, 3, 6]);
      failing = [];
      const warnings = world.linesWith('has failed').join(' ');
      for (const flags of new Set(warnings.match(/--retry --at \S+ --if-incomplete/g)))
        await command(...flags.split(' '));
      await pass(10_000);
      expect(await notDone()).toEqual([]);
      expect(minutes().toSorted()).toEqual([minute, ...hours(1, 6)].toSorted());
    });

    it.each([1, 5])('is not reported as stopped if a retry of minute %i fails after its end', async (minute) => {
      await startLongRun();
      [durationMs, failing] = [100, [5 / 60]];
      await pass(240_000);
      expect(world.linesWith('has ended without')).toHaveLength(1);
      failing = [minute / 60];
      await world.operator.retryJob(NAME, { at: at(minute / 60) });
      await pass(70_000);
      expect((await status()).incomplete).toMatchObject({ scheduledAt: at(minute / 60), result: 'failed' });
      expect(await command()).not.toContain('has stopped');
    });

    it.each([false, true])('warns that they do not start only if that run fails: %s', async (fails) => {
      await returnAt(59 / 60, { schedule: '*/20 * * * *' });
      [durationMs, failing] = [22 * 60_000, fails ? [20 / 60] : []];
      await retry(0, 1);
      await pass(10_000);
      durationMs = 100;
      await pass(24 * 60_000);
      const isNamed = world.lines.some((line) => /04:00:00 UTC.*does not start again/.test(line));
      expect([minutes().includes(60), isNamed]).toEqual([!fails, fails]);
    });

    it('starts no run of a later downtime', async () => {
      const deployment = { schedule: '* * * * *' };
      const first = await returnAt(3.7 / 60, deployment);
      durationMs = 20_000;
      await retry(0, 1);
      await pass(30_000);
      await first.stop();
      jest.setSystemTime(at(9.8 / 60));
      await deploy(deployment);
      await pass(150_000);
      expect(minutes()).toEqual([1, 4, 2, 10, 3, 11, 12]);
    });

    it('starts no run of a downtime that comes before the delayed runs', async () => {
      const deployment = { schedule: '* * * * *' };
      const first = await returnAt(2.5 / 60, deployment);
      durationMs = 180_000;
      await retry(0, 1);
      await pass(10_000);
      durationMs = 20_000;
      await pass(185_000);
      await first.stop();
      jest.setSystemTime(at(9.8 / 60));
      await deploy(deployment);
      await pass(160_000);
      expect(minutes().toSorted((one, other) => one - other)).toEqual([...hours(1, 5), ...hours(10, 12)]);
    });

    it('ends although each further run outlasts a regular time too', async () => {
      await startLongRun();
      durationMs = 70_000;
      await pass(900_000);
      expect(world.linesWith('has ended without')).toHaveLength(1);
      expect(minutes()).toEqual([...new Set(minutes())]);
    });
  });

  it('lets a job that is due every two seconds have each of its runs', async () => {
    const deployment = { schedule: '*/2 * * * * *' };
    await returnAt(41 / 3600, deployment);
    await deploy(deployment);
    durationMs = 700;
    await retry(0, 1);
    await pass(120_000);
    const seconds = started.map((hour) => Math.round(hour * 3600)).sort((one, other) => one - other);
    expect(seconds).toEqual(hours(1, 83).map((index) => 2 * index));
  });

  it('leaves a backlog to `catchUp`', async () => {
    const options = { catchUp: { within: '3h', times: 'all' } } as const;
    await stayDownUntil(6.2, { options });
    await retry(1, 6);
    await deploy({ options });
    await pass(70_000);
    expect([started, await notDone()]).toEqual([[4, 5, 6, 1, 2, 3], []]);
  });

  it.each([
    { at: at(2), until: at(1), ifIncomplete: true },
    { at: at(1), until: 'today', ifIncomplete: true },
    { at: at(1), until: new Date(NaN), ifIncomplete: true },
    { at: at(8), until: at(9), ifIncomplete: true },
    { at: at(1), until: at(2) },
  ])('refuses %j', async (options) => {
    await stayDownUntil(3.2);
    await expect(world.operator.retryJob(NAME, options)).rejects.toThrow(LockOptionsError);
  });
});

describe('An instance that starts during the retry of a range', () => {
  const ALL = { options: { catchUp: { within: '1h', times: 'all' } } } as const;
  const advisedRanges = () => world.lines.join().match(/--retry --at \S+/g);

  it.each([7, 4])('does not name again the runs that were given up, if the retry ends with %i', async (last) => {
    const first = await returnAt(8.5, ALL);
    await first.stop();
    await retry(1, last);
    world.lines.length = 0;
    durationMs = 5000;
    await deploy(ALL);
    await pass(120_000);
    expect([started, advisedRanges()]).toEqual([[8, ...hours(1, last)], null]);
  });

  it('does not advise the missed runs that were requested during the downtime', async () => {
    await stayDownUntil(4.5);
    await retry(1, 4);
    await deploy();
    await pass(120_000);
    expect([started, advisedRanges()]).toEqual([hours(1, 4), null]);
  });
});

describe('The retry of a range that requests nothing', () => {
  async function exitCodeOf(first: number, last: number) {
    const words = ['jobs', NAME, '--retry', '--at', range(first, last), '--if-incomplete'];
    return jobs(world.operator, parseArguments(words)!, () => undefined);
  }

  it('fails before the first deployment, with advice that runs such a time', async () => {
    await deploy();
    await pass(20_000);
    expect([await exitCodeOf(-30, -1), await retry(-30, -1)]).toEqual([
      1,
      expect.stringContaining('--retry --at <time>`'),
    ]);
    await command('--retry', '--at', at(-30).toISOString());
    await pass(70_000);
    expect(started).toEqual([0, -30]);
  });

  it('succeeds if it reaches a completed run, or has no scheduled time', async () => {
    await deploy();
    await pass(HOUR_MS / 2);
    expect([await exitCodeOf(-30, 0.4), await exitCodeOf(0.1, 0.4), await exitCodeOf(0.1, 5)]).toEqual([0, 0, 0]);
  });

  it('succeeds for a new job whose first time is still to come', async () => {
    await deploy({ schedule: '30 * * * *' });
    await pass(60_000);
    expect([await exitCodeOf(-30, 0.01), await exitCodeOf(-30, -1)]).toEqual([0, 1]);
  });
});

describe('A job whose key was renamed', () => {
  it.each([[['--retry']], [['--forget']], [['--retry', '--json']]])(
    'names both of its entries for %j',
    async (words) => {
      const first = await deploy();
      await pass(20_000);
      await first.stop();
      const idle = () => undefined;
      await world.start([
        jobClass(NAME, [Cron('0 * * * *', UTC), WithLock('invoices')], idle),
        jobClass('Billing.billAgain', [Cron('0 * * * *', UTC), WithLock('other')], idle),
      ]);
      await pass(5000);
      const names = (await command(...words)).match(/Billing\.bill( \(\w+\)|Again)/g);
      expect(new Set(names)).toEqual(new Set([`${NAME} (billing)`, `${NAME} (invoices)`]));
    },
  );
});

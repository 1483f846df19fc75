import { beforeEach, describe, expect, it, jest } from '@jest/globals';
import { Cron } from '@nestjs/schedule';
import { MemoryStore, ScheduledTime, WithLock, type WithLockDecoratorOptions } from 'nestjs-fenced-lock';
import type { StoreMethod } from 'nestjs-fenced-lock/testing';
import { jobs } from '../../../../lib/cli/job-commands.js';
import { parseArguments } from '../../../../lib/cli/usage.js';
import { readRecord } from '../../../../lib/jobs/storage/stored-jobs.js';
import { PHRASES } from '../../../support/phrases.js';
import { jobClass, pass, passUntil, setUpApplications, sleep, UTC } from '../../../support/locks/job-application.js';

const world = setUpApplications();
const { linesWith } = world;
type Instance = Awaited<ReturnType<typeof world.start>>;

const NAME = 'Billing.bill';
const [HOURLY, FREQUENT, EACH_SECOND] = ['0 * * * *', '*/10 * * * *', '* * * * * *'];
let billed: string[];
let failing: string[];
let duringRun: () => unknown;

beforeEach(() => void ([billed, failing, duringRun] = [[], [], () => undefined]));

const at = (time: string) => new Date(`2030-01-01T${time}Z`);
const toText = (time: Date) => time.toISOString().slice(11, 19).replace(/:00$/, '');
const status = async () => (await world.operator.jobs())[0]!;
const notDone = async () =>
  ((await status()).notDone ?? []).map(({ first, last, count, result }) =>
    [toText(first), toText(last), count, result].join(' '),
  );
const range = (first: string, last: string) => `2030-01-01 ${first}:00 UTC to 2030-01-01 ${last}:00 UTC`;

function deploy(schedule = HOURLY, options: WithLockDecoratorOptions = {}) {
  async function bill(time: Date) {
    await Promise.all([sleep(100), duringRun()]);
    if (failing.includes(toText(time))) throw new RangeError();
    billed.push(toText(time));
  }
  return world.start(jobClass(NAME, [Cron(schedule, UTC), WithLock('billing', options)], bill, [ScheduledTime()]));
}

const methodsOf = ({ store }: Instance) => Object.keys(store.calls) as StoreMethod[];
const disconnect = (instance: Instance) => methodsOf(instance).forEach((each) => instance.store.fail(each, 'reject'));
const reconnect = ({ store }: Instance) => store.heal();

/** The job runs at 03:00. Then its only instance stops, and the next one starts at this time. */
async function stayDownUntil(time: string, schedule = HOURLY, options: WithLockDecoratorOptions = {}) {
  const first = await deploy(schedule, options);
  await passUntil(at('03:00:02'));
  await first.stop();
  jest.setSystemTime(at(time));
}

async function command(...words: string[]): Promise<string> {
  let said = '';
  await jobs(world.operator, parseArguments(['jobs', NAME, ...words])!, (text) => void (said += text));
  return said;
}

const retry = (time: string) => command('--retry', '--at', at(time).toISOString(), '--if-incomplete');

describe('The times that are not done', () => {
  it('are none in a healthy job, whose record has one span', async () => {
    await Promise.all([deploy(EACH_SECOND), deploy(EACH_SECOND)]);
    await pass(70_500);
    const stored = [...(await world.memory.readLogs())].find(([name]) => name.endsWith('record'))![1];
    expect([await notDone(), world.lines]).toEqual([[], []]);
    const { spans } = readRecord(stored, Date.now())!.outcomes!;
    expect(spans.filter(({ outcome }) => outcome !== 'empty')).toMatchObject([
      { first: Number(at('02:59:51')), outcome: 'done' },
    ]);
  });

  it('are listed until an operator who follows `jobs` has completed each once', async () => {
    await stayDownUntil('07:10');
    await deploy();
    await pass(5000);
    expect(await notDone()).toEqual(['04:00 07:00 4 missed']);
    expect(await command()).toMatch(/T04:00:00.000Z +\S+T07:00:00.000Z +4 runs +missed/);
    let overview = '';
    await jobs(world.operator, parseArguments(['jobs'])!, (text) => void (overview += text));
    expect(overview).toContain(`not done: ${NAME}`);
    for (let step = 0; step < 2; step++) {
      await command(.../--retry --at \S+ --if-incomplete/.exec(await command())![0].split(' '));
      await pass(65_000);
    }
    expect([billed.sort(), await notDone()]).toEqual([['03:00', '04:00', '05:00', '06:00', '07:00'], []]);
  });

  it('get advice that begins with the oldest one, also if it has a report of its own', async () => {
    failing = ['03:00', '05:00'];
    await deploy(HOURLY, { catchUp: { within: '1h', times: 'all', attempts: 1 } });
    await passUntil(at('06:05'));
    expect(await command()).toMatch(/if work is left, run .* --at \S+T03:00:00.000Z\/\S+T05:00:00.000Z/);
  });

  it('outlast the history, and end with --resolve', async () => {
    await stayDownUntil('03:00:30', EACH_SECOND);
    await deploy(EACH_SECOND);
    await pass(70_500);
    expect([await notDone(), (await status()).missed]).toEqual([['03:00:03 03:00:30 28 missed'], []]);
    await command('--resolve', '--at', '2030-01-01T03:00:10Z/2030-01-01T03:00:20Z');
    await pass(60_000);
    expect(await notDone()).toEqual(['03:00:03 03:00:09 7 missed', '03:00:21 03:00:30 10 missed']);
  });

  it('keep the last ten ranges, and an older time is unknown', async () => {
    failing = Array.from({ length: 25 }, (_, index) => `03:00:${10 + 2 * index}`);
    await deploy(EACH_SECOND);
    await passUntil(at('03:01:30.500'));
    expect((await notDone()).slice(-10)).toEqual(failing.slice(-10).map((time) => `${time} ${time} 1 failed`));
    await expect(retry('03:00:10')).rejects.toThrow('unknown whether');
  });

  it('get no advice while `catchUp` works on them', async () => {
    const options = { catchUp: { within: '1d', times: 'all' } } as const;
    await stayDownUntil('07:10', HOURLY, options);
    duringRun = () => sleep(3000);
    await deploy(HOURLY, options);
    await pass(2500);
    expect(await notDone()).toEqual(['04:00 07:00 4 missed']);
    expect(await command()).not.toMatch(/--retry|--resolve/);
  });

  it('are counted at once after a long downtime', async () => {
    const start = () =>
      world.start(
        ['A', 'B', 'C', 'D'].map((name) =>
          jobClass(`${name}.run`, [Cron('* * * * *', UTC), WithLock(name)], () => undefined),
        ),
      );
    const counts = async () =>
      (await world.operator.jobs()).map(({ notDone }) => [notDone![0]!.count, notDone![0]!.hasMore]);
    const first = await start();
    await passUntil(at('03:00:02'));
    await first.stop();
    jest.setSystemTime(at('03:30:10'));
    await start();
    await pass(1500);
    expect(await counts()).toEqual(Array.from({ length: 4 }, () => [30, undefined]));
  });

  it('are none before the first call of a loop', async () => {
    const Reports = jobClass('Reports.send', [WithLock('report', { oncePerTick: true })], () => undefined);
    const sendAll = () => new Date() >= at('03:03') && instance.app.get(Reports).send();
    const instance: Instance = await world.start([Reports, jobClass('Nightly.all', [Cron('* * * * *', UTC)], sendAll)]);
    await passUntil(at('03:05:30'));
    expect([(await status()).lastSuccess, await notDone(), world.lines]).toEqual([expect.any(Date), [], []]);
  });

  it('keep the failure of one changing key beside the success of another', async () => {
    for (const region of ['eu', 'us']) {
      const lock = WithLock(() => `${region}:${new Date().getUTCMinutes()}`, {
        catchUp: { within: '1h', times: 'all' },
      });
      const bill = (time: Date) =>
        sleep(100).then(() => region === 'us' && toText(time) === '03:03' && Promise.reject(new RangeError()));
      await world.start(
        jobClass(NAME, [Cron('* * * * *', { ...UTC, name: 'billing' }), lock], bill, [ScheduledTime()]),
      );
    }
    await passUntil(at('03:06:30'));
    expect([await notDone(), (await status()).givenUp?.length]).toEqual([['03:03 03:03 1 failed'], 1]);
  });

  it('keep a failure although an instance that has started after the change of the key finds its mark', async () => {
    const changeAt = Number(at('04:00')) - 3000;
    function start() {
      const lock = WithLock(() => `billing:${Date.now() < changeAt ? 1 : 2}`, { catchUp: '1h' });
      return world.start(jobClass(NAME, [Cron('0 4 * * *', UTC), lock], () => Promise.reject(new RangeError())));
    }
    await passUntil(at('03:57'));
    await start();
    await passUntil(changeAt, 500);
    await start();
    await passUntil(at('04:03'));
    expect(await notDone()).toEqual(['04:00 04:00 1 failed']);
  });

  it('do not hide the completion marker of one changing key behind the failure of another', async () => {
    function start(region: string, bill: (time: Date) => unknown) {
      const lock = WithLock(() => `${region}:${new Date().getUTCHours()}`);
      return world.start(jobClass(NAME, [Cron(HOURLY, UTC), lock], bill, [ScheduledTime()]));
    }
    await start('eu', (time) => sleep(100).then(() => toText(time) === '05:00' && Promise.reject(new RangeError())));
    const us = await start('us', () => sleep(4000));
    await passUntil(at('05:00:02'));
    us.store.fail('appendToLog', 'reject');
    await passUntil(at('05:03'));
    const results = (await status()).runs.filter(({ scheduledAt }) => toText(scheduledAt!) === '05:00');
    expect(results.map(({ result }) => result).sort()).toEqual(['done', 'failed']);
  });

  it.each([
    ['changes over time', 'billing'],
    ['was also renamed in a rolling deploy', 'invoices'],
  ])('lose a time whose completion is stored late, if the key %s', async (_, earlierPrefix) => {
    function start(prefix = 'billing') {
      const lock = WithLock(() => `${prefix}:${Math.floor(Date.now() / 600_000)}`);
      return world.start(jobClass(NAME, [Cron(FREQUENT, UTC), lock], () => sleep(2000), [ScheduledTime()]));
    }
    const [earlier, first] = [await start(earlierPrefix), await start()];
    await passUntil(at('03:11'));
    await earlier.stop();
    await passUntil(at('03:20:01'));
    disconnect(first);
    await start();
    await passUntil(at('03:32'));
    expect(await notDone()).toEqual(['03:20 03:20 1 lost']);
    reconnect(first);
    await passUntil(at('03:35'));
    expect([await notDone(), await retry('03:20')]).toEqual([[], expect.stringContaining('already completed')]);
  });

  it('are not those of a pause', async () => {
    await stayDownUntil('04:10');
    await world.operator.pauseJob(NAME);
    jest.setSystemTime(at('06:10'));
    await world.operator.resumeJob(NAME);
    await deploy();
    await pass(5000);
    expect(await notDone()).toEqual(['04:00 04:00 1 missed']);
    await retry('05:00');
    await pass(65_000);
    expect(billed).toEqual(['03:00', '05:00']);
  });

  it.each([{}, { catchUp: '45m' }])('are named after a restart in an outage, with the options %j', async (options) => {
    await stayDownUntil('05:59', HOURLY, options);
    const second = await deploy(HOURLY, options);
    disconnect(second);
    await passUntil(at('06:01'));
    reconnect(second);
    await passUntil(at('06:03'));
    expect([billed, await notDone()]).toEqual([['03:00', '06:00'], ['04:00 05:00 2 missed']]);
    expect(linesWith(range('04:00', '05:00'))).toHaveLength(1);
  });

  it('include those before a first registration that an outage has delayed', async () => {
    const instance = await deploy('* * * * *');
    disconnect(instance);
    await passUntil(at('03:04:10'));
    reconnect(instance);
    await passUntil(at('03:06:10'));
    expect(await notDone()).toEqual([expect.stringMatching(/^03:00 03:0[34] [45] missed$/)]);
  });

  it('are named with both ends after an outage, however frequent the job is', async () => {
    const instance = await deploy(FREQUENT);
    await passUntil(at('03:05'));
    disconnect(instance);
    await passUntil(at('03:35'));
    reconnect(instance);
    await passUntil(at('03:42'));
    expect(linesWith(PHRASES.severalMissed)).toEqual([expect.stringContaining(range('03:10', '03:20'))]);
  });

  it('cause one line in the deployment of a frequent job', async () => {
    await stayDownUntil('03:00:30', EACH_SECOND);
    await deploy(EACH_SECOND);
    await pass(130_000);
    expect(world.lines).toEqual([expect.stringContaining('03:00:03 UTC to 2030-01-01 03:00:30 UTC')]);
  });

  it('cause no further line if the runs of a frequent job overlap', async () => {
    duringRun = () => sleep(1400);
    await deploy(EACH_SECOND);
    await pass(130_000);
    expect(await notDone()).toContainEqual(expect.stringContaining('1 skipped'));
    expect(world.lines).toEqual([expect.stringContaining(PHRASES.earlierRun)]);
  });

  it('are unknown if the store has lost the runs of another instance', async () => {
    const [witness, runner] = [await deploy('* * * * *'), await deploy('* * * * *')];
    await passUntil(at('03:00:30'));
    disconnect(witness);
    await passUntil(at('03:03:30'));
    await runner.stop();
    world.memory = new MemoryStore();
    await passUntil(at('03:04:10'));
    reconnect(witness);
    await passUntil(at('03:06:10'));
    expect(await notDone()).toEqual([expect.stringMatching(/^03:01 .* unknown$/)]);
    await expect(retry('03:02')).rejects.toThrow('unknown whether');
  });

  it('leave out a run whose completion is stored after `catchUp` has given it up', async () => {
    const options = { catchUp: { within: '90s', times: 'all' } } as const;
    const [runner, other] = [await deploy('* * * * *', options), await deploy('* * * * *', options)];
    await passUntil(at('03:00:50'));
    disconnect(other);
    runner.store.fail('appendToLog', 'reject');
    duringRun = () => disconnect(runner);
    await passUntil(at('03:01:10'));
    duringRun = () => undefined;
    await passUntil(at('03:02:40'));
    reconnect(other);
    await passUntil(at('03:04:10'));
    expect((await status()).givenUp?.[0]?.scheduledAt).toEqual(at('03:01'));
    reconnect(runner);
    await passUntil(at('03:06:10'));
    const { givenUp, missed } = await status();
    expect(billed.filter((time) => time === '03:01')).toHaveLength(1);
    expect(
      [givenUp?.map(({ scheduledAt }) => scheduledAt), missed.map(({ scheduledAt }) => scheduledAt)].flat(),
    ).not.toContainEqual(at('03:01'));
  });
});

describe('--retry --at --if-incomplete', () => {
  it('starts no time that is completed or resolved, however long ago', async () => {
    failing = ['03:00:01'];
    await deploy(EACH_SECOND);
    await passUntil(at('03:00:05.500'));
    await command('--resolve', '--at', '2030-01-01T03:00:01Z');
    await passUntil(at('03:01:00.500'));
    expect(await retry('03:00:02')).toContain('already completed');
    expect(await retry('03:00:01')).toContain('marked as resolved');
    expect(await world.operator.retryJob(NAME, { at: at('03:00:02'), ifIncomplete: true })).toBe(false);
    await pass(65_000);
    expect(billed).toEqual([...new Set(billed)]);
  });

  it('starts no time whose completion is stored after the request', async () => {
    const runner = await deploy('* * * * *');
    await passUntil(at('03:00:50'));
    duringRun = () => disconnect(runner);
    await passUntil(at('03:01:10'));
    duringRun = () => undefined;
    const other = await deploy('* * * * *');
    await passUntil(at('03:03:10'));
    await world.operator.pauseJob(NAME);
    expect(await retry('03:01')).toContain('Requested');
    await other.stop();
    reconnect(runner);
    await passUntil(at('03:04:30'));
    await world.operator.resumeJob(NAME);
    await passUntil(at('03:06:30'));
    expect([billed.filter((time) => time === '03:01'), await notDone()]).toEqual([['03:01'], []]);
  });

  it('starts no time of which only the completion marker is stored', async () => {
    const runner = await deploy('* * * * *');
    await passUntil(at('03:00:30'));
    runner.store.fail('appendToLog', 'reject');
    await passUntil(at('03:03:30'));
    runner.crash();
    expect(await retry('03:02')).toContain('Requested');
    await deploy('* * * * *');
    await pass(70_000);
    expect(billed.filter((time) => time === '03:02')).toHaveLength(1);
  });

  it('starts no time of a pause again after its outcome is dropped', async () => {
    await deploy(EACH_SECOND);
    await passUntil(at('03:00:00.500'));
    await world.operator.pauseJob(NAME);
    await passUntil(at('03:00:09.500'));
    await world.operator.resumeJob(NAME);
    await retry('03:00:05');
    failing = Array.from({ length: 25 }, (_, index) => `03:02:${10 + 2 * index}`);
    await passUntil(at('03:03:10.500'));
    expect(billed).toContain('03:00:05');
    expect(await retry('03:00:05')).toContain('already completed');
    await expect(retry('03:00:06')).rejects.toThrow('unknown whether');
  });

  it('starts a time whose failure could not be stored, although it has a completion marker', async () => {
    failing = ['03:00'];
    const runner = await deploy();
    duringRun = () => sleep(50).then(() => runner.store.fail('appendToLog', 'reject'));
    await passUntil(at('03:00:01'));
    runner.crash();
    [failing, duringRun] = [[], () => undefined];
    await deploy();
    await pass(20_000);
    expect(await notDone()).toEqual(['03:00 03:00 1 failed']);
    await retry('03:00');
    await pass(65_000);
    expect([billed, await notDone()]).toEqual([['03:00'], []]);
  });

  it('leaves a time on the list if its retry fails, although that leaves a completion marker', async () => {
    await stayDownUntil('04:10');
    failing = ['04:00'];
    await deploy('30 * * * *');
    await pass(5000);
    await retry('04:00');
    await pass(65_000);
    await deploy(HOURLY);
    await pass(65_000);
    expect(await notDone()).toEqual(['04:00 04:00 1 failed']);
  });

  it('is not advised if the deliberate repeat of a completed time fails', async () => {
    await deploy();
    await passUntil(at('03:00:10'));
    failing = ['03:00'];
    await command('--retry', '--at', '2030-01-01T03:00Z');
    await pass(65_000);
    expect(await command()).toMatch(/An earlier run has completed this time.* --resolve/);
    expect(await command()).not.toContain('--if-incomplete');
  });

  it('refuses a time before the first deployment, of which --retry --at alone warns', async () => {
    await stayDownUntil('03:10');
    await expect(retry('02:00')).rejects.toThrow('unknown whether');
    expect(await command('--retry', '--at', '2030-01-01T02:00Z')).toContain('may have been completed');
  });

  it('needs its time', () => {
    expect(() => parseArguments(['jobs', NAME, '--retry', '--if-incomplete'])).toThrow('requires --retry --at');
  });
});

describe('During a downtime, `jobs`', () => {
  it('names no empty range, and says that it knows only the first missed time', async () => {
    await stayDownUntil('07:10', HOURLY, { catchUp: { within: '2h', times: 'all' } });
    const text = await command();
    expect(text).not.toContain(PHRASES.catchUpPending);
    expect(text).toContain('after 2030-01-01 04:00:00 UTC are listed once an instance');
  });
});

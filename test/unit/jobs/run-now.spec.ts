import { describe, expect, it } from '@jest/globals';
import { Cron, Interval } from '@nestjs/schedule';
import { LockManager, WithLock } from 'nestjs-fenced-lock';
import { jobs } from '../../../lib/cli/job-commands.js';
import { EXIT, parseArguments } from '../../../lib/cli/usage.js';
import { LockMonitor } from '../../../lib/dashboard/lock-monitor.js';
import { DUE, jobClass, pass, passUntil, setUpApplications, sleep, UTC } from '../../support/locks/job-application.js';
import { NAME, setUpBilling } from './billing-job.js';

const world = setUpApplications();
const { starts, start, fail, failOnce, holdKey, incomplete } = setUpBilling(world);
const LAST_MONTH = new Date('2029-12-01T03:00Z');

async function afterRegularRun(...args: Parameters<typeof start>) {
  const { app } = await start(...args);
  await passUntil(DUE, 10_000);
  return app.get(LockManager);
}

async function command(...words: string[]) {
  let said = '';
  const code = await jobs(world.operator, parseArguments(['jobs', NAME, ...words])!, (text) => void (said += text));
  return { code, said };
}

describe('runJob', () => {
  it('starts a completed time again, and the history says who has started it', async () => {
    const locks = await afterRegularRun({}, () => sleep(1000));
    expect(await locks.runJob(NAME)).toBe('started');
    await pass(100);
    expect((await locks.jobs())[0]!.runs[0]).toMatchObject({ result: 'running', byHand: true });
    expect([await locks.runJob(NAME), await world.operator.runJob(NAME)]).toEqual(['running', 'running']);
    await pass(2000);
    expect(await locks.runJob(NAME)).toBe('started');
    await pass(70_000);
    expect(starts).toEqual([DUE, DUE, DUE]);
    expect((await locks.jobs())[0]!.runs.map(({ byHand }) => byHand)).toEqual([true, true, undefined]);
    expect((await command()).said).toContain('done (by hand)');
  });

  it.each([{}, { catchUp: '12h' }, { minHold: '1h' }] as const)('repairs a failed time with %j', async (options) => {
    const locks = await afterRegularRun(options, failOnce);
    expect(await locks.runJob(NAME)).toBe('started');
    await pass(70_000);
    const [job] = await world.operator.jobs();
    expect([starts, job!.incomplete, job!.notDone]).toEqual([[DUE, DUE], undefined, undefined]);
    expect(job!.lastSuccess).toBeDefined();
  });

  it('gives a new job the time before its deployment, and leaves its first regular run', async () => {
    const { app } = await start();
    expect(await app.get(LockManager).runJob(NAME)).toBe('started');
    expect((await world.operator.health()).incompleteJobs).toBeUndefined();
    await passUntil(DUE, 5000);
    expect(starts).toEqual([LAST_MONTH, DUE]);
  });

  it('lists no missed times for the pause in which it runs', async () => {
    const { app } = await world.start(jobClass(NAME, [Cron('*/5 * * * * *', UTC), WithLock('billing')], () => {}));
    const locks = app.get(LockManager);
    await passUntil(DUE, 1000);
    await locks.pauseJob(NAME);
    await pass(15_000);
    await locks.runJob(NAME, { evenIfPaused: true });
    await pass(1000);
    expect((await locks.jobs())[0]).toMatchObject({ missed: [], runs: [{ result: 'done', byHand: true }, {}, {}] });
    expect((await command()).said).not.toContain('missed');
  });

  it('does not let a run with one key close the failure of another', async () => {
    const thirdTime = Number(DUE) + 120_000;
    const startIn = (region: string) => {
      const key = () => `billing:${region}:${new Date().getUTCMinutes()}`;
      const bill = () => (region === 'us' && Date.now() >= thirdTime ? Promise.reject(new Error('Declined')) : 0);
      return world.start(jobClass(NAME, [Cron('* * * * *', UTC), WithLock(key)], bill));
    };
    const { app } = await startIn('eu');
    await startIn('us');
    await passUntil(thirdTime, 10_000);
    await expect(app.get(LockManager).runJob(NAME)).rejects.toThrow('one of several keys');
  });

  it('asks another instance, which causes no alert', async () => {
    await afterRegularRun();
    expect(await world.operator.runJob(NAME)).toBe('requested');
    expect((await world.operator.health()).incompleteJobs).toBeUndefined();
    expect((await command()).said).toMatch(/A run of Billing.bill .* is waiting: an operator has asked for it/);
    await pass(66_000);
    expect([starts, await incomplete()]).toEqual([[DUE, DUE], undefined]);
  });

  it('causes an alert only if no instance takes the request', async () => {
    const { stop } = await start();
    await passUntil(DUE, 5000);
    await stop();
    const needsAction = async () => (await command('--check')).code !== EXIT.ok;
    expect([await world.operator.runJob(NAME), await needsAction()]).toEqual(['requested', false]);
    await pass(70_000);
    expect(await needsAction()).toBe(true);
  });

  it('runs once after a double click', async () => {
    const locks = await afterRegularRun({}, () => sleep(100));
    await Promise.all([locks.runJob(NAME), locks.runJob(NAME), world.operator.runJob(NAME)]);
    await pass(130_000);
    expect(starts).toEqual([DUE, DUE]);
  });

  it('waits for other work with the key', async () => {
    const locks = await afterRegularRun();
    holdKey(5000);
    await pass(100);
    expect(await locks.runJob(NAME)).toBe('requested');
    await pass(10_000);
    expect(starts).toEqual([DUE, DUE]);
  });

  it('reports a failure, and does not repeat it', async () => {
    const locks = await afterRegularRun({ catchUp: '12h' }, () => starts.length > 1 && fail());
    await locks.runJob(NAME);
    await pass(130_000);
    expect([starts, await incomplete()]).toMatchObject([[DUE, DUE], { result: 'failed', requested: true }]);
  });

  it('reports a failed extra run until the next scheduled run', async () => {
    const bill = () => starts.push(new Date()) === 2 && fail();
    const { app } = await world.start(jobClass(NAME, [Cron('0 * * * *', UTC), WithLock('billing')], bill));
    await passUntil(DUE, 10_000);
    await app.get(LockManager).runJob(NAME);
    await pass(130_000);
    expect(world.linesWith(`An extra run of ${NAME}`)).toHaveLength(1);
    expect(await incomplete()).toMatchObject({ result: 'failed', requested: true });
    expect((await command('--check')).code).toBe(EXIT.needsAction);
    await pass(3_600_000);
    expect([await incomplete(), (await command('--check')).code]).toEqual([undefined, EXIT.ok]);
  });

  it('keeps the alert of a failed run for a time that is not done', async () => {
    await (await afterRegularRun({}, fail)).runJob(NAME);
    await pass(130_000);
    expect((await command('--check')).code).toBe(EXIT.needsAction);
  });

  it.each([
    [0, 'a completed time', () => undefined],
    [1, 'a failed time', failOnce],
  ])('logs %i warnings about its success for %s', async (count, _, work) => {
    await (await afterRegularRun({}, work)).runJob(NAME);
    await pass(5000);
    expect([starts.length, world.linesWith('is now completed').length]).toEqual([2, count]);
  });

  it('stores nothing for a paused job', async () => {
    const locks = await afterRegularRun();
    await world.operator.pauseJob(NAME);
    expect(await locks.runJob(NAME)).toBe('paused');
    expect(await command('--run')).toMatchObject({ code: EXIT.notFound, said: expect.stringContaining('paused') });
    await world.operator.resumeJob(NAME);
    await pass(130_000);
    expect(starts).toEqual([DUE]);
  });

  it('calls no run missed while its request waits, and moves the last success', async () => {
    const locks = await afterRegularRun();
    holdKey(5000);
    await pass(100);
    await locks.runJob(NAME);
    const [waiting] = await world.operator.jobs();
    expect([waiting!.incomplete, waiting!.requested]).toEqual([undefined, DUE]);
    expect(await command('--check')).toMatchObject({ code: EXIT.ok, said: expect.stringContaining(' requested ') });
    await pass(10_000);
    const [done] = await world.operator.jobs();
    expect([done!.requested, starts]).toEqual([undefined, [DUE, DUE]]);
    expect(Number(done!.lastSuccess)).toBeGreaterThan(Number(waiting!.lastSuccess));
  });

  it('does not move the last success with the retry of an earlier time', async () => {
    const locks = await afterRegularRun();
    const [before] = await locks.jobs();
    await locks.retryJob(NAME, { at: LAST_MONTH });
    await pass(10_000);
    expect([starts, (await locks.jobs())[0]!.lastSuccess]).toEqual([[DUE, LAST_MONTH], before!.lastSuccess]);
  });

  it('can be withdrawn while it waits', async () => {
    await afterRegularRun();
    await world.operator.runJob(NAME);
    expect(await world.operator.resolveJob(NAME)).toBe(true);
    await pass(130_000);
    expect(starts).toEqual([DUE]);
  });

  it('runs a paused job once with `evenIfPaused`, and leaves other requests waiting', async () => {
    const locks = await afterRegularRun({}, failOnce);
    await locks.pauseJob(NAME);
    await locks.retryJob(NAME, { at: LAST_MONTH });
    expect(await locks.runJob(NAME, { evenIfPaused: true })).toBe('started');
    await pass(130_000);
    const [job] = await locks.jobs();
    expect([starts, job!.notDone, job!.paused]).toEqual([[DUE, DUE], undefined, expect.anything()]);
    await locks.resumeJob(NAME);
    await pass(130_000);
    expect(starts).toEqual([DUE, DUE, LAST_MONTH]);
  });

  it('runs the latest time of a pause with --even-if-paused, and no later one', async () => {
    await start();
    await pass(3000);
    await world.operator.pauseJob(NAME);
    await passUntil(DUE, 10_000);
    expect(await command('--run', '--even-if-paused')).toEqual({
      code: EXIT.ok,
      said: expect.stringMatching(/Within a minute.*stays paused/),
    });
    expect(await incomplete()).toBeUndefined();
    await pass(130_000);
    await world.operator.resumeJob(NAME);
    await pass(130_000);
    expect([starts, await incomplete()]).toEqual([[DUE], undefined]);
    expect(() => parseArguments(['jobs', NAME, '--even-if-paused'])).toThrow('requires --run');
    await expect(world.operator.runJob(NAME, { evenIfPaused: 'no' as never })).rejects.toThrow('true or false');
  });

  it('refuses an unknown name, and a job without scheduled times', async () => {
    await world.start(jobClass('Jobs.poll', [Interval(5000), WithLock('poll')], () => undefined));
    await pass(6000);
    await expect(world.operator.runJob('Jobs.pol')).rejects.toThrow('give a `name` from `jobs()`');
    await expect(world.operator.runJob('Jobs.poll')).rejects.toThrow('Call the method yourself');
  });

  it('is behind --run and the button of the dashboard', async () => {
    const monitor = new LockMonitor(await afterRegularRun(), { release: true, log: () => undefined });
    expect(await command('--run')).toMatchObject({ code: EXIT.ok, said: expect.stringContaining('Within a minute') });
    await pass(66_000);
    expect(await monitor.changeJob({ action: 'run', name: NAME })).toEqual({ outcome: 'started' });
    expect(await monitor.changeJob({ action: 'run', name: 'other' })).toMatchObject({ outcome: 'refused' });
    monitor.close();
    await pass(1000);
    expect(starts).toEqual([DUE, DUE, DUE]);
  });
});

describe('--at with a time outside the schedule', () => {
  const NEAREST = 'The last scheduled time before it that has passed is 2030-01-01 03:00:00 UTC.';

  it.each([
    '--retry --at 2030-01-01T03:00:05Z',
    '--retry --at 2030-01-01T03:00:05Z --if-incomplete',
    '--retry --at 2030-01-01T04:00Z',
    '--resolve --at 2030-01-01T04:00Z',
  ])('names the scheduled time before it: %s', async (line) => {
    await afterRegularRun({}, fail);
    const { said } = await command(...line.split(' ')).catch((error: Error) => ({ said: error.message }));
    expect(said).toContain(NEAREST);
  });

  it('does not advise to repeat the request without --if-incomplete', async () => {
    await afterRegularRun();
    await expect(command('--retry', '--at', '2029-12-20T12:06:55Z', '--if-incomplete')).rejects.toThrow(
      'is not in the schedule of the job',
    );
  });

  it('names no other time for one of the schedule', async () => {
    await afterRegularRun({}, fail);
    expect((await command('--retry', '--at', DUE.toISOString())).said).not.toContain('scheduled time before');
  });
});

import { describe, expect, it } from '@jest/globals';
import { SchedulerRegistry } from '@nestjs/schedule';
import { CronTime } from 'cron';
import { pass } from '../../../../support/locks/job-application.js';
import { crashDuringRun, cronJob, expectEnd, follow, NAME, passUntil, readJobs, readLog } from './operator.js';
import { run, stopAll, work, world, type Instance } from './operator.js';

const { start } = world;

/** Five and ten minutes after `DUE`. */
const [CANARY, USUAL] = ['5 3 * * *', '10 3 * * *'];
const MINUTE = 60_000;
const TWO_RUNS = `for 2030-01-01 03:05:00 UTC with another schedule (${CANARY}) than this instance has (${USUAL}), and starts here at 2030-01-01 03:10:00 UTC`;
const startWith = (schedule: string) => start(cronJob(schedule, { catchUp: '3d' }));

/** Registers the schedule of the canary, and leaves before its time. */
async function visitWithCanary(): Promise<void> {
  const canary = await startWith(CANARY);
  await pass(2000);
  await stopAll(canary);
}

/** Follows the warning about two runs, and expects that only the first time has had one. */
async function pauseSecondRun(report: string, instance: Instance): Promise<void> {
  expect(await run('jobs')).toMatch(/ done /);
  await follow(report, '--pause');
  await passUntil(11 * MINUTE);
  await follow(report, '--resume');
  await expectEnd(instance);
  expect(work.done).toEqual(['5']);
}

export function twoSchedules(): void {
  describe('beside a canary with another schedule:', () => {
    it('--pause and --resume, if it has run', async () => {
      const server = await startWith(USUAL);
      const canary = await startWith(CANARY);
      await passUntil(7 * MINUTE);
      expect(world.lines).toHaveLength(1);
      const report = readLog(TWO_RUNS);
      await stopAll(canary);
      await pauseSecondRun(report, server);
    });

    it('one schedule for all, if the next time is far away', async () => {
      const server = await startWith('0 20 * * *');
      const canary = await startWith(CANARY);
      await passUntil(7 * MINUTE);
      expect(readLog('Give all instances the same schedule')).not.toContain('--pause');
      await stopAll(server);
      await expectEnd(canary);
      expect(work.done).toEqual(['5']);
    });

    it('--retry, and then --pause, if it has crashed in its run', async () => {
      const server = await startWith(USUAL);
      await crashDuringRun(await startWith(CANARY), 5 * MINUTE);
      await passUntil(7 * MINUTE);
      const report = readLog(TWO_RUNS);
      await follow(await readJobs(`has also had another schedule (${CANARY})`), '--retry');
      await pass(10_000);
      await pauseSecondRun(report, server);
    });

    it('--resolve, if its run has made the others skip their time', async () => {
      const server = await start(cronJob('40 3 * * *', { catchUp: '3d' }));
      const canary = await startWith('39 3 * * *');
      work.durationMs = 2 * MINUTE;
      await passUntil(42 * MINUTE);
      await stopAll(canary);
      await pass(70_000);
      await follow(await readJobs('had not ended. The job has also had another schedule (39 3 * * *)'), '--resolve');
      await expectEnd(server);
      expect(work.done).toEqual(['39']);
    });

    it('nothing, if it returns after its time', async () => {
      const server = await startWith(USUAL);
      await pass(2000);
      await visitWithCanary();
      await passUntil(6 * MINUTE);
      const canary = await startWith(CANARY);
      await pass(10_000);
      expect(world.lines).toEqual([]);
      await stopAll(canary);
      await passUntil(11 * MINUTE);
      await expectEnd(server);
      expect(work.done).toEqual(['10']);
    });
  });

  describe('after a change of the schedule:', () => {
    async function runWithEarlierTime(): Promise<Instance> {
      const before = await startWith(CANARY);
      await passUntil(6 * MINUTE);
      return before;
    }

    it('--pause and --resume, for a deployment between both times', async () => {
      await stopAll(await runWithEarlierTime());
      const server = await startWith(USUAL);
      await passUntil(9 * MINUTE);
      expect(world.lines).toHaveLength(1);
      await pauseSecondRun(readLog(TWO_RUNS), server);
    });

    it('--pause and --resume, for `setTime()` between both times', async () => {
      const server = await runWithEarlierTime();
      server.app.get(SchedulerRegistry).getCronJob(NAME).setTime(new CronTime(USUAL, 'UTC'));
      await passUntil(9 * MINUTE);
      await pauseSecondRun(readLog(TWO_RUNS), server);
    });

    it('a warning, if only the time zone has changed', async () => {
      const server = await runWithEarlierTime();
      server.app.get(SchedulerRegistry).getCronJob(NAME).setTime(new CronTime(CANARY, 'Etc/GMT+1'));
      await passUntil(9 * MINUTE);
      readLog(`(${CANARY} in UTC) than this instance has (${CANARY}), and starts here at 2030-01-01 04:05:00 UTC`);
    });

    it('nothing, while `catchUp` waits for instances with the previous one', async () => {
      const before = await startWith(USUAL);
      await passUntil(4.5 * MINUTE);
      await stopAll(before);
      await visitWithCanary();
      await passUntil(5.1 * MINUTE);
      const server = await startWith(CANARY);
      await pass(5000);
      readLog(`unless one with the other schedule (${USUAL}) is still running`);
      await expectEnd(server);
      expect(work.done).toEqual(['5']);
    });
  });

  describe('nothing, because there is no warning about two schedules', () => {
    it.each([
      ['a later time that has passed', USUAL, 11],
      ['an earlier time', '0 3 * * *', 6],
      ['a time that is half a period later', '5 15 * * *', 6],
    ])('for a deployment with %s', async (_, schedule, minutes) => {
      const before = await startWith(CANARY);
      await passUntil(minutes * MINUTE);
      await stopAll(before);
      await startWith(schedule);
      await pass(3 * MINUTE);
      expect([world.lines, work.done]).toEqual([[], ['5']]);
    });

    it('for a job that is paused already', async () => {
      const before = await startWith(CANARY);
      await passUntil(6 * MINUTE);
      await run('jobs', NAME, '--pause');
      await stopAll(before);
      await startWith(USUAL);
      await passUntil(9 * MINUTE);
      expect(world.lines).toEqual([]);
    });

    it('for a frequent job, during a deployment', async () => {
      await startWith('*/10 * * * *');
      await startWith('5-59/10 * * * *');
      await passUntil(12 * MINUTE);
      expect([world.lines, work.done]).toEqual([[], ['0', '5', '10']]);
    });
  });
}

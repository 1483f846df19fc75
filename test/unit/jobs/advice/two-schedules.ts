import { describe, expect, it } from '@jest/globals';
import { SchedulerRegistry } from '@nestjs/schedule';
import { CronTime } from 'cron';
import { pass } from '../job-application.js';
import { cronJob, expectEnd, follow, NAME, passUntil, readLog, stopAll, work, world } from './operator.js';

const { start } = world;

/** Five and ten minutes after `DUE`. */
const [CANARY, USUAL] = ['5 3 * * *', '10 3 * * *'];
const MINUTE = 60_000;
const startWith = (schedule: string) => start(cronJob(schedule, { catchUp: '3d' }));

export function twoSchedules(): void {
  describe('beside a canary with another schedule:', () => {
    it('--pause and --resume, if it has run', async () => {
      const server = await startWith(USUAL);
      const canary = await startWith(CANARY);
      await passUntil(7 * MINUTE);
      expect(world.lines).toHaveLength(1);
      const report = readLog(
        `for 2030-01-01 03:05:00 UTC with another schedule (${CANARY}) than this one has (${USUAL})`,
      );
      await stopAll(canary);
      await follow(report, '--pause');
      await passUntil(11 * MINUTE);
      await follow(report, '--resume');
      await expectEnd(server);
      expect(work.done).toEqual(['5']);
    });

    it('--resolve, if it returns after its time', async () => {
      const server = await startWith(USUAL);
      await pass(2000);
      const firstCanary = await startWith(CANARY);
      await pass(2000);
      await stopAll(firstCanary);
      await passUntil(6 * MINUTE);
      const canary = await startWith(CANARY);
      await pass(10_000);
      await follow(readLog(`has also had another schedule (${USUAL})`), '--resolve');
      await stopAll(canary);
      await passUntil(11 * MINUTE);
      await expectEnd(server);
      expect(work.done).toEqual(['10']);
    });
  });

  describe('nothing, because there is no warning about two schedules', () => {
    it('for a deployment after the run', async () => {
      const before = await startWith(CANARY);
      await passUntil(6 * MINUTE);
      await stopAll(before);
      await startWith(USUAL);
      await passUntil(9 * MINUTE);
      expect([world.lines, work.done]).toEqual([[], ['5']]);
    });

    it('for `setTime()` after the run', async () => {
      const { app } = await startWith(CANARY);
      await passUntil(6 * MINUTE);
      app.get(SchedulerRegistry).getCronJob(NAME).setTime(new CronTime(USUAL, 'UTC'));
      await passUntil(9 * MINUTE);
      expect([world.lines, work.done]).toEqual([[], ['5']]);
    });

    it('for a frequent job', async () => {
      await startWith('*/10 * * * *');
      await startWith('5-59/10 * * * *');
      await passUntil(12 * MINUTE);
      expect([world.lines, work.done]).toEqual([[], ['0', '5', '10']]);
    });
  });
}

import { describe, expect, it } from '@jest/globals';
import { Cron } from '@nestjs/schedule';
import { LockUnavailableError, WithLock, type LockStore } from 'nestjs-fenced-lock';
import { withMethods } from '../../../../support/locks/manual-locks.js';
import { onTestFinished } from '../../../../support/on-test-finished.js';
import { jobClass, pass, UTC } from '../../../../support/locks/job-application.js';
import {
  bill,
  cronJob,
  EACH_MINUTE,
  expectEnd,
  PERIOD_MS,
  KEY,
  NAME,
  PARAMETERS,
  passUntil,
  readLog,
  stopAll,
  work,
  world,
} from './operator.js';

const { start } = world;

export function configuration(): void {
  describe('in the configuration:', () => {
    it('a `timeZone`, if instances in different zones start together', async () => {
      const { timeZone } = Intl.DateTimeFormat().resolvedOptions();
      onTestFinished(() => (process.env.TZ = timeZone));
      const startInBothZones = async (options = {}) => {
        const instances = [];
        for (const zone of ['Asia/Kolkata', 'Asia/Kathmandu']) {
          process.env.TZ = zone;
          // That is one minute after `DUE` in Kathmandu, and 15 minutes later in Kolkata.
          const decorators = [Cron('46 8 * * *', options), WithLock(KEY, { catchUp: '1d' })];
          instances.push(await start(jobClass(NAME, decorators, bill, PARAMETERS)));
          await pass(500);
        }
        await pass(1000);
        return instances;
      };
      const before = await startInBothZones();
      readLog('Add the `timeZone`');
      await stopAll(...before);
      const [instance] = await startInBothZones({ timeZone: 'Asia/Kathmandu' });
      await passUntil(PERIOD_MS);
      expect([world.lines, work.done]).toEqual([[], ['1']]);
      await expectEnd(instance!);
    });

    it('one provider for a job that is registered twice', async () => {
      const Billing = jobClass(NAME, [Cron(EACH_MINUTE, UTC), WithLock(KEY)], bill, PARAMETERS);
      const first = await start([Billing, { provide: 'again', useClass: Billing } as never]);
      await passUntil(5000);
      readLog('more than once');
      await stopAll(first);
      const second = await start(Billing);
      expect(world.lines).toEqual([]);
      await expectEnd(second);
      expect(work.done).toEqual(['0', '1', '2']);
    });

    it('repairing a store that records no runs, and keeping the instance running', async () => {
      let isBroken = true;
      const error = new LockUnavailableError('', [{ node: 'postgres', reason: 'no table', permanent: true }]);
      const store: LockStore = withMethods(world.memory, {
        appendToLog: (...args) => (isBroken ? Promise.reject(error) : world.memory.appendToLog(...args)),
      });
      const instance = await start(cronJob('*/10 * * * *'), { store });
      await passUntil(5000);
      expect(readLog('are not recorded')).toMatch(/no table.*keep this instance running/);
      isBroken = false;
      await pass(120_000);
      readLog('are recorded again');
      await passUntil(600_000);
      await expectEnd(instance);
      expect(work.done).toHaveLength(2);
      expect((await world.operator.jobs())[0]!.runs[0]).toMatchObject({ result: 'done' });
    });
  });
}

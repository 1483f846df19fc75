import { describe, expect, it } from '@jest/globals';
import { Cron } from '@nestjs/schedule';
import { WithLock } from 'nestjs-fenced-lock';
import { PHRASES } from '../../../../support/phrases.js';
import { DUE, jobClass, MONTHLY, pass, UTC } from '../../../../support/locks/job-application.js';
import {
  alertsOf,
  bill,
  cronJob,
  expectEnd,
  follow,
  followAt,
  KEY,
  NAME,
  PARAMETERS,
  passUntil,
  PERIOD_MS,
  RARE,
  readError,
  readJobs,
  readLog,
  run,
  stopAll,
  work,
  world,
} from './operator.js';

const { start } = world;
const minutes = (count: number) => new Date(Number(DUE) + count * 60_000);

/** Runs the job for `DUE`, and has no instance until shortly after `periods` further times. */
async function stayAway(periods: number, options = {}) {
  const first = await start(cronJob(RARE, options));
  await passUntil(5000);
  await stopAll(first);
  await passUntil(periods * PERIOD_MS + 10_000);
}

export function owedTimes(): void {
  describe('--retry --at', () => {
    it('for missed times that a later run has passed', async () => {
      await stayAway(3);
      await passUntil(4 * PERIOD_MS - 500);
      const instance = await start(cronJob(RARE));
      await pass(70_000);
      await followAt(readLog('each scheduled time from 2030-01-01 03:20:00 UTC to 2030-01-01 04:00:00 UTC'));
      await expectEnd(instance);
      expect(work.done).toEqual(['0', '80', '20', '40', '60']);
    });

    it('for times that `catchUp` has given up', async () => {
      const options = { catchUp: { within: '10m', times: 'all' } } as const;
      await stayAway(3, options);
      const instance = await start(cronJob(RARE, options));
      await pass(10_000);
      await followAt(readLog('each scheduled time from 2030-01-01 03:20:00 UTC to 2030-01-01 03:40:00 UTC'));
      await readJobs('is under way');
      await expectEnd(instance);
      expect(work.done).toEqual(['0', '60', '20', '40']);
    });

    it('for a time of the previous schedule, which ends its warning', async () => {
      await stayAway(1);
      const first = await start(cronJob('5 * * * *'));
      await pass(5000);
      await followAt(readLog('has changed'));
      await expectEnd(first);
      await start(cronJob('5 * * * *'));
      await pass(5000);
      expect([work.done, world.lines]).toEqual([['0', '20'], []]);
    });

    it('with the right time, after one that the job does not have', async () => {
      const instance = await start(cronJob(RARE));
      await passUntil(5000);
      await run('jobs', NAME, '--retry', '--at', minutes(-21).toISOString());
      await pass(70_000);
      await follow(readLog('not a scheduled time of the job'), '--resolve');
      await run('jobs', NAME, '--retry', '--at', minutes(-20).toISOString());
      await expectEnd(instance);
      expect(work.done).toEqual(['0', '-20']);
    });

    it('without any advice if only some of the requests have run', async () => {
      work.durationMs = 10_000;
      const instance = await start(cronJob(RARE));
      await passUntil(15_000);
      const request = (count: number) => world.operator.retryJob(NAME, { at: minutes(-20 * count) });
      for (let count = 1; count <= 10; count++) await request(count);
      while (work.done.length < 4) await pass(1000);
      expect(await request(11)).toBe(true);
      await pass(200_000);
      await expectEnd(instance);
      expect(work.done).toHaveLength(12);
    });

    it('after the oldest of too many requests has run', async () => {
      const instance = await start(cronJob(RARE));
      await passUntil(5000);
      const request = (count: number) => world.operator.retryJob(NAME, { at: minutes(-20 * count) });
      for (let count = 1; count <= 10; count++) await request(count);
      readError(await request(11).catch((error: unknown) => error), 'Wait for its run');
      await pass(70_000);
      await request(11);
      await expectEnd(instance);
      expect(work.done).toHaveLength(12);
    });
  });

  describe('for a start that does not come:', () => {
    const CATCH_UP = { catchUp: '1d', maxHold: '3s' } as const;

    it('a restart of the process whose attempt hangs', async () => {
      const first = await start(
        jobClass(
          NAME,
          [Cron(MONTHLY, { name: NAME, ...UTC }), WithLock(KEY, CATCH_UP)],
          () => new Promise(() => undefined),
        ),
      );
      await passUntil(30_000);
      readLog('Restart its process');
      expect(await run('jobs', NAME, '--retry')).toContain(PHRASES.hangingAttempt);
      await stopAll(first);
      await expectEnd(await start(cronJob(MONTHLY, CATCH_UP)));
      expect(work.done).toEqual(['0']);
    });

    it('--resolve, if a decorator keeps each call from the method', async () => {
      const Disabled: MethodDecorator = (_, __, descriptor: PropertyDescriptor) =>
        void (descriptor.value = async () => undefined);
      const instance = await start(
        jobClass(NAME, [Cron(MONTHLY, UTC), Disabled, WithLock(KEY, CATCH_UP)], bill, PARAMETERS),
      );
      await passUntil(140_000);
      expect(await alertsOf(instance)).toEqual([NAME]);
      await follow(readLog('has not for two minutes'), '--resolve');
      await expectEnd(instance);
    });

    it('waiting, if the run is only delayed', async () => {
      const instance = await start(cronJob(MONTHLY));
      await pass(2000);
      instance.store.fail('acquire', 'reject');
      await pass(20_000);
      expect(await readJobs('it is delayed')).not.toContain('--retry');
      instance.store.heal();
      await expectEnd(instance);
      expect(work.done).toEqual(['0']);
    });
  });
}

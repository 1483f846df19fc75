import { describe, expect, it, jest } from '@jest/globals';
import { Cron } from '@nestjs/schedule';
import { WithLock, type WithLockDecoratorOptions } from 'nestjs-fenced-lock';
import { setImmediate } from 'node:timers/promises';
import { JobIdentities } from '../../../../lib/jobs/job-identity.js';
import { JobWarnings } from '../../../../lib/jobs/reporting/job-warnings.js';
import { PHRASES } from '../../../support/phrases.js';
import { jobClass, pass, setUpApplications, UTC } from '../../../support/locks/job-application.js';

const world = setUpApplications();
const HOUR_MS = 3_600_000;

/** Many jobs are checked in several turns of the event loop, for which fake timers don't wait. */
async function passWithTurns(seconds: number): Promise<void> {
  for (let second = 0; second < seconds; second++) {
    await pass(1000);
    for (let turn = 0; turn < 60; turn++) await setImmediate();
  }
}

/** Registers hourly jobs, and lets them miss six times. Returns the function that starts them again. */
async function stayDown(count: number, options: WithLockDecoratorOptions = {}, body = jest.fn()) {
  const toJob = (index: number) =>
    jobClass(`Job${index}.run`, [Cron('30 * * * *', UTC), WithLock(`job:${index}`, options)], body);
  const start = () => world.start(Array.from({ length: count }, (_, index) => toJob(index)));
  const first = await start();
  await passWithTurns(3);
  await first.stop();
  jest.setSystemTime(Date.now() + 6 * HOUR_MS);
  return start;
}

describe('After a downtime of many jobs', () => {
  it('a run that is caught up does not look at each other job', async () => {
    const [count, body] = [20, jest.fn()];
    const start = await stayDown(count, { catchUp: '1h' }, body);
    await start();
    const identify = jest.spyOn(JobIdentities.prototype, 'identify');
    await passWithTurns(3);
    expect(body).toHaveBeenCalledTimes(count);
    expect(identify.mock.calls.length).toBeLessThan(count * count);
  });

  it('an instance that stops between two slices of the warnings leaves them to the next one', async () => {
    const start = await stayDown(30);
    const { app } = await start();
    const report = Reflect.get(JobWarnings.prototype, 'report');
    let closed: Promise<void> | undefined;
    jest.spyOn(JobWarnings.prototype, 'report').mockImplementationOnce(function (this: JobWarnings, ...args) {
      closed = app.close();
      return report.apply(this, args);
    });
    await passWithTurns(3);
    await expect(closed).resolves.toBeUndefined();
    expect(world.lines).toEqual([]);
    await start();
    await passWithTurns(3);
    expect(world.linesWith(PHRASES.severalMissed)).toEqual([expect.stringContaining('Job0.run (2030-01-01 03:30')]);
  });
});

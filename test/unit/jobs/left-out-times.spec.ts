import { describe, expect, it } from '@jest/globals';
import { Cron } from '@nestjs/schedule';
import { ScheduledTime, WithLock, type WithLockDecoratorOptions } from 'nestjs-fenced-lock';
import { jobs } from '../../../lib/cli/job-commands.js';
import { parseArguments } from '../../../lib/cli/usage.js';
import { DUE, jobClass, pass, passUntil, setUpApplications, UTC } from '../../support/locks/job-application.js';

const world = setUpApplications();
const NAME = 'Invoices.send';

/** An API with `disabled` replaces the worker just before `DUE`, and the next worker starts `lateMs` after it. */
async function deploy(lateMs: number, options: WithLockDecoratorOptions = { catchUp: '12h' }, schedule = '0 3 * * *') {
  const starts: Date[] = [];
  const start = (disabled: boolean) => {
    const decorators = [Cron(schedule, { ...UTC, disabled }), WithLock('invoices', options)];
    return world.start(jobClass(NAME, decorators, (time: Date) => starts.push(time), [ScheduledTime()]));
  };
  const worker = await start(false);
  await pass(2000);
  await worker.stop();
  await start(true);
  await passUntil(DUE, lateMs);
  await start(false);
  await pass(5000);
  await start(false);
  await pass(5000);
  return starts;
}

describe('A job that an instance with `disabled` has switched off for a short time', () => {
  it('starts nothing, but gets one warning whose command makes the run once', async () => {
    const starts = await deploy(5000);
    await pass(130_000);
    expect([starts, world.lines]).toEqual([
      [],
      [expect.stringMatching(/run for 2030-01-01 03:00:00 UTC.*cronJobs: false/)],
    ]);
    expect((await world.operator.jobs())[0]).not.toHaveProperty('notDone');
    const words = /`\S+ (jobs .*?)`/.exec(world.lines[0]!)![1]!.replaceAll('"', '').split(' ');
    for (let round = 0; round < 2; round++) {
      await jobs(world.operator, parseArguments(words)!, () => {});
      await pass(70_000);
      expect(starts).toEqual([DUE]);
    }
  });

  it('names the first and the last of several times, also if a run comes before the first check', async () => {
    await deploy(179_500, { catchUp: '12h' }, '* * * * *');
    expect(world.lines).toEqual([expect.stringContaining('from 2030-01-01 03:00:00 UTC to 2030-01-01 03:02:00 UTC')]);
  });

  it.each([
    ['after more than 15 minutes', 16 * 60_000, { catchUp: '12h' }],
    ['without `catchUp`', 5000, {}],
    ['if no run was due', -2000, { catchUp: '12h' }],
  ] as const)('gets no warning %s', async (_, lateMs, options) => {
    await deploy(lateMs, options);
    expect(world.lines).toEqual([]);
  });
});

import { describe, expect, it, jest } from '@jest/globals';
import { HANGING_ADVICE } from '../../../../lib/jobs/hanging-advice.js';
import { DUE, MONTHLY, pass } from '../../../support/locks/job-application.js';
import { cronJob, EACH_MINUTE, passUntil, readJobs, readLog, work, world } from './advice/operator.js';
import { jobs } from '../../../../lib/cli/job-commands.js';
import { parseArguments } from '../../../../lib/cli/usage.js';

const HOUR_MS = 3_600_000;

describe('After a machine has slept through a scheduled time, the advised retry runs the job once', () => {
  it.each([
    ['before the late timer', 0],
    ['after the late timer', 600_000],
  ])('%s', async (_, delayMs) => {
    jest.setSystemTime(Number(DUE) - 300_000);
    await world.start(cronJob(MONTHLY));
    await pass(10_000);
    // Timers stand still while a machine sleeps.
    jest.setSystemTime(Number(DUE) + HOUR_MS);
    await pass(70_000);
    const [, command] = /`node_modules\/\.bin\/nestjs-fenced-lock (jobs [^`]*--retry[^`]*)`/.exec(readLog('--retry'))!;
    expect(work.done).toEqual([]);

    await pass(delayMs);
    await jobs(world.operator, parseArguments(command!.split(' '))!, () => undefined);
    await pass(600_000);
    expect(work.done).toEqual(['0']);
  });
});

describe('The report about an overdue job', () => {
  it('has no advice for a hang if its runs fail, and one of them has just started', async () => {
    Object.assign(work, { isBroken: true, durationMs: 55_000 });
    await world.start(cronJob(EACH_MINUTE));
    await passUntil(250_000);
    for (const report of [readLog('is overdue'), await readJobs('is overdue')]) {
      expect(report).toContain('RangeError');
      expect(report).not.toContain(HANGING_ADVICE);
    }
  });

  it('has that advice if one run does not end', async () => {
    work.durationMs = 1e9;
    await world.start(cronJob(EACH_MINUTE));
    await passUntil(250_000);
    for (const report of [readLog('is overdue'), await readJobs('is overdue')])
      expect(report).toContain(HANGING_ADVICE);
  });
});

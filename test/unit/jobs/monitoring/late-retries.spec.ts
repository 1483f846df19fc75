import { beforeEach, describe, expect, it } from '@jest/globals';
import { Cron } from '@nestjs/schedule';
import { ScheduledTime, WithLock, type WithLockDecoratorOptions } from 'nestjs-fenced-lock';
import { DUE, jobClass, pass, setUpApplications, sleep, UTC } from '../../../support/locks/job-application.js';

const world = setUpApplications();
const { linesWith, start } = world;
const NAME = 'Billing.bill';
const EVERY_20_MINUTES = '*/20 * * * *';
const MINUTE_MS = 60_000;
let failingTimes: Date[];
let runMs: number;

beforeEach(() => {
  failingTimes = [DUE];
  runMs = 100;
});

function job(schedule: string, options: WithLockDecoratorOptions = {}) {
  const bill = async (time: Date) => {
    await sleep(runMs);
    if (failingTimes.some((failing) => Number(failing) === Number(time))) throw new RangeError();
  };
  return jobClass(NAME, [Cron(schedule, UTC), WithLock('billing', options)], bill, [ScheduledTime()]);
}

const atMinute = (minute: number) => new Date(Number(DUE) + minute * MINUTE_MS);
const passUntilMinute = (minute: number) => pass(Number(atMinute(minute)) - Date.now());

describe('A retry that lasts beyond the next scheduled time', () => {
  async function retryAtMinute(minute: number) {
    await passUntilMinute(minute);
    runMs = 4 * MINUTE_MS;
    await world.operator.retryJob(NAME);
  }

  it('is named once if it fails', async () => {
    await start(job(EVERY_20_MINUTES));
    await retryAtMinute(18);
    await passUntilMinute(25);
    expect(linesWith('03:00:00 UTC was not completed')).toHaveLength(1);
  });

  it('is named if it fails after an operator has resolved the skipped time', async () => {
    await start(job(EVERY_20_MINUTES));
    await retryAtMinute(18);
    await passUntilMinute(21);
    expect(await world.operator.resolveJob(NAME, atMinute(20))).toBe(true);
    await passUntilMinute(25);
    expect(linesWith('03:00:00 UTC was not completed')).toHaveLength(1);
  });

  it('is named if it fails, although its first failure was too similar to an earlier one for a warning', async () => {
    failingTimes = [DUE, atMinute(20)];
    await start(job(EVERY_20_MINUTES));
    await retryAtMinute(38);
    await passUntilMinute(45);
    expect(linesWith('03:20:00 UTC was not completed')).toHaveLength(1);
  });

  it('keeps the limit on the warnings of a frequent job', async () => {
    failingTimes = [DUE, atMinute(5)];
    await start(job('*/5 * * * *'));
    await retryAtMinute(8);
    await passUntilMinute(14);
    expect(linesWith('03:05:00 UTC was not completed')).toEqual([]);
  });

  it('is named by another instance if its own crashes', async () => {
    const first = await start(job(EVERY_20_MINUTES));
    await passUntilMinute(16);
    const second = await start(job(EVERY_20_MINUTES));
    await passUntilMinute(17);
    second.store.fail('acquire', 'hang');
    await retryAtMinute(18);
    await passUntilMinute(21);
    first.crash();
    await passUntilMinute(25);
    expect(linesWith('03:00:00 UTC was not completed. ')).toContainEqual(expect.stringContaining('has crashed'));
  });

  it('is not named if it succeeds', async () => {
    await start(job(EVERY_20_MINUTES));
    await retryAtMinute(18);
    failingTimes = [];
    await passUntilMinute(25);
    expect([linesWith('03:00:00 UTC was not completed'), linesWith('is now completed').length]).toEqual([[], 1]);
  });
});

describe('A retry that is requested in a downtime, after the next scheduled time,', () => {
  async function requestInDowntime() {
    const first = await start(job(EVERY_20_MINUTES));
    await passUntilMinute(1);
    await first.stop();
    await passUntilMinute(22);
    await world.operator.retryJob(NAME, { at: DUE });
    world.lines.length = 0;
  }

  it('gets no warning that its run does not start again', async () => {
    await requestInDowntime();
    failingTimes = [];
    await start(job(EVERY_20_MINUTES));
    await passUntilMinute(25);
    expect([linesWith('03:00:00 UTC was not completed'), linesWith('is now completed').length]).toEqual([[], 1]);
  });

  it('is named if it fails', async () => {
    await requestInDowntime();
    await start(job(EVERY_20_MINUTES));
    await passUntilMinute(25);
    expect(linesWith('03:00:00 UTC is not completed: it has failed')).toHaveLength(1);
  });
});

describe('A time that a long retry holds up beyond the window of `catchUp`', () => {
  it('is named although the job is overdue', async () => {
    await start(job(EVERY_20_MINUTES, { catchUp: '10m' }));
    await passUntilMinute(18);
    runMs = 15 * MINUTE_MS;
    await world.operator.retryJob(NAME);
    await passUntilMinute(35);
    expect(linesWith('is overdue')).not.toEqual([]);
    expect(linesWith('--retry --at 2030-01-01T03:20:00.000Z')).toHaveLength(1);
  });
});

describe('A run that hangs after failures have made the job overdue', () => {
  it('is named with its process', async () => {
    failingTimes = [atMinute(20), atMinute(40)];
    await start(job(EVERY_20_MINUTES));
    await passUntilMinute(55);
    runMs = 30 * MINUTE_MS;
    await passUntilMinute(85);
    expect(linesWith('04:00:00 UTC on ')).toEqual([expect.stringContaining(`(pid ${process.pid}), and has not ended`)]);
  });
});

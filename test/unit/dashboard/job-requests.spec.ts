import { afterEach, beforeEach, describe, expect, it, jest } from '@jest/globals';
import { Cron } from '@nestjs/schedule';
import { LockOptionsError, ScheduledTime, WithLock, type WithLockDecoratorOptions } from 'nestjs-fenced-lock';
import { toJobRow } from '../../../lib/dashboard/job-row.js';
import { LockMonitor } from '../../../lib/dashboard/lock-monitor.js';
import { hasProblem } from '../../../lib/dashboard/page/job-problem.js';
import { jobClass, pass, passUntil, setUpApplications, sleep, UTC } from '../../support/locks/job-application.js';

const world = setUpApplications();
const name = 'Billing.bill';
let monitor: LockMonitor;
let logged: string[];
let billed: number[];
let isFailing: boolean;

beforeEach(() => {
  [logged, billed, isFailing] = [[], [], false];
  monitor = new LockMonitor(world.operator, { release: true, log: (message) => logged.push(message) });
});
afterEach(() => monitor.close());

const hour = (number: number) => Date.UTC(2030, 0, 1, number);
const retry = (at: number) => monitor.changeJob({ action: 'retry', name, at });

async function readRow() {
  await world.operator.jobs();
  return toJobRow((await world.operator.recentJobs())[0]!, '');
}

function deploy(options: WithLockDecoratorOptions = {}) {
  async function bill(time: Date) {
    await sleep(100);
    if (isFailing) throw new RangeError();
    billed.push(time.getUTCHours());
  }
  return world.start(jobClass(name, [Cron('0 * * * *', UTC), WithLock('billing', options)], bill, [ScheduledTime()]));
}

/** The job runs at 03:00 and 07:00, and no instance exists at the three times between them. */
async function missThreeTimes(options?: WithLockDecoratorOptions) {
  const first = await deploy(options);
  await passUntil(hour(3) + 2000);
  await first.stop();
  jest.setSystemTime(hour(7) - 120_000);
  const second = await deploy(options);
  await passUntil(hour(7) + 60_000);
  return second;
}

describe('The times that are not done, on the dashboard', () => {
  it('are no problem of the job, and can be retried and resolved', async () => {
    await missThreeTimes();
    const row = await readRow();
    expect(row.notDone).toMatchObject([{ first: hour(4), last: hour(6), count: 3, result: 'missed', canRetry: true }]);
    expect(hasProblem(row)).toBe(false);

    expect(await retry(hour(4))).toEqual({ outcome: 'recorded' });
    await pass(70_000);
    const { notDone, runs } = await readRow();
    expect(notDone).toMatchObject([{ first: hour(5), last: hour(6), count: 2 }]);
    expect(runs.map(({ scheduledAt }) => scheduledAt)).toEqual([hour(4), hour(7), hour(3)]);

    const resolve = { action: 'resolve', name, first: hour(5), last: hour(6) } as const;
    expect(await monitor.changeJob(resolve)).toEqual({ outcome: 'recorded' });
    expect(await monitor.changeJob(resolve)).toEqual({ outcome: 'outdated' });
    expect([(await readRow()).notDone, billed]).toEqual([undefined, [3, 7, 4]]);
    expect(logged).toEqual([
      expect.stringMatching(/retry the run of .* for 2030-01-01T04:00:00.000Z/),
      expect.stringMatching(/resolve the runs of .* from 2030-01-01T05:00:00.000Z to 2030-01-01T06:00:00.000Z/),
    ]);
  });
});

describe('A retry from the dashboard', () => {
  it('starts no completed or resolved time', async () => {
    await missThreeTimes();
    await monitor.changeJob({ action: 'resolve', name, first: hour(5), last: hour(5) });
    for (const time of [3, 5, 7]) expect(await retry(hour(time))).toEqual({ outcome: 'outdated' });
    await pass(70_000);
    expect(billed).toEqual([3, 7]);
  });

  it('is stored with its condition, which an instance checks again before the run', async () => {
    await (await missThreeTimes()).stop();
    await retry(hour(4));
    const [job] = await world.operator.recentJobs();
    expect(job!.record.requests).toMatchObject([{ time: hour(4), state: 'waiting', ifIncomplete: true }]);
  });

  it('is refused for an unknown time, with a command that starts it', async () => {
    await missThreeTimes();
    const { outcome, refusal } = await retry(hour(1));
    expect(outcome).toBe('refused');
    expect(refusal).toMatch(/^It is unknown .*Billing\.bill.* --retry --at 2030-01-01T01:00:00.000Z`\.$/);
    expect(logged).toEqual([]);
  });

  it('is refused with the reason for a time that has only just come', async () => {
    await missThreeTimes();
    await passUntil(hour(8) + 50);
    expect(await retry(hour(8))).toEqual({ outcome: 'refused', refusal: expect.stringContaining('has not ended yet') });
  });

  it('is neither offered nor accepted for a job that cannot be repeated', async () => {
    isFailing = true;
    await deploy({ once: 'january' });
    await passUntil(hour(3) + 60_000);
    const { incomplete, notDone = [] } = await readRow();
    expect([incomplete!.resolveOnly, notDone.some(({ canRetry }) => canRetry)]).toEqual([true, false]);
    expect(await retry(hour(3))).toEqual({ outcome: 'refused', refusal: expect.stringContaining('another way') });
    await expect(monitor.changeJob({ action: 'retry', name, scheduledAt: hour(3) })).rejects.toThrow(LockOptionsError);
  });

  it('is not offered after the requested repeat of a completed time has failed', async () => {
    await missThreeTimes();
    isFailing = true;
    await world.operator.retryJob(name, { at: new Date(hour(3)) });
    await pass(70_000);
    expect(await readRow()).toMatchObject({
      incomplete: { scheduledAt: hour(3), result: 'failed', resolveOnly: true },
      advisedAction: 'resolve',
    });
  });

  it('with `scheduledAt` starts only the incomplete run', async () => {
    await missThreeTimes();
    expect(await monitor.changeJob({ action: 'retry', name, scheduledAt: hour(4) })).toEqual({ outcome: 'outdated' });
  });
});

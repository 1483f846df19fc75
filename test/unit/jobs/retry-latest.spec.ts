import { beforeEach, describe, expect, it, jest } from '@jest/globals';
import { Cron } from '@nestjs/schedule';
import { ScheduledTime, WithLock } from 'nestjs-fenced-lock';
import { DUE, jobClass, pass, setUpApplications, sleep, UTC } from '../../support/locks/job-application.js';

const world = setUpApplications();
const NAME = 'Billing.bill';
const HOUR_MS = 3_600_000;
/** All times are in hours after the first run. */
let started: number[];
let fails: boolean;

const at = (hour: number) => new Date(Number(DUE) + hour * HOUR_MS);

function deploy() {
  async function bill(time: Date) {
    started.push((Number(time) - Number(DUE)) / HOUR_MS);
    await sleep(4000);
    if (fails) throw new RangeError();
  }
  return world.start(jobClass(NAME, [Cron('0 * * * *', UTC), WithLock('billing')], bill, [ScheduledTime()]));
}

/** The job is paused during a downtime, so the latest time gets a request like the earlier ones. */
async function requestInDowntime(...hours: number[]) {
  const first = await deploy();
  await pass(15_000);
  await first.stop();
  jest.setSystemTime(at(2.25));
  started = [];
  await world.operator.pauseJob(NAME);
  for (const hour of hours) await world.operator.retryJob(NAME, { at: at(hour) });
  await deploy();
  await pass(5000);
  await world.operator.resumeJob(NAME);
}

beforeEach(() => {
  started = [];
  fails = false;
});

describe.each([undefined, at(2)])('retryJob(name, %j) for a latest time that has a request', (expected) => {
  async function retry() {
    fails = false;
    const isRequested = await world.operator.retryJob(NAME, expected);
    await pass(120_000);
    return isRequested;
  }

  it('confirms a run that waits behind another request, and starts it once', async () => {
    await requestInDowntime(1, 2);
    expect([await retry(), started]).toEqual([true, [1, 2]]);
  });

  it('repeats a run that has failed after another request', async () => {
    await requestInDowntime(1, 2);
    fails = true;
    await pass(120_000);
    expect([await retry(), started]).toEqual([true, [1, 2, 2]]);
  });

  it('repeats a run that was resolved by mistake', async () => {
    await requestInDowntime(2);
    fails = true;
    await pass(120_000);
    await world.operator.resolveJob(NAME, at(2));
    expect([await retry(), started]).toEqual([true, [2, 2]]);
  });

  it('does not repeat a run in progress', async () => {
    await requestInDowntime(2);
    for (let second = 0; second < 90 && started.length === 0; second++) await pass(1000);
    expect(started).toEqual([2]);
    expect([await retry(), started]).toEqual([false, [2]]);
  });

  it('does not repeat a completed run', async () => {
    await requestInDowntime(2);
    await pass(120_000);
    expect([await retry(), started]).toEqual([false, [2]]);
  });

  it('does not repeat a completed run whose repetition was withdrawn', async () => {
    await requestInDowntime(2);
    await pass(120_000);
    await world.operator.pauseJob(NAME);
    await world.operator.retryJob(NAME, { at: at(2) });
    await world.operator.resolveJob(NAME, at(2));
    await world.operator.resumeJob(NAME);
    expect([await retry(), started]).toEqual([false, [2]]);
  });
});

it('A retry of the latest time still starts after an earlier time has been resolved', async () => {
  fails = true;
  const first = await deploy();
  await pass(15_000);
  await first.stop();
  jest.setSystemTime(Number(at(1)) - 10_000);
  await deploy();
  await pass(15_000);
  await world.operator.pauseJob(NAME);
  await world.operator.retryJob(NAME);
  expect(await world.operator.resolveJob(NAME, at(0))).toBe(true);
  await world.operator.resumeJob(NAME);
  await pass(120_000);
  expect(started).toEqual([0, 1, 1]);
});

describe('A retry of the latest time that is resolved after the next time', () => {
  it.each([false, true])('is not repeated with `ifIncomplete` (downtime: %s)', async (hasDowntime) => {
    fails = true;
    const first = await deploy();
    await pass(15_000);
    if (hasDowntime) await first.stop();
    await world.operator.retryJob(NAME);
    await pass(60_000);
    fails = false;
    await pass(HOUR_MS);
    expect(await world.operator.resolveJob(NAME, at(0))).toBe(true);

    started = [];
    await deploy();
    await pass(5000);
    const isRequested = await world.operator.retryJob(NAME, { at: at(0), ifIncomplete: true });
    await pass(120_000);
    expect([isRequested, started, world.linesWith('was dropped')]).toEqual([false, [], []]);

    await world.operator.retryJob(NAME, { at: at(0) });
    await pass(120_000);
    expect(started).toEqual([0]);
  });
});

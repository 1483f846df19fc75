import { describe, expect, it } from '@jest/globals';
import { Cron } from '@nestjs/schedule';
import { WithLock } from 'nestjs-fenced-lock';
import { DUE, jobClass, pass, setUpApplications, sleep, UTC } from '../../../support/locks/job-application.js';

const world = setUpApplications();
const { linesWith, start } = world;
const MINUTE_MS = 60_000;

function hourlyAt(minute: number, runMs = 100) {
  const options = { catchUp: { within: '1d', times: 'all' } } as const;
  return jobClass('Billing.bill', [Cron(`${minute} * * * *`, UTC), WithLock('billing', options)], () => sleep(runMs));
}

const passUntilMinute = (minute: number) => pass(Number(DUE) + minute * MINUTE_MS - Date.now());
const minuteOf = (time: Date) => (Number(time) - Number(DUE)) / MINUTE_MS;

async function givenUpMinutes(): Promise<number[]> {
  const [job] = await world.operator.jobs();
  return (job!.givenUp ?? []).map(({ scheduledAt }) => minuteOf(scheduledAt));
}

describe("Two schedules of a job with `times: 'all'`", () => {
  it('owe no run for a time that the old one skips because the new one is running', async () => {
    const old = await start(hourlyAt(2, 4 * MINUTE_MS));
    await passUntilMinute(58);
    await start(hourlyAt(0, 4 * MINUTE_MS));
    await passUntilMinute(63);
    await Promise.all([old.stop(), pass(1000)]);
    await passUntilMinute(130);
    expect([await givenUpMinutes(), linesWith('previous schedule')]).toEqual([[], []]);
  });

  it('give up only the times of the deployed one in a downtime, so that resolving a range closes no others', async () => {
    const deployed = await start(hourlyAt(0));
    await passUntilMinute(10);
    const canary = await start(hourlyAt(20));
    await pass(10_000);
    await Promise.all([canary.stop(), deployed.stop(), pass(1000)]);
    await passUntilMinute(210);
    await start(hourlyAt(40));
    await pass(3 * MINUTE_MS);
    expect(new Set((await givenUpMinutes()).map((minute) => minute % 60))).toEqual(new Set([0]));
    expect(linesWith('previous schedule (20 * * * *)')).toHaveLength(1);
  });

  it('give up no time of one that is rolled back before the first run, because the other catches those periods up', async () => {
    await passUntilMinute(25);
    for (const minute of [0, 20]) {
      const instance = await start(hourlyAt(minute));
      await pass(3 * MINUTE_MS);
      await Promise.all([instance.stop(), pass(1000)]);
    }
    await passUntilMinute(210);
    await start(hourlyAt(0));
    await pass(5 * MINUTE_MS);
    expect(await givenUpMinutes()).toEqual([]);
    expect(linesWith('previous schedule (20 * * * *)')).toHaveLength(1);
  });

  it('report the time that one of them misses while they run side by side', async () => {
    const [first] = [await start(hourlyAt(0)), await start(hourlyAt(20))];
    await passUntilMinute(58);
    await Promise.all([first.stop(), pass(1000)]);
    await passUntilMinute(62);
    await start(hourlyAt(0));
    await pass(3 * MINUTE_MS);
    expect(await givenUpMinutes()).toEqual([60]);
  });
});

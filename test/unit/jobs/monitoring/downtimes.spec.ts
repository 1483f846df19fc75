import { beforeEach, describe, expect, it, jest } from '@jest/globals';
import { Cron } from '@nestjs/schedule';
import { ScheduledTime, WithLock, type WithLockDecoratorOptions } from 'nestjs-fenced-lock';
import { DUE, jobClass, pass, setUpApplications, sleep, UTC } from '../../../support/locks/job-application.js';

const world = setUpApplications();
const { linesWith } = world;
const NAME = 'Billing.bill';
const [HOURLY, HALF_PAST] = ['0 * * * *', '30 * * * *'];
const ALL_TIMES = { catchUp: { within: '1d', times: 'all' } } as const;
let billed: string[];

beforeEach(() => void (billed = []));

const at = (time: string) => new Date(`2030-01-01T${time}Z`);
const toText = (time: Date) => time.toISOString().slice(11, 16);
const status = async () => (await world.operator.jobs())[0]!;
const listGivenUp = async () =>
  (await status()).givenUp?.map(({ scheduledAt, range }) => [scheduledAt, range?.last ?? scheduledAt].map(toText));

async function deploy(options: WithLockDecoratorOptions = {}, schedule = HOURLY) {
  const bill = (time: Date) => sleep(100).then(() => billed.push(toText(time)));
  const decorators = [Cron(schedule, UTC), WithLock('billing', options)];
  const instance = await world.start(jobClass(NAME, decorators, bill, [ScheduledTime()]));
  await pass(5000);
  return instance;
}

/** The hourly job runs at 03:00. Then its only instance stops. */
async function runOnce(options?: WithLockDecoratorOptions) {
  const instance = await deploy(options);
  await pass(Number(DUE) + 2000 - Date.now());
  await instance.stop();
}

const stayDownUntil = (time: string) => jest.setSystemTime(at(time));

async function pauseBetween(since: string, until: string) {
  stayDownUntil(since);
  await world.operator.pauseJob(NAME);
  stayDownUntil(until);
  await world.operator.resumeJob(NAME);
}

describe('The times that a downtime has missed', () => {
  it.each([{}, ALL_TIMES])('are named at once, also by a deployment with the options %j', async (options) => {
    await runOnce();
    stayDownUntil('07:10');
    await deploy(options);
    expect(linesWith('from 2030-01-01 04:00:00 UTC to 2030-01-01 06:00:00 UTC')).toHaveLength(1);
  });

  it('are not named again by the next instance', async () => {
    await runOnce();
    stayDownUntil('07:10');
    await (await deploy()).stop();
    world.lines.length = 0;
    await deploy();
    expect(linesWith('04:00')).toEqual([]);
  });

  it('are named although an operator has resolved the first one', async () => {
    await runOnce();
    stayDownUntil('07:10');
    expect(await world.operator.resolveJob(NAME, at('04:00'))).toBe(true);
    await deploy();
    expect(linesWith('from 2030-01-01 05:00:00 UTC to 2030-01-01 06:00:00 UTC')).toHaveLength(1);
  });

  it('are given up by a new schedule, except for those in a pause', async () => {
    await runOnce(ALL_TIMES);
    await pauseBetween('04:50', '05:10');
    stayDownUntil('07:10');
    await deploy(ALL_TIMES, HALF_PAST);
    expect(await listGivenUp()).toEqual([
      ['04:00', '04:00'],
      ['06:00', '07:00'],
    ]);
  });

  it('are caught up after a rollback of that schedule, which ends their alarm', async () => {
    await runOnce(ALL_TIMES);
    stayDownUntil('06:10');
    await (await deploy(ALL_TIMES, HALF_PAST)).stop();
    expect(await listGivenUp()).toEqual([['04:00', '06:00']]);
    await deploy(ALL_TIMES);
    await pass(10_000);
    expect([billed, await listGivenUp()]).toEqual([['03:00', '04:00', '05:00', '06:00'], undefined]);
  });

  it('are not named again after a change of the schedule once their retries have begun', async () => {
    await runOnce();
    stayDownUntil('06:10');
    await world.operator.retryJob(NAME, { at: at('06:00') });
    await (await deploy({}, HALF_PAST)).stop();
    await deploy({}, HALF_PAST);
    expect([billed, linesWith('its previous schedule').length]).toEqual([['03:00', '06:00'], 1]);
  });

  it('are named by a rollback of a job that has never run', async () => {
    await (await deploy({}, '50 * * * *')).stop();
    const instance = await deploy({}, HALF_PAST);
    await pass(130_000);
    await instance.stop();
    stayDownUntil('03:55');
    await deploy({}, '50 * * * *');
    expect(linesWith('2030-01-01 03:30:00 UTC of its previous schedule')).toHaveLength(1);
  });

  it('belong to a schedule that has not had a run yet', async () => {
    await runOnce();
    const instance = await deploy({}, '30 4 * * *');
    await pass(130_000);
    await instance.stop();
    stayDownUntil('04:10');
    expect((await status()).incomplete).toBeUndefined();
    stayDownUntil('04:31');
    expect((await status()).incomplete?.scheduledAt).toEqual(at('04:30'));
    await deploy({}, HALF_PAST);
    expect(linesWith('--retry')).toEqual([
      expect.stringContaining('04:30:00 UTC of its previous schedule (30 4 * * *)'),
    ]);
  });

  it('do not include those of a schedule that was replaced, and returns', async () => {
    await runOnce();
    stayDownUntil('03:29:56');
    await (await deploy({}, HALF_PAST)).stop();
    world.lines.length = 0;
    stayDownUntil('04:10');
    await deploy();
    expect([billed, (await status()).incomplete, linesWith('--retry')]).toEqual([['03:00', '03:30'], undefined, []]);
  });
});

describe('A run that an operator asks for in a downtime', () => {
  it.each([{ catchUp: '45m' } as const, ALL_TIMES])('is completed once with %j', async (options) => {
    await runOnce(options);
    stayDownUntil('05:10');
    await world.operator.retryJob(NAME, { at: at('05:00') });
    await deploy(options);
    await pass(70_000);
    expect([billed.filter((time) => time === '05:00'), (await status()).incomplete]).toEqual([['05:00'], undefined]);
  });

  it('is started by a new schedule', async () => {
    await runOnce();
    stayDownUntil('04:10');
    await world.operator.retryJob(NAME);
    await deploy({}, HALF_PAST);
    expect([billed, linesWith('--retry')]).toEqual([['03:00', '04:00'], []]);
  });
});

it.each([
  ['before its next time', '03:20', '04'],
  ['after two of its times', '05:20', '06'],
])('A job that is resumed %s, and gets no instance, fails the check when a run is due', async (_, until, hour) => {
  const fails = async () => {
    const { overdue, incomplete } = await status();
    return overdue || incomplete !== undefined;
  };
  await runOnce();
  await pauseBetween('03:10', until);
  stayDownUntil(`${hour}:00`);
  expect(await fails()).toBe(false);
  stayDownUntil(`${hour}:02`);
  expect(await fails()).toBe(true);
});

import { beforeEach, describe, expect, it, jest } from '@jest/globals';
import { Cron } from '@nestjs/schedule';
import * as today from 'nestjs-fenced-lock';
import { ArchivingStore } from '../../support/locks/archiving-store.js';
import { LAST_RELEASE, loadRelease } from '../../support/releases.js';
import { jobClass, pass, passUntil, setUpApplications, UTC } from '../../support/locks/job-application.js';

const world = setUpApplications();
const [HOURLY, HALF_PAST] = ['0 * * * *', '30 * * * *'];
const ALL_TIMES = { catchUp: { within: '1d', times: 'all' } } as const;
type Package = typeof today;
let last: Package;
let store: ArchivingStore;
let billed: string[];

beforeEach(() => void ([store, billed] = [new ArchivingStore(), []]));

const at = (time: string) => new Date(`2030-01-01T${time}Z`);

/** Whether the check of each release fails. */
async function alarms(): Promise<boolean[]> {
  const reports = await Promise.all([last, today].map(({ LockManager }) => new LockManager(store).health()));
  return reports.map(({ incompleteJobs = [], overdueJobs = [] }) => incompleteJobs.length + overdueJobs.length > 0);
}

const JOBS = [
  { name: 'without `catchUp`', options: {}, caughtUp: [] },
  { name: "with `catchUp: '45m'`", options: { catchUp: '45m' } as const, caughtUp: ['07:00'] },
  { name: "with `times: 'all'`", options: ALL_TIMES, caughtUp: ['04:00', '05:00', '06:00', '07:00'] },
];
/** 0.7.3 is the last release without outcomes in its records. */
const CASES = [LAST_RELEASE, '0.8.0', '0.7.3'].flatMap((release) => JOBS.map((job) => ({ release, ...job })));

describe.each(CASES)('Beside $release, a job $name that has missed four times', ({ release, options, caughtUp }) => {
  const needsEachRun = options === ALL_TIMES;

  async function start({ WithLock, ScheduledTime, DistributedLockModule: module }: Package, schedule = HOURLY) {
    const bill = (time: Date) => void billed.push(time.toISOString().slice(11, 16));
    const Billing = jobClass('Billing.bill', [Cron(schedule, UTC), WithLock('billing', options)], bill, [
      ScheduledTime(),
    ]);
    const instance = await world.start(Billing, { module, store });
    await pass(10_000);
    return instance;
  }

  /** The job runs at 03:00, and then has no instance until 07:25. */
  beforeEach(async () => {
    last = await loadRelease(release);
    const instance = await start(last);
    await pass(2000);
    await instance.stop();
    jest.setSystemTime(at('07:25'));
  });

  async function runAt8() {
    jest.setSystemTime(at('07:58'));
    await start(last);
    await passUntil(at('08:02'));
  }

  it.each([
    ['a rolling deployment', false],
    ['a rollback', true],
  ])('starts or names each one once in %s', async (_, isRollback) => {
    const [first, second] = isRollback ? [today, last] : [last, today];
    const old = await start(first);
    const next = await start(second);
    await pass(70_000);
    await old.stop();
    await next.stop();
    await runAt8();
    expect([billed, await alarms()]).toEqual([
      ['03:00', ...caughtUp, '08:00'],
      [false, false],
    ]);
    const ranges = world.linesWith('from 2030-01-01 04:00:00 UTC to 2030-01-01 06:00:00 UTC');
    expect(ranges.length > 0).toBe(!needsEachRun);
  });

  it('starts none with a new schedule, and its alarm ends when an operator resolves them', async () => {
    const first = await start(today, HALF_PAST);
    expect(world.linesWith('(0 * * * *) from 2030-01-01 04:00:00 UTC to')).toHaveLength(1);
    await start(last, HALF_PAST);
    await first.stop();
    await passUntil(at('07:32'));
    expect([billed, await alarms()]).toEqual([
      ['03:00', '07:30'],
      [needsEachRun, needsEachRun],
    ]);
    expect(await new last.LockManager(store).resolveJob('Billing.bill')).toBe(needsEachRun);
    expect(await alarms()).toEqual([false, false]);
  });

  it('catches them up after the rollback of a new schedule that has had no run', async () => {
    await (await start(today, HALF_PAST)).stop();
    const rolledBack = await start(last);
    await pass(70_000);
    await rolledBack.stop();
    await runAt8();
    expect([billed, await alarms()]).toEqual([
      ['03:00', ...caughtUp, '08:00'],
      [false, false],
    ]);
  });
});

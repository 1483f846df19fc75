import { beforeEach, describe, expect, it } from '@jest/globals';
import { Cron } from '@nestjs/schedule';
import * as today from 'nestjs-fenced-lock';
import { ArchivingStore } from '../../support/locks/archiving-store.js';
import { loadRelease } from '../../support/releases.js';
import { DUE, jobClass, pass, passUntil, setUpApplications, UTC } from '../../support/locks/job-application.js';

/** The last release without a ledger. It drops the unknown parts of each record that it writes. */
const old = await loadRelease('0.5.0');
const world = setUpApplications();
const NAME = 'Billing.bill';
const PERIOD_MS = 1_200_000;
type Package = typeof today;
let store: ArchivingStore;
let billed: number[];
let failing: number[];

beforeEach(() => void ([store, billed, failing] = [new ArchivingStore(), [], []]));

const at = (period: number) => new Date(Number(DUE) + period * PERIOD_MS);
const periodOf = (time: Date) => (Number(time) - Number(DUE)) / PERIOD_MS;
const statusIn = async ({ LockManager }: Package) => (await new LockManager(store).jobs())[0]!;
const givenUp = async () => ((await statusIn(today)).givenUp ?? []).map(({ scheduledAt }) => periodOf(scheduledAt));

function start({ WithLock, ScheduledTime, DistributedLockModule: module }: Package) {
  const decorators = [Cron('*/20 * * * *', UTC), WithLock('billing', { catchUp: { within: '45m', times: 'all' } })];
  const bill = (time: Date) => {
    if (failing.includes(periodOf(time))) throw new RangeError();
    billed.push(periodOf(time));
  };
  return world.start(jobClass(NAME, decorators, bill, [ScheduledTime()]), { module, store });
}

/** Runs these releases for two minutes after each of the scheduled times. */
async function runAt(periods: readonly number[], ...releases: Package[]) {
  for (const period of periods) {
    await passUntil(at(period - 0.005));
    const instances = [];
    for (const release of releases) instances.push(await start(release));
    await pass(120_000);
    for (const instance of instances) await instance.stop();
  }
}

describe("A job with `times: 'all'` and the release 0.5.0", () => {
  it('opens whole, and keeps the run that was reported, but raises no alert for older history', async () => {
    failing = [0, 1];
    await runAt([0, 1, 8], old);
    const { incomplete, ...before } = await statusIn(old);
    expect(await statusIn(today)).toMatchObject({ ...before, incomplete: { scheduledAt: incomplete!.scheduledAt } });
    failing = [9];
    await runAt([9, 10], today);
    expect(await givenUp()).toEqual([1, 9]);
  });

  it('keeps its open runs while that release rewrites the record, and counts its retries and decisions', async () => {
    failing = [0, 1, 2];
    await runAt([0, 1, 2, 7], today);
    failing = [];
    await runAt([8], old);
    expect([await givenUp(), (await statusIn(old)).incomplete?.scheduledAt]).toEqual([[0, 1, 2, 3], at(2)]);
    await new old.LockManager(store).resolveJob(NAME);
    for (const period of [0, 3]) await new old.LockManager(store).retryJob(NAME, { at: at(period) });
    await runAt([9], old);
    await runAt([10], today);
    expect([await givenUp(), billed.toSorted((one, other) => one - other)]).toEqual([
      [1, 4],
      [0, 3, 5, 6, 7, 8, 9, 10],
    ]);
  });

  it('keeps each run that fails on an instance of that release beside this one, and ends both reports', async () => {
    failing = [0, 1];
    await runAt([0, 1, 2], old, today);
    expect([await givenUp(), billed]).toEqual([[0, 1], [2]]);
    for (const period of failing) await new today.LockManager(store).resolveJob(NAME, at(period));
    await runAt([3], old, today);
    expect([(await statusIn(old)).incomplete, (await statusIn(today)).incomplete]).toEqual([undefined, undefined]);
  });
});

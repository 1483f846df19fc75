import { beforeEach, describe, expect, it, jest } from '@jest/globals';
import { Cron } from '@nestjs/schedule';
import * as today from 'nestjs-fenced-lock';
import { ArchivingStore } from '../../support/locks/archiving-store.js';
import { loadRelease } from '../../support/releases.js';
import { DUE, jobClass, pass, setUpApplications, sleep, UTC } from '../../support/locks/job-application.js';

/** The last release that can't retry a range. */
const old = await loadRelease('0.8.0');
const world = setUpApplications();
const NAME = 'Billing.bill';
let store: ArchivingStore;
let billed: number[];

beforeEach(() => void ([store, billed] = [new ArchivingStore(), []]));

const at = (hour: number) => new Date(Number(DUE) + hour * 3_600_000);
const status = async () => (await new today.LockManager(store).jobs())[0]!;

describe.each([{}, { catchUp: { within: '1m', times: 'all' } } as const])('The retry of a range with %j', (options) => {
  function start({ WithLock, ScheduledTime, DistributedLockModule: module }: typeof today) {
    async function bill(time: Date) {
      billed.push((Number(time) - Number(DUE)) / 3_600_000);
      await sleep(2000);
    }
    const Job = jobClass(NAME, [Cron('0 * * * *', UTC), WithLock('billing', options)], bill, [ScheduledTime()]);
    return world.start(Job, { module, store, shutdownTimeout: 3 });
  }

  /** The next regular run is due 18 s after the start of the instance. */
  async function retryAfterDowntime(release: typeof today) {
    const first = await start(release);
    await pass(13_000);
    await first.stop();
    jest.setSystemTime(at(15.995));
    const instance = await start(release);
    await pass(3000);
    await new today.LockManager(store).retryJob(NAME, { at: at(1), until: at(15), ifIncomplete: true });
    return instance;
  }

  async function expectEachRunOnce() {
    await pass(70_000);
    expect(billed.toSorted((one, other) => one - other)).toEqual(Array.from({ length: 17 }, (_, hour) => hour));
    const { notDone, retrying, givenUp } = await status();
    expect([notDone, retrying, givenUp]).toEqual([undefined, undefined, undefined]);
  }

  it('completes each run once in a rolling deploy', async () => {
    const earlier = await retryAfterDowntime(old);
    await start(today);
    await pass(25_000);
    await earlier.stop();
    await expectEachRunOnce();
  });

  it('is reported at a rollback, and continues after the next upgrade', async () => {
    const first = await retryAfterDowntime(today);
    await pass(7000);
    const rolledBack = await start(old);
    await first.stop();
    await pass(130_000);
    expect(world.linesWith('is not finished')).toHaveLength(1);
    expect([billed.at(-1), (await status()).retrying]).toEqual([16, [{ first: at(1), last: at(15) }]]);
    await rolledBack.stop();
    await start(today);
    await expectEachRunOnce();
  });
});

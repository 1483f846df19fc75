import { beforeEach, describe, expect, it, jest } from '@jest/globals';
import { Cron } from '@nestjs/schedule';
import { LockManager, WithLock } from 'nestjs-fenced-lock';
import { ArchivingStore } from '../../../support/locks/archiving-store.js';
import { jobClass, MONTHLY, pass, setUpApplications, UTC } from '../../../support/locks/job-application.js';

const world = setUpApplications();
const MINUTE_MS = 60_000;
/** 25 runs, and then none for a month. */
const BURST = '0-24 0 3 1 * *';
let store: ArchivingStore;
let operator: LockManager;

beforeEach(() => {
  store = new ArchivingStore();
  operator = new LockManager(store);
});

const start = (schedule: string, name = 'Billing.bill', work: () => unknown = () => undefined) =>
  world.start(jobClass(name, [Cron(schedule, UTC), WithLock('billing')], work), { store });

/** Returns how many entries are read from the archive meanwhile. */
async function countReadEntries(during: () => Promise<unknown>): Promise<number> {
  const read = jest.spyOn(store.logArchive, 'read');
  await during();
  const replies = await Promise.all(read.mock.results.map(({ value }) => value as ReturnType<typeof store.readLogs>));
  read.mockRestore();
  return replies.flatMap((logs) => [...logs.values()].flat()).length;
}

describe('On a store with an archive', () => {
  it('an idle instance reads one copy of each record, and no run', async () => {
    for (let count = 0; count < 2; count++) await start(BURST);
    await pass(2 * MINUTE_MS);
    expect([...(await store.readLogs()).values()].flat()).toEqual([expect.stringContaining('["job",')]);
    expect(await countReadEntries(() => pass(5 * MINUTE_MS))).toBe(0);
    expect((await operator.jobs())[0]!.runs).toHaveLength(20);
  });

  it('a reader that asks again gets all runs, and reads only new ones', async () => {
    await start('0-24 0,5 3 1 * *');
    await pass(3 * MINUTE_MS);
    const [first] = await operator.jobs();
    expect(await countReadEntries(async () => expect(await operator.jobs()).toEqual([first]))).toBe(0);
    await pass(2 * MINUTE_MS + 10_500);
    expect(await countReadEntries(() => operator.jobs())).toBe(2);
    expect((await operator.jobs())[0]!.runs.slice(1)).toEqual(first!.runs.slice(0, 19));
  });

  it('a renamed job keeps its runs, and a forgotten one loses them', async () => {
    const { stop } = await start('* * * * *');
    await pass(20_000);
    await stop();
    await start('* * * * *', 'Invoices.create');
    await pass(MINUTE_MS);
    expect(await operator.jobs()).toMatchObject([{ name: 'Invoices.create', runs: [{}, {}] }]);
    await operator.forgetJob('Invoices.create');
    await pass(MINUTE_MS);
    expect(await operator.jobs()).toMatchObject([{ runs: [{}] }]);
  });

  it('the warning of another instance names the error of a failed run', async () => {
    const { stop } = await start(MONTHLY, 'Billing.bill', () => Promise.reject(new RangeError()));
    await pass(11_000);
    await stop();
    world.lines.length = 0;
    await start(MONTHLY);
    await pass(MINUTE_MS);
    expect(world.linesWith('Billing.bill')).toEqual([expect.stringContaining('RangeError')]);
  });

  it('a failed read of all jobs is repeated with a growing pause', async () => {
    const { store: faulty } = await start('0 4 1 * *');
    faulty.fail('readLogs', 'reject');
    await pass(1000 + 3000 + 6000 + 12_000 + 24_000 + 30_000 + 500);
    expect(faulty.calls.readLogs).toBe(6);
  });
});

import { afterEach, beforeEach, describe, expect, it, jest } from '@jest/globals';
import { LockManager, MemoryStore } from 'nestjs-fenced-lock';
import { scheduleIdOf, type JobRecord } from '../../../../lib/jobs/record/job-record.js';
import type { Ledger } from '../../../../lib/jobs/record/ledger.js';
import { spanAt } from '../../../../lib/jobs/record/span.js';
import { JobRecords } from '../../../../lib/jobs/storage/job-records.js';
import { ArchivingStore } from '../../../support/locks/archiving-store.js';
import { historyOf } from '../../../support/locks/job-history.js';
import { DAILY, DAY, record, T } from '../record-fixtures.js';

const { label } = record();
let store: ArchivingStore;
let records: JobRecords;

const newInstance = (): JobRecords => new JobRecords(historyOf(new LockManager(store)), () => []);

beforeEach(() => {
  jest.useFakeTimers({ now: T, doNotFake: ['setImmediate', 'setTimeout', 'nextTick', 'queueMicrotask'] });
  store = new ArchivingStore();
  records = newInstance();
});
afterEach(() => void jest.useRealTimers());

function ledgerWith(openRuns: number): Ledger {
  const span = { schedule: scheduleIdOf(DAILY), result: 'failed', executions: 1, count: 1 } as const;
  const open = [T - 5 * DAY, T - 3 * DAY].slice(0, openRuns).map((time) => ({ ...span, ...spanAt(time) }));
  return { open, closed: [spanAt(T - 7 * DAY)] };
}

const save = (changes: Partial<JobRecord>): Promise<void> => records.update(label, () => record(changes));

/** Counts the logs that the store still has so many days after `T`. */
async function logsAfter(days: number): Promise<number> {
  jest.setSystemTime(T + days * DAY);
  return (await store.readLogs()).size;
}

async function storedRecord(): Promise<JobRecord | undefined> {
  return (await newInstance().load())[0]?.record;
}

describe('The stored record of a job', () => {
  it.each([1, 2])('keeps its ledger for as long as possible, because %i of its runs are open', async (openRuns) => {
    const ledger = ledgerWith(openRuns);
    await save({ ledger });
    expect(await logsAfter(360)).toBe(1);
    records = newInstance();
    await save({});
    expect((await storedRecord())?.ledger?.open).toEqual(ledger.open);
  });

  it('expires 30 days after the job is overdue, with a ledger that has no open run', async () => {
    await save({ ledger: ledgerWith(0) });
    expect([await logsAfter(31), await logsAfter(32)]).toEqual([2, 0]);
  });

  it('lasts for 30 days after its last success is overdue', async () => {
    await save({ success: { at: T, overdueAt: T + 100 * DAY } });
    expect([await logsAfter(129), await logsAfter(131)]).toEqual([1, 0]);
  });

  it.each([
    { state: 'paused', until: undefined, logs: 1 },
    { state: 'resumed', until: T, logs: 0 },
  ])('lasts for as long as possible only during a pause: $state', async ({ until, logs }) => {
    await save({ pause: { at: T, by: 'operator', since: T - DAY, until } });
    expect(await logsAfter(360)).toBe(logs);
  });

  it('is not written if the write of its ledger fails, and the next write has both', async () => {
    const ledger = ledgerWith(1);
    jest.spyOn(store.logArchive, 'replace').mockRejectedValueOnce(new Error('The store is down'));
    await expect(save({ ledger })).rejects.toMatchObject({ code: 'LOCK_UNAVAILABLE' });
    expect([await logsAfter(0), records.isUnsaved(label)]).toEqual([0, true]);
    await records.save(label);
    expect([(await storedRecord())?.ledger?.open, records.isUnsaved(label)]).toEqual([ledger.open, false]);
  });

  it('gets a change with the next write if the read before that change fails', async () => {
    jest.spyOn(store, 'readLogs').mockRejectedValueOnce(new Error('The store is down'));
    await expect(save({ success: { at: T } })).rejects.toMatchObject({ code: 'LOCK_UNAVAILABLE' });
    await records.save(label);
    expect((await storedRecord())?.success).toEqual({ at: T });
  });

  it('takes one write for all its entries on a store without an archive', async () => {
    const appendAllToLog = jest.fn(async (_log: string, _entries: readonly string[]) => undefined);
    const locks = new LockManager(Object.assign(new MemoryStore(), { appendAllToLog }));
    records = new JobRecords(historyOf(locks), () => []);
    const failure = { outcome: 'failed', schedule: scheduleIdOf(DAILY) } as const;
    const spans = Array.from({ length: 20 }, (_, index) => ({ ...failure, ...spanAt(T - (20 - index) * DAY) }));
    await save({ outcomes: { keptFrom: 0, spans } });
    expect(appendAllToLog).toHaveBeenCalledTimes(1);
    expect(appendAllToLog.mock.calls[0]![1].length).toBeGreaterThan(2);
  });

  it('replaces its own entries in each of several writes without a read', async () => {
    const replace = jest.spyOn(store.logArchive, 'replace');
    for (const openRuns of [2, 1, 0]) {
      records.change(label, () => record({ ledger: ledgerWith(openRuns), success: { at: T - openRuns } }));
      await records.save(label);
    }
    expect([...(await store.readLogs()).values()].map((entries) => entries.length)).toEqual([1, 1]);
    // The list of entries to remove must not grow with each write.
    expect(JSON.stringify(replace.mock.calls.at(-1))).not.toContain(String(T - 2));
    expect(JSON.stringify(replace.mock.calls.at(-2))).not.toContain(String(T - 3 * DAY));
  });

  it('keeps an open range retry for as long as possible', async () => {
    const rangeRetries = [{ first: T - 5 * DAY, last: T - DAY, schedule: scheduleIdOf(DAILY), requestedAt: T }];
    await save({ rangeRetries });
    expect((await storedRecord())?.rangeRetries).toEqual(rangeRetries);
    expect(await logsAfter(360)).toBe(1);
  });

  it('is read with its ledger by an instance that does not know the job yet', async () => {
    await save({ ledger: ledgerWith(1) });
    const other = newInstance();
    await other.read([other.of(label)]);
    expect(other.of(label).record.ledger?.open).toEqual(ledgerWith(1).open);
  });

  it('is not written while nothing is known about the job', async () => {
    await records.save(label);
    expect(await logsAfter(0)).toBe(0);
  });

  it('replaces the earlier entries of its ledger', async () => {
    await save({ ledger: ledgerWith(2) });
    const entries = [...(await store.readLogs()).values()].flat();
    records.change(label, (current) => ({ ...current, ledger: ledgerWith(1) }));
    await records.save(label);
    expect([...(await store.readLogs()).values()].flat()).toHaveLength(entries.length);
    expect((await storedRecord())?.ledger?.open).toHaveLength(1);
  });
});

import { describe, expect, it, jest } from '@jest/globals';
import { LockOptionsError } from 'nestjs-fenced-lock';
import { scheduleIdOf, type JobRecord, type RequestedRun } from '../../../../lib/jobs/record/job-record.js';
import { spanAt } from '../../../../lib/jobs/record/span.js';
import { JobRecords } from '../../../../lib/jobs/storage/job-records.js';
import { setUpApplications } from '../../../support/locks/job-application.js';
import { historyOf } from '../../../support/locks/job-history.js';
import { DAY, entry, HOUR, JOB, record, schedule, SECOND, T } from '../record-fixtures.js';

const world = setUpApplications();
const NAME = JOB.name;
const SCHEDULE = schedule({ text: '0 0 * * *', nextAt: T + DAY, seenAt: T, lastRun: T });
const ID = scheduleIdOf(SCHEDULE);
const EARLIER = { first: T - 3 * DAY, last: T - 2 * DAY, schedule: ID, count: 2 };

const newRecords = () => new JobRecords(historyOf(world.operator), () => []);
const stored = async () => (await newRecords().load())[0]!.record;
const request = (time: number, state: RequestedRun['state'], changes: Partial<RequestedRun> = {}) => ({
  requests: [{ time, state, requestedAt: T + SECOND, at: T + SECOND, token: 0, ...changes }],
});

/** Stores a daily job that no instance has. Its latest time is `T`, which is completed unless `changes` say otherwise. */
async function store(changes: Partial<JobRecord> = {}): Promise<void> {
  jest.setSystemTime(T + HOUR);
  const job = record({ schedules: [SCHEDULE], times: [entry('done', { schedule: ID })], ...changes });
  await newRecords().update(job.label, () => job);
}

describe('runJob', () => {
  it('leaves a waiting request as it is, because an instance may be starting it', async () => {
    await store(request(T, 'waiting'));
    await world.operator.runJob(NAME);
    expect((await stored()).requests).toEqual(request(T, 'waiting').requests);
  });

  it.each([
    ['for another time', request(T - DAY, 'waiting')],
    ['with `ifIncomplete`', { ...request(T, 'waiting', { ifIncomplete: true }), times: [] }],
  ])('is not swallowed by a waiting request %s', async (_, changes) => {
    await store(changes);
    await world.operator.runJob(NAME);
    const latest = (await stored()).requests!.at(-1)!;
    expect([latest.time, latest.state, latest.ifIncomplete]).toEqual([T, 'waiting', undefined]);
  });

  it('refuses a job whose latest time is unknown', async () => {
    await store({ schedules: [schedule({ nextAt: T + DAY })], times: [] });
    await expect(world.operator.runJob(NAME)).rejects.toThrow(LockOptionsError);
  });
});

describe('retryJob', () => {
  it.each([true, false])('repeats a completed time only without `ifIncomplete`: %s', async (ifIncomplete) => {
    await store();
    expect(await world.operator.retryJob(NAME, { at: new Date(T), ifIncomplete })).toBe(!ifIncomplete);
    expect((await stored()).requests?.[0]?.state).toBe(ifIncomplete ? undefined : 'waiting');
  });

  it('retries the failure of the latest time as a further attempt of its run', async () => {
    await store({ times: [entry('failed', { schedule: ID })] });
    await world.operator.retryJob(NAME, { at: new Date(T), ifIncomplete: true });
    expect(await stored()).toMatchObject({ decision: { kind: 'retry', time: T }, requests: undefined });
  });

  it('refuses `ifIncomplete` for a latest time that may be completed', async () => {
    const spans = [{ ...spanAt(T), outcome: 'unknown', schedule: ID }] as const;
    await store({ times: [entry('missed', { schedule: ID })], outcomes: { keptFrom: 0, spans } });
    const retry = world.operator.retryJob(NAME, { at: new Date(T), ifIncomplete: true });
    await expect(retry).rejects.toThrow(LockOptionsError);
  });

  it.each([-SECOND, SECOND])('refuses a time whose regular run can still start, %i ms after it', async (ms) => {
    await store();
    jest.setSystemTime(T + DAY + ms);
    await expect(world.operator.retryJob(NAME, { at: new Date(T + DAY) })).rejects.toThrow(LockOptionsError);
  });

  it.each([
    ['an extra run of a completed time without a condition', T, undefined],
    ['that of another time only while the time is not completed', T - DAY, true],
  ])('repeats a failed request: %s', async (_, time, ifIncomplete) => {
    await store(request(time, 'failed'));
    expect(await world.operator.retryJob(NAME, new Date(time))).toBe(true);
    const [repeated] = (await stored()).requests!;
    expect([repeated!.state, repeated!.ifIncomplete]).toEqual(['waiting', ifIncomplete]);
  });

  it('does not take an earlier request that was resolved for the shown run', async () => {
    await store(request(T - DAY, 'resolved'));
    expect(await world.operator.retryJob(NAME, new Date(T - DAY))).toBe(false);
  });

  it('starts the first run of a range that was given up', async () => {
    await store({ ledger: { open: [{ ...EARLIER, result: 'missed', executions: 0 }], closed: [] } });
    expect(await world.operator.retryJob(NAME, new Date(EARLIER.first))).toBe(true);
    expect((await stored()).requests).toMatchObject([{ time: EARLIER.first, ifIncomplete: true }]);
  });

  it('stores a range once after a double click, so that one failure stops it', async () => {
    await store({ outcomes: { keptFrom: 0, spans: [{ ...EARLIER, outcome: 'missed' }] } });
    const range = { at: new Date(EARLIER.first), until: new Date(EARLIER.last), ifIncomplete: true } as const;
    await world.operator.retryJob(NAME, range);
    await world.operator.retryJob(NAME, range);
    expect((await stored()).rangeRetries).toHaveLength(1);
  });
});

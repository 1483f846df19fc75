import { describe, expect, it } from '@jest/globals';
import { planJob } from '../../../lib/jobs/job-planner.js';
import type { JobRecord, RecordedSchedule } from '../../../lib/jobs/job-record.js';
import { observed, reached } from '../../../lib/jobs/job-transitions.js';
import { encodeRecord } from '../../../lib/jobs/storage/record-format.js';
import { readRecord } from '../../../lib/jobs/storage/stored-jobs.js';
import { DAY, every, HOUR, JOB, MINUTE, OWN, record, schedule, T } from './record-fixtures.js';

/** Its time of the day that begins at `T`. The schedule in use has no run on that day. */
const TIME = T + 2 * HOUR;
const BACK_AT = TIME + HOUR;
const LATER = { job: JOB, schedule: every(DAY, 'later', 'UTC', 2 * HOUR) };
const PAUSE = { at: T - HOUR, by: 'ops', since: T - HOUR, until: T + HOUR };
const IN_USE = schedule({ lastRun: T - DAY });

const later = (changes: Partial<RecordedSchedule> = {}) =>
  schedule({ text: 'later', seenAt: T - 2 * DAY, nextAt: TIME, ...changes });
const REPLACED = record({ schedules: [IN_USE, later()] });
const deploy = (before: JobRecord, now = BACK_AT) => observed(before, LATER, { isOn: true, since: now }, now);
const plan = (job: JobRecord, now = BACK_AT) => planJob(job, { ...LATER, lagMs: 0, doneBefore: 0 }, now);

describe('A replaced schedule that is deployed again', () => {
  it.each<[string, JobRecord]>([
    ['was down', REPLACED],
    ['was paused', observed({ ...REPLACED, pause: PAUSE }, OWN, { isOn: true, since: 0 }, PAUSE.until)],
    ['has not seen the end of a pause', { ...REPLACED, pause: PAUSE }],
    ['was off', observed(REPLACED, OWN, { isOn: false, since: T - HOUR }, T - HOUR)],
  ])('only reports its time of a day on which the other one %s', (_, before) => {
    expect(plan(deploy(before))).toMatchObject({ start: undefined, incomplete: { scheduledAt: new Date(TIME) } });
  });

  it('does not catch up a time that is a second ago', () => {
    expect(plan(deploy(deploy(REPLACED, TIME + 1000))).start).toBeUndefined();
  });

  it('does not catch up if its tick comes before its first check', () => {
    expect(plan(reached(REPLACED, LATER, BACK_AT, BACK_AT)).start).toBeUndefined();
  });

  it('catches up a time after its return', () => {
    expect(plan(deploy(deploy(REPLACED, TIME - MINUTE))).start?.time).toBe(TIME);
  });

  it('is stored with the time of its return', () => {
    expect(readRecord(encodeRecord(deploy(REPLACED)), BACK_AT)!.schedules[0]!.returnedAt).toBe(BACK_AT);
  });
});

describe('A schedule is not replaced, and catches up,', () => {
  it.each<[string, RecordedSchedule[]]>([
    ['if it is the current one', [later({ seenAt: T }), IN_USE]],
    ['if it has had the last run', [IN_USE, later({ lastRun: TIME - DAY })]],
    ['if no schedule has run yet', [schedule(), later()]],
    ['if the other run comes from a wrong clock', [schedule({ lastRun: T + 9 * DAY }), later()]],
  ])('%s', (_, schedules) => {
    expect(plan(deploy(record({ schedules }))).start?.time).toBe(TIME);
  });
});

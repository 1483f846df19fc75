import { describe, expect, it } from '@jest/globals';
import { DATE_SCHEDULE } from '../../../../lib/jobs/job.js';
import { findIncompleteRun } from '../../../../lib/jobs/planning/incomplete-run.js';
import type { JobRecord } from '../../../../lib/jobs/record/job-record.js';
import { started } from '../../../../lib/jobs/record/job-transitions.js';
import { observed, presumed, reached, type ScheduledJob } from '../../../../lib/jobs/record/registration.js';
import type { TimeEntry } from '../../../../lib/jobs/record/time-entry.js';
import { after, DAILY, DAY, entry, every, HOUR, MINUTE, OWN, record, schedule, T } from '../record-fixtures.js';

const NOW = T + HOUR;

describe('The cause of a missed time', () => {
  it.each<[string, number, ScheduledJob['refusal'], string | undefined]>([
    ['is the absence of the instance', T + 1, undefined, 'absent'],
    ['is unknown if it had the job', T, undefined, undefined],
    ['is the refusal that it got', T + 1, { time: T, cause: 'busy' }, 'busy'],
    ['but not that for another time', T, { time: T - DAY, cause: 'busy' }, undefined],
  ])('%s', (_, since, refusal, cause) => {
    const run = findIncompleteRun(observed(record(), { ...OWN, refusal }, { isOn: true, since }, NOW), NOW);
    expect([run?.result, run?.cause]).toEqual(['missed', cause]);
  });

  it('is the absence of all instances, if only the stored next time shows it', () => {
    expect(findIncompleteRun(presumed(record(), NOW), NOW)?.cause).toBe('absent');
  });

  it('is not reported for a skipped time', () => {
    expect(findIncompleteRun(after([entry('skipped', { cause: 'busy' })]), NOW)).not.toHaveProperty('cause');
  });
});

describe('A downtime postpones the time at which a job is overdue', () => {
  const OVERDUE_AT = T + 20 * MINUTE;
  const success = (overdueAt: number) => ({ success: { at: T - MINUTE, overdueAt } });
  const PAUSE = { pause: { at: T - MINUTE, by: 'ops', since: T - MINUTE } };

  it.each<[string, number, number, Partial<JobRecord>, boolean]>([
    ['if it is frequent', 15 * MINUTE, T + 1, success(OVERDUE_AT), true],
    ['not if it is rare', 20 * MINUTE, T + 1, success(OVERDUE_AT), false],
    ['nor if the instance had the job at its next time', 15 * MINUTE, T, success(OVERDUE_AT), false],
    ['nor twice after one success', 15 * MINUTE, T + 1, success(OVERDUE_AT - 1), false],
    ['nor without a success', 15 * MINUTE, T + 1, {}, false],
    ['nor in a pause', 15 * MINUTE, T + 1, { ...success(OVERDUE_AT), ...PAUSE }, false],
  ])('%s', (_, periodMs, since, changes, isPostponed) => {
    const stored = record({ schedules: [schedule({ overdueAt: OVERDUE_AT })], ...changes });
    const next = observed(stored, { ...OWN, schedule: every(periodMs, 'daily') }, { isOn: true, since }, NOW);
    expect(next.schedules[0]!.overdueAt! > OVERDUE_AT).toBe(isPostponed);
  });
});

it('records that a schedule is an interval, which misses no times', () => {
  const next = started(
    record({ schedules: [] }),
    { ...OWN, schedule: { ...DAILY, intervalMs: DAY } },
    entry('running'),
    T,
  );
  expect(next.schedules[0]!.isInterval).toBe(true);
});

it('can only resolve the run of a job with a date', () => {
  const job = record({ schedules: [schedule({ text: DATE_SCHEDULE })], times: [entry('lost')] });
  expect(findIncompleteRun(job, NOW)?.resolveOnly).toBe(true);
});

describe('The first missed time of a downtime', () => {
  const ofOther = (state: TimeEntry['state'], day: number) => entry(state, { time: T + day * DAY, schedule: 'other' });

  it.each<[string, TimeEntry, number]>([
    ['follows a run at the stored next time', ofOther('done', -3), -2],
    ['follows a later run', ofOther('done', -2), -1],
    ['does not follow a time that another schedule has missed', ofOther('missed', -1.5), -3],
    ['nor a run in the future', ofOther('done', 5), -3],
  ])('%s', (_, other, day) => {
    const before = record({ schedules: [schedule({ nextAt: T - 3 * DAY })], times: [other] });
    const first = reached(before, OWN, NOW, NOW).times.find((each) => each.schedule !== 'other');
    expect(first?.time).toBe(T + day * DAY);
  });

  it('does not exist for a schedule without a next time', () => {
    const before = record({ schedules: [schedule({ nextAt: undefined })] });
    expect(reached(before, OWN, NOW, NOW)).toEqual(reached(before, OWN, 0, NOW));
  });
});

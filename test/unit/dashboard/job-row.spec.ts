import { describe, expect, it } from '@jest/globals';
import { toJobRow } from '../../../lib/dashboard/job-row.js';
import type { IncompleteRun } from '../../../lib/jobs/planning/incomplete-run.js';
import type { Attention } from '../../../lib/jobs/reporting/job-attention.js';
import { describeProblem } from '../../../lib/jobs/reporting/texts/job-report.js';
import type { JobStatus } from '../../../lib/jobs/reporting/job-status.js';
import type { NotDoneRange } from '../../../lib/jobs/reporting/not-done.js';

const DUE = new Date('2030-01-01T03:00Z');
const STOPPED: JobStatus = { name: 'Billing.bill', schedule: '0 3 * * *', overdue: false, runs: [], missed: [] };
const HEALTHY: JobStatus = { ...STOPPED, nextAt: new Date('2030-01-02T03:00Z') };

function failed(details: Partial<IncompleteRun> = {}, job = HEALTHY): JobStatus {
  return { ...job, incomplete: { scheduledAt: DUE, result: 'failed', attempts: 1, ...details } };
}

describe('A paused job', () => {
  const paused = { ...HEALTHY, paused: { by: 'admin', since: DUE } };

  it('says that a requested retry waits for "Resume"', () => {
    const row = toJobRow(failed({ retry: 'requested' }, paused), '');
    expect(row.paused?.hasRetry).toBe(true);
    expect(row.summary).toContain('its retry waits for “Resume”');
  });

  it('has no retry without a request', () => {
    expect(toJobRow(failed({}, paused), '').paused).not.toHaveProperty('hasRetry');
  });
});

describe('The advised action for a job', () => {
  it.each([
    ['a failed run', 'retry', failed()],
    ['a run that cannot be repeated', 'resolve', failed({ resolveOnly: true })],
    ['a failed run of a stopped job', 'resolve', failed({}, STOPPED)],
    ['a repetition that does not start', 'resolve', failed({ blockedBy: 'unknown' })],
  ])('for %s is %s, as in the log', (_, action, job) => {
    expect(toJobRow(job, '').advisedAction).toBe(action);
    expect(/--(retry|resolve|forget)/.exec(describeProblem(job, '')!)?.[1]).toBe(action);
  });

  it.each([
    ['a job that no instance has', failed({ result: 'missed', cause: 'absent' }, { ...HEALTHY, nextAt: DUE })],
    ['an overdue job without an incomplete run', { ...HEALTHY, overdue: true }],
  ])('is missing for %s, because forgetting it drops its runs', (_, job) => {
    expect(toJobRow(job, '').advisedAction).toBeUndefined();
  });

  it.each<[string, JobStatus & Partial<Attention>]>([
    ['a healthy job', HEALTHY],
    ['a paused job', { ...failed(), paused: { by: 'admin', since: DUE } }],
    ['a run that catchUp repeats', failed({ retry: 'catchUp' })],
    ['a job that runs again within minutes', { ...failed(), isFrequent: true }],
    ['an overdue job that this instance has', { ...HEALTHY, overdue: true, hasJob: true }],
    ['a time that was skipped for a successful run', failed({ result: 'skipped', harmless: true })],
    ['a requested retry of an overdue job', failed({ retry: 'requested' }, { ...HEALTHY, overdue: true })],
    ['a delayed run', failed({ retry: 'delayed' })],
    [
      'a run that has not ended',
      { ...HEALTHY, overdue: true, runs: [{ result: 'running', startedAt: DUE, pod: 'a', pid: 1 }] },
    ],
  ])('does not exist for %s', (_, job) => {
    expect(toJobRow(job, '')).not.toHaveProperty('advisedAction');
  });
});

describe('The summary of a problem', () => {
  const TIME = '2030-01-01 03:00:00 UTC';
  const RUN = { scheduledAt: DUE, startedAt: DUE, pod: 'a', pid: 1 };

  it.each<[string | undefined, JobStatus & Partial<Attention>]>([
    [undefined, HEALTHY],
    [`No regular run has succeeded since ${TIME}.`, { ...HEALTHY, overdue: true, lastSuccess: DUE }],
    [
      `The run for ${TIME} has failed with TypeError on a (pid 1).`,
      { ...failed(), runs: [{ ...RUN, result: 'failed', error: 'TypeError' }] },
    ],
    [`The run for ${TIME} has not completed all of its calls.`, { ...failed(), isLoop: true }],
    [`The run for ${TIME} has failed, and is waiting for an instance to start it.`, failed({ retry: 'catchUp' })],
    [
      `The run for ${TIME} was missed, and no instance with this job has been running since.`,
      failed({ result: 'missed', cause: 'absent' }, { ...HEALTHY, overdue: true, nextAt: DUE }),
    ],
    [
      `The run for ${TIME} was missed, but a run of another schedule (0 2 * * *) may cover the same work.`,
      failed({ result: 'missed', otherSchedule: '0 2 * * *' }),
    ],
    [
      `The run for ${TIME} is requested, and that time is not in the schedule.`,
      failed({ result: 'missed', attempts: 0, requested: true, blockedBy: 'unscheduled' }),
    ],
    [
      `\`catchUp\` has given up 2 runs from ${TIME} to 2030-01-02 03:00:00 UTC.`,
      failed({ range: { last: HEALTHY.nextAt!, count: 2 } }),
    ],
  ])('is: %s', (expected, job) => {
    expect(toJobRow(job, '').summary).toBe(expected);
  });

  it('leaves the commands in the field that other programs read', () => {
    expect(toJobRow({ ...HEALTHY, overdue: true }, '').overdue).toContain('--forget');
  });
});

describe('A retry', () => {
  const RANGE: NotDoneRange = { first: DUE, last: DUE, count: 1, result: 'missed' };

  it.each<[string, NotDoneRange, boolean, true | undefined]>([
    ['a missed time', RANGE, true, true],
    ['an unknown time', { ...RANGE, result: 'unknown' }, true, undefined],
    ['a range that is not counted', { first: DUE, last: DUE, result: 'missed' }, true, undefined],
    ['a job that cannot be repeated', RANGE, false, undefined],
  ])('is offered only if it can start: %s', (_, range, canRetry, expected) => {
    expect(toJobRow({ ...HEALTHY, notDone: [range], canRetry }, '').notDone![0]!.canRetry).toBe(expected);
  });

  it('is neither offered nor advised for given-up runs that are not counted', () => {
    const { incomplete, advisedAction } = toJobRow(failed({ range: { last: DUE } }), '');
    expect([incomplete!.resolveOnly, advisedAction]).toEqual([true, undefined]);
  });
});

describe('The row of a job', () => {
  it('marks only a `oncePerTick` job as a loop', () => {
    expect([true, false].map((isLoop) => toJobRow({ ...HEALTHY, isLoop }, '').isLoop)).toEqual([true, undefined]);
  });
});

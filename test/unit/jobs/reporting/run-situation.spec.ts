import { describe, expect, it } from '@jest/globals';
import { scheduleIdOf, type JobRecord } from '../../../../lib/jobs/record/job-record.js';
import type { OutcomeSpan } from '../../../../lib/jobs/record/outcomes.js';
import { spanAt } from '../../../../lib/jobs/record/span.js';
import { toAttention } from '../../../../lib/jobs/reporting/job-attention.js';
import { toStatus } from '../../../../lib/jobs/reporting/job-status.js';
import { situationOfRun, situationOfTimes, type RunSituation } from '../../../../lib/jobs/reporting/run-situation.js';
import { after, DAILY, DAY, entry, HOUR, JOB, MINUTE, schedule, T } from '../record-fixtures.js';

const now = T + HOUR;
const ID = scheduleIdOf(DAILY);
const RANGE = { first: T - 3 * DAY, last: T - 2 * DAY, schedule: ID, count: 2 };
const FAILED = entry('failed');

const outcomes = (span: OutcomeSpan) => ({ outcomes: { keptFrom: 0, spans: [span] } });
const request = (time: number) => ({
  requests: [{ time, requestedAt: T + 1, at: T + 1, token: 11, state: 'failed' as const }],
});

function report(record: JobRecord) {
  const status = toStatus(JOB.name, { record, events: [], now });
  return { ...status, ...toAttention(record, status, true, now) };
}

describe('An operator is advised to retry only what nothing else starts, and what is known to be open', () => {
  it.each<[string, JobRecord, RunSituation]>([
    ['a failed run', after([FAILED]), 'retry'],
    ['a failed request', after([entry('done')], request(T - DAY)), 'retry'],
    ['a failed request for a completed time', after([entry('done')], request(T)), 'failed repetition'],
    ['a run that `catchUp` repeats', after([entry('lost')]), 'under way'],
    [
      'a run in a retried range',
      after([FAILED], { rangeRetries: [{ ...spanAt(T), schedule: ID, requestedAt: now }] }),
      'in a retried range',
    ],
    [
      'given-up times that may be completed',
      after([entry('done')], {
        ledger: { open: [{ ...RANGE, result: 'missed', executions: 0 }], closed: [] },
        ...outcomes({ ...RANGE, outcome: 'unknown' }),
      }),
      'unknown',
    ],
  ])('%s', (_, record, situation) => {
    expect(situationOfRun(report(record))).toBe(situation);
  });

  it('a delayed run', () => {
    const record = after([entry('missed', { catchUpUntil: undefined, aliveUntil: now + MINUTE })]);
    expect(situationOfRun({ ...report(record), hasJob: false })).toBe('under way');
  });

  it.each<[OutcomeSpan['outcome'], string, boolean, RunSituation]>([
    ['missed', ID, true, 'retry'],
    ['missed', ID, false, 'resolve only'],
    ['missed', 'former', true, 'replaced schedule'],
    ['unknown', ID, true, 'unknown'],
  ])('%s times of the schedule %s (the job can be retried: %s)', (outcome, id, canRetry, situation) => {
    const record = after([], outcomes({ ...RANGE, outcome, schedule: id }));
    expect(situationOfTimes({ record, canRetry }, RANGE)).toBe(situation);
  });
});

describe('The status of a job', () => {
  const OVERDUE = {
    schedules: [schedule({ nextAt: T + DAY, overdueAt: T })],
    success: { at: T - 2 * DAY, overdueAt: T },
  };
  const RESOLVED = { decision: { kind: 'resolved', time: T, afterToken: 10, at: now } } as const;

  it('is overdue after a failure, until an operator resolves that', () => {
    expect(report(after([FAILED], OVERDUE)).overdue).toBe(true);
    expect(report(after([FAILED], { ...OVERDUE, ...RESOLVED }))).toMatchObject({ overdue: false, resolved: true });
  });

  it('needs a person only if nothing repeats its run', () => {
    expect([report(after([FAILED])).needsAction, report(after([entry('lost')])).needsAction]).toEqual([true, false]);
  });
});

import { describe, expect, it } from '@jest/globals';
import { planJob } from '../../../../lib/jobs/planning/job-planner.js';
import { withEntry } from '../../../../lib/jobs/record/job-transitions.js';
import { merge } from '../../../../lib/jobs/record/record-merge.js';
import { tokenOf, type TimeEntry } from '../../../../lib/jobs/record/time-entry.js';
import { after, DAILY, DAY, days, entry, HOUR, schedule, SECOND, T } from '../record-fixtures.js';

const NOW = T + HOUR;
const ACTIVE = { schedule: DAILY, doneBefore: 0, lagMs: 0 };
const call = (key: string, state: TimeEntry['state'], changes = {}) => entry(state, { isCall: true, key, ...changes });
const called = (...times: TimeEntry[]) => after(times, {}, { kind: 'called' });

describe('The next execution', () => {
  it.each<[string, TimeEntry, object | undefined]>([
    ['of a lost run respects the marks', entry('lost'), {}],
    ['of a failed one does not', entry('failed', { retryAt: NOW }), { hasFailed: true }],
    ['nor does a later one', entry('lost', { hasFailed: true, retryAt: NOW }), { hasFailed: true }],
    ['waits for the end of its backoff', entry('failed', { retryAt: NOW + 1 }), undefined],
  ])('%s', (_, last, fields) => {
    const { start } = planJob(after([last]), ACTIVE, NOW);
    expect(start?.repeat).toEqual(fields && { reason: 'catchUp', afterToken: tokenOf(last), ...fields });
  });

  it('is planned for the end of its backoff', () => {
    expect(planJob(after([entry('failed', { retryAt: NOW + SECOND })]), ACTIVE, NOW).checkAt).toBe(NOW + SECOND);
  });

  it('of a calling job follows the executions of that job, not those of a call', () => {
    const job = called(entry('done', { executions: 2 }), call('a', 'lost'));
    expect(planJob(job, ACTIVE, NOW).start?.repeat?.loop?.execution).toBe(3);
  });

  it('of a calling job can follow a completed one', () => {
    expect(days(withEntry(called(entry('done')), entry('running', { executions: 2, token: 20 }), NOW))).toEqual([
      '0 running',
    ]);
  });
});

describe('The calls of a calling job', () => {
  it.each<[string, TimeEntry, boolean]>([
    ['a lost call of this execution', call('a', 'lost', { executions: 2 }), true],
    ['a lost call of the last one', call('a', 'lost'), false],
    ['an error that is repeated', call('a', 'failed', { retryAt: NOW }), false],
    ['a final error', call('a', 'failed'), true],
  ])('%s', (_, one, isKept) => {
    expect(merge(called(entry('running', { executions: 2 }), one), [], NOW).times.includes(one)).toBe(isKept);
  });

  it.each<[string, TimeEntry['state'][], string]>([
    ['a lost one', ['done', 'lost'], '0 lost …'],
    ['preferably a final error', ['lost', 'failed'], '0 failed …'],
  ])('that have no room are represented by %s', (_, further, expected) => {
    const states = [...Array<TimeEntry['state']>(5).fill('done'), ...further];
    const calls = states.map((state, index) => call(`k${index}`, state, { at: T + index }));
    expect(days(merge(called(...calls), [], NOW)).at(-1)).toBe(expected);
  });
});

it('does not settle a lost run because of one that a wrong clock has started in the future', () => {
  const plan = planJob(after([entry('lost'), entry('failed', { time: T + DAY })]), ACTIVE, NOW);
  expect([plan.earlier, plan.settledBefore]).toEqual([[], T]);
  expect(planJob(after([entry('failed'), entry('done', { time: T + DAY })]), ACTIVE, NOW).earlier).toEqual([]);
});

describe('`catchUp` repeats', () => {
  it.each<[string, number, string | undefined]>([
    ['a call if a shutdown has handed its calling job over', 1, 'catchUp'],
    ['no call if its calling job has used all attempts', 0, undefined],
  ])('%s', (_, handovers, retry) => {
    const job = called(entry('done', { executions: 3, handovers }), call('a', 'lost', { executions: 3 }));
    const { incomplete } = planJob(job, ACTIVE, NOW);
    expect([incomplete?.result, incomplete?.retry]).toEqual(['lost', retry]);
  });

  it('no run that has begun without the option', () => {
    const job = after([entry('lost', { catchUpUntil: undefined })], { schedules: [schedule({ catchUpAttempts: 3 })] });
    expect(planJob(job, ACTIVE, NOW).start).toBeUndefined();
  });
});

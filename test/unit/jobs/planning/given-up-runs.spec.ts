import { describe, expect, it } from '@jest/globals';
import { toCatchUp } from '../../../../lib/jobs/catch-up.options.js';
import { findGivenUpRuns, withGivenUpRuns } from '../../../../lib/jobs/planning/given-up-runs.js';
import { findWaitingSpans } from '../../../../lib/jobs/planning/waiting-runs.js';
import { scheduleIdOf, type JobRecord, type RequestedRun } from '../../../../lib/jobs/record/job-record.js';
import { decided, nextExecution, settled } from '../../../../lib/jobs/record/job-transitions.js';
import { observed } from '../../../../lib/jobs/record/registration.js';
import { contains, spanAt, type Span } from '../../../../lib/jobs/record/span.js';
import { merge } from '../../../../lib/jobs/record/record-merge.js';
import type { TimeEntry } from '../../../../lib/jobs/record/time-entry.js';
import type { StoredEntry } from '../../../../lib/jobs/storage/stored-entry.js';
import { after, DAILY, DAY, EAST, entry, HOUR, OWN, record, schedule, T } from '../record-fixtures.js';

const NOW = T + HOUR;
const ALL = schedule({ nextAt: T + DAY, seenAt: T, catchUpMs: 9 * DAY, catchesUpAll: true });
const OFF = { text: 'daily', zone: 'UTC', since: NOW, seenAt: NOW, isOff: true };
const OF_CANARY = { schedules: [ALL, schedule({ text: 'other', nextAt: T + DAY, lastRun: T - HOUR })] };
const OWN_ALL = { ...OWN.job, ...toCatchUp({ within: '9d', times: 'all' }) };
/** The end of a pause begins another backlog. */
const BEFORE_A_PAUSE = { backlog: 1 };
const LEFT_OUT = { catchUpUntil: undefined };
const EASTERN = { schedule: scheduleIdOf(EAST) };

const day = (count: number) => T + count * DAY;
const onDay = (count: number, state: TimeEntry['state'], changes: Partial<StoredEntry> = {}) =>
  entry(state, { time: day(count), backlog: ALL.since, catchUpUntil: day(count + 9), ...changes });
const jobWith = (times: TimeEntry[], changes: Partial<JobRecord> = {}) =>
  after(times, { schedules: [ALL], ...changes });
const daysIn = (spans: readonly Span[] = []) =>
  [-3, -2, -1, 0].filter((count) => spans.some((span) => contains(span, spanAt(day(count)))));
const failedSpan = (first: number, last = first) =>
  ({ first: day(first), last: day(last), schedule: scheduleIdOf(DAILY), result: 'failed', executions: 1 }) as const;
const decision = (kind: 'retry' | 'resolved', count: number) => ({ kind, time: day(count), afterToken: 10, at: T });
const request = (state: RequestedRun['state']) => ({
  requests: [{ time: day(-3), state, requestedAt: T, at: T, token: 0 }],
});

describe("With `times: 'all'`, an owed time waits for `catchUp` or is given up", () => {
  const leftOut = [onDay(-3, 'failed'), onDay(0, 'missed', LEFT_OUT)];
  const waiting = [onDay(-3, 'done'), onDay(0, 'missed')];

  it.each<[string, JobRecord, number[], number[]]>([
    ['a backlog', jobWith(waiting), [-2, -1, 0], []],
    ['a backlog whose window has ended', jobWith(leftOut), [], [-3, -2, -1, 0]],
    ['a backlog of a job that is off', jobWith(waiting, { schedules: [OFF] }), [], [-2, -1, 0]],
    ['a backlog of a canary, which owes only its runs', jobWith(leftOut, OF_CANARY), [], [-3]],
    ['a backlog after a pause', jobWith([onDay(-3, 'done', BEFORE_A_PAUSE), onDay(0, 'missed')]), [0], []],
    ['an expired backlog after a pause', jobWith([onDay(-3, 'done', BEFORE_A_PAUSE), leftOut[1]!]), [], [0]],
    ['two runs, between which nothing is owed', jobWith([onDay(-3, 'failed'), onDay(0, 'done')]), [], [-3]],
    [
      'a backlog that a later run has passed',
      jobWith([onDay(-3, 'missed', LEFT_OUT), onDay(0, 'done')]),
      [],
      [-3, -2, -1],
    ],
    [
      'no inner times from before the option',
      jobWith(waiting.map((each) => ({ ...each, backlog: undefined }))),
      [0],
      [],
    ],
    ['a run of another schedule', jobWith([onDay(-3, 'failed', EASTERN), onDay(0, 'missed')]), [0], [-3]],
    ['a downtime of another schedule', jobWith([onDay(0, 'missed', { ...EASTERN, cause: 'absent' })]), [], [0]],
    ['no time that another schedule has skipped', jobWith([onDay(0, 'skipped', EASTERN)]), [], []],
    ['no failure from before the option', jobWith([onDay(0, 'failed', { backlog: undefined })]), [], []],
    ['no failure that a decorator still repeats', jobWith([onDay(0, 'failed', { aliveUntil: NOW + 1 })]), [], []],
    ['no miss of an interval', jobWith(leftOut, { schedules: [{ ...ALL, isInterval: true }] }), [], [-3]],
    ['nothing after the option is removed', after(leftOut), [], []],
  ])('%s', (_, job, waitingDays, givenUpDays) => {
    expect(daysIn(findWaitingSpans(job, NOW))).toEqual(waitingDays);
    expect(daysIn(withGivenUpRuns(job, DAILY, NOW).ledger?.open)).toEqual(givenUpDays);
  });

  it.each([
    [true, [-2, -1, 0]],
    [undefined, []],
  ])('the missed times of a previous schedule, only if that had the option (%s)', (catchesUpAll, expected) => {
    const previous = schedule({ nextAt: day(-2), lastRun: day(-3), catchesUpAll });
    const own = { ...EAST, read: () => ({ timeAfter: DAILY.timeAfter, hasSameTimes: false }) };
    const deployed = { job: OWN_ALL, schedule: own };
    const job = observed(jobWith([], { schedules: [previous] }), deployed, { isOn: true, since: NOW }, NOW);
    expect(daysIn(withGivenUpRuns(job, own, NOW).ledger?.open)).toEqual(expected);
  });

  it('an expired backlog is given up without the run that follows it', () => {
    const job = withGivenUpRuns(jobWith([onDay(-3, 'missed', LEFT_OUT), onDay(0, 'running')]), DAILY, NOW);
    expect(findGivenUpRuns(job, NOW)).toEqual([
      { scheduledAt: new Date(day(-3)), result: 'missed', attempts: 0, range: { last: new Date(day(-1)), count: 3 } },
    ]);
  });

  it.each<[string, TimeEntry, Partial<JobRecord>, number[]]>([
    ['has just started a run', onDay(-3, 'done'), {}, [-2, -1, 0]],
    ['begins with a resolved time', onDay(-3, 'missed'), { decision: decision('resolved', -3) }, [-2, -1, 0]],
    ['follows a time in which the job was off', onDay(-3, 'done', BEFORE_A_PAUSE), {}, [0]],
  ])(
    'the backlog of a previous schedule is given up with each time that it owes, if it %s',
    (_, first, changes, expected) => {
      const schedules = [
        { ...ALL, zone: 'East', since: NOW },
        { ...ALL, lastRun: day(-3) },
      ];
      const job = jobWith([first, onDay(0, 'missed')], { schedules, ...changes });
      const own = { ...EAST, read: () => ({ timeAfter: DAILY.timeAfter, hasSameTimes: false }) };
      expect(daysIn(withGivenUpRuns(job, own, NOW).ledger?.open)).toEqual(expected);
    },
  );

  it('a failure of a job without the option does neither, also when the job is turned off', () => {
    const running = nextExecution(after([]), OWN, { time: T, token: 10, key: 'billing', holder: 'a' }, T);
    const job = jobWith([{ ...running, state: 'failed' }], { schedules: [OFF] });
    expect(withGivenUpRuns(job, DAILY, NOW).ledger).toBeUndefined();
  });

  it('a resolved time does neither, also after a decision about another time', () => {
    const job = jobWith([onDay(-1, 'missed'), onDay(0, 'missed')], { decision: decision('resolved', -1) });
    expect(daysIn(findWaitingSpans(decided(job, decision('retry', 0), NOW), NOW))).toEqual([0]);
  });
});

describe('An entry that leaves the record is given up', () => {
  const pause = { at: T, by: 'operator', since: day(-2) };

  it.each<[string, JobRecord, number[]]>([
    ['with the inner times of its backlog', jobWith([onDay(-3, 'missed'), onDay(0, 'missed')]), [-3, -2, -1]],
    ['without the backlog that still waits after it', jobWith([onDay(-3, 'failed'), onDay(0, 'missed')]), [-3]],
    [
      'without the backlog that still waits after a resolved time',
      jobWith([onDay(-3, 'missed'), onDay(0, 'missed')], { decision: decision('resolved', -3) }),
      [],
    ],
    ['without the times of a pause', jobWith([onDay(-3, 'missed', BEFORE_A_PAUSE), onDay(0, 'missed')]), [-3]],
    ['if it is a run of another schedule', jobWith([onDay(-1, 'lost', EASTERN)]), [-1]],
    ['if it is a miss of a schedule that is not in charge', jobWith([onDay(-1, 'missed')], OF_CANARY), [-1]],
    ['unless it is in a pause', jobWith([onDay(-1, 'missed')], { pause }), []],
    ['unless it is from before the option', jobWith([onDay(-1, 'failed', { backlog: undefined })]), []],
    ['unless the option is removed', after([onDay(-1, 'failed')]), []],
  ])('%s', (_, job, expected) => {
    expect(daysIn(settled(job, T, NOW).ledger?.open)).toEqual(expected);
  });

  it.each([
    ['skipped', 'missed'],
    ['running', 'lost'],
  ] as const)('with a result that can be stored, if it was %s', (state, result) => {
    expect(settled(jobWith([onDay(-1, state)]), T, NOW).ledger?.open).toMatchObject([{ result }]);
  });

  it('with its result', () => {
    const times = [onDay(-3, 'failed'), onDay(-2, 'lost'), onDay(-1, 'missed')];
    const job = withGivenUpRuns(settled(jobWith(times), T, NOW), DAILY, NOW);
    expect(findGivenUpRuns(job, NOW).map(({ result }) => result)).toEqual(['failed', 'lost', 'missed']);
  });
});

describe('A run that was given up', () => {
  const ledger = { open: [failedSpan(-3), failedSpan(-1)], closed: [] };
  const reportedDays = (job: JobRecord) =>
    findGivenUpRuns(job, NOW).map(({ scheduledAt }) => (Number(scheduledAt) - T) / DAY);

  it.each<[string, Partial<JobRecord>, boolean]>([
    ['a retry waits', request('waiting'), false],
    ['a retry runs', request('running'), false],
    ['a retry has failed', request('failed'), true],
    ['it runs again', { times: [onDay(-3, 'running')] }, false],
    ['`catchUp` repeats it after all', { times: [onDay(-3, 'lost'), onDay(0, 'done')] }, false],
    [
      'a later time has ended its retry',
      { times: [onDay(-3, 'failed'), onDay(0, 'done')], decision: decision('retry', -3) },
      true,
    ],
  ])('is reported unless an execution is under way: %s', (_, changes, isReported) => {
    expect(reportedDays(jobWith([], { ledger, ...changes }))).toEqual(isReported ? [-3, -1] : [-1]);
  });

  it.each<[string, Partial<JobRecord>]>([
    ['paused', { pause: { at: T, by: 'operator', since: T } }],
    ['off', { schedules: [OFF] }],
  ])('is reported although a retry waits, while the job is %s', (_, changes) => {
    expect(reportedDays(jobWith([], { ledger, ...request('waiting'), ...changes }))).toEqual([-3, -1]);
  });

  it('names the schedule that had its time, or that may have done the work of a missed one', () => {
    const schedules = [ALL, schedule({ text: 'visitor' }), schedule({ zone: 'East', lastRun: day(-5) })];
    const open = [{ ...failedSpan(-3), ...EASTERN }, failedSpan(-2), { ...failedSpan(-1), result: 'missed' as const }];
    const runs = findGivenUpRuns(jobWith([], { schedules, ledger: { open, closed: [] } }), NOW);
    expect(runs.map(({ otherSchedule }) => otherSchedule)).toEqual(['daily in East', undefined, 'daily in East']);
  });

  it('of a loop can only be resolved', () => {
    const job = after([], { schedules: [ALL], ledger }, { kind: 'called' });
    expect(findGivenUpRuns(job, NOW)).toMatchObject([{ resolveOnly: true }, { resolveOnly: true }]);
  });

  it('is reported as a range while the first run of that range is retried', () => {
    const job = jobWith([], { ledger: { open: [failedSpan(-3, -1)], closed: [] }, ...request('running') });
    expect(findGivenUpRuns(job, NOW)).toMatchObject([{ range: { last: new Date(day(-1)) } }]);
  });

  const stored = (outcome: 'done', severalKeysUntil?: number) => ({
    outcomes: { keptFrom: 0, spans: [{ first: day(-3), last: day(-3), outcome }], severalKeysUntil },
  });

  it.each<[string, Partial<JobRecord>, boolean]>([
    ['its run is done', { times: [onDay(-3, 'done'), onDay(0, 'failed')] }, true],
    ['its request is done', request('done'), true],
    ['its request has failed', request('failed'), false],
    ['its request is resolved', request('resolved'), true],
    ['a decision resolves it', { decision: decision('resolved', -3) }, true],
    ['only the history has shown its completion', stored('done'), true],
    ['that completion can be of another key', stored('done', day(-3)), false],
    ['only a call is done', { times: [onDay(-3, 'done', { isCall: true, key: 'a' })] }, false],
  ])('is closed only when it is completed or resolved: %s', (_, changes, isClosed) => {
    const job = merge(jobWith([], { ledger }), [changes], NOW);
    expect(daysIn(job.ledger?.open)).toEqual(isClosed ? [-1] : [-3, -1]);
  });

  it('offers no retry for a summary of runs, because it includes completed ones', () => {
    const span = { first: T - 5 * DAY, last: T - DAY, schedule: scheduleIdOf(DAILY), executions: 1 };
    const job = record({ ledger: { open: [{ ...span, result: 'failed', isSummary: true }], closed: [] } });
    expect(findGivenUpRuns(job, NOW)).toMatchObject([{ range: { includesCompleted: true }, resolveOnly: true }]);
  });
});

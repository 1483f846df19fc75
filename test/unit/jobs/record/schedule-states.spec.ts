import { describe, expect, it } from '@jest/globals';
import { planJob } from '../../../../lib/jobs/planning/job-planner.js';
import { scheduleIdOf, type JobRecord, type RecordedSchedule } from '../../../../lib/jobs/record/job-record.js';
import { observed, reached } from '../../../../lib/jobs/record/registration.js';
import {
  findOtherInCharge,
  isScheduledTime,
  latestTimeOf,
  standingOf,
  withStoredSpelling,
} from '../../../../lib/jobs/record/schedule-states.js';
import { encodeRecord } from '../../../../lib/jobs/storage/record-format.js';
import { readRecord } from '../../../../lib/jobs/storage/stored-jobs.js';
import { DAILY, DAY, entry, every, HOUR, JOB, MINUTE, OWN, record, schedule, T } from '../record-fixtures.js';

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

it.each<[string[], RecordedSchedule[]]>([
  [
    ['established', 'replaced'],
    [IN_USE, later()],
  ],
  [
    ['new', 'challenged'],
    [later({ seenAt: T }), IN_USE],
  ],
  [
    ['off', 'lost'],
    [schedule({ isOff: true }), later({ seenAt: 0 })],
  ],
])('Two schedules can be %j', (states, schedules) => {
  expect(schedules.map((each) => standingOf(record({ schedules }), each, T).state)).toEqual(states);
});

describe('A replaced schedule that is deployed again', () => {
  it.each<[string, JobRecord]>([
    ['was down', REPLACED],
    ['was paused', observed({ ...REPLACED, pause: PAUSE }, OWN, { isOn: true, since: 0 }, PAUSE.until)],
    ['has not seen the end of a pause', { ...REPLACED, pause: PAUSE }],
    ['has run later', record({ schedules: [IN_USE, later({ lastRun: TIME - 3 * DAY })] })],
    ['was registered first, and has not run yet', record({ schedules: [schedule(), later({ since: T - 3 * DAY })] })],
    [
      'has not run yet, but was the first to see the end of a pause',
      record({ schedules: [schedule({ since: PAUSE.until, seenAt: TIME }), later()], pause: PAUSE }),
    ],
  ])('owes no time of a day on which the other one %s', (_, before) => {
    expect(plan(deploy(before))).toMatchObject({ start: undefined, incomplete: undefined });
  });

  it('reports its time if it was still running beside the other one', () => {
    const before = record({ schedules: [{ ...IN_USE, seenAt: T - HOUR }, later({ seenAt: T - HOUR - MINUTE })] });
    expect(plan(deploy(before))).toMatchObject({ start: undefined, incomplete: { scheduledAt: new Date(TIME) } });
  });

  it('is not in charge because it was registered before a pause whose end only the other one has seen', () => {
    const schedules = [schedule({ since: PAUSE.until, seenAt: PAUSE.until }), later()];
    expect(findOtherInCharge(record({ schedules, pause: PAUSE }), BACK_AT)).toBeUndefined();
  });

  it('does not catch up a time that is a second ago', () => {
    expect(plan(deploy(deploy(REPLACED, TIME + 1000))).start).toBeUndefined();
  });

  it('does not catch up if its tick comes before its first check', () => {
    expect(plan(reached(REPLACED, LATER, BACK_AT, BACK_AT)).start).toBeUndefined();
  });

  it('catches up a time from its return on', () => {
    expect(plan(deploy(deploy(REPLACED, TIME))).start?.time).toBe(TIME);
  });

  it('has been replaced by a run that starts at this moment', () => {
    const before = record({ schedules: [schedule({ lastRun: BACK_AT }), later({ lastRun: TIME - DAY })] });
    expect(deploy(before).schedules[0]!.returnedAt).toBe(BACK_AT);
  });

  it('is stored with the time of its return', () => {
    expect(readRecord(encodeRecord(deploy(REPLACED)), BACK_AT)!.schedules[0]!.returnedAt).toBe(BACK_AT);
  });
});

describe('A schedule is not replaced, and catches up,', () => {
  it.each<[string, RecordedSchedule[]]>([
    ['if it is the current one', [later({ seenAt: T }), IN_USE]],
    ['if it has had the last run', [IN_USE, later({ lastRun: TIME - DAY })]],
    ['if none has run yet, and it was registered first', [schedule({ since: T - DAY }), later()]],
    ['if none has run yet, and both were registered at once', [schedule(), later()]],
    [
      'if none has run yet, and the first one is off',
      [
        schedule({ text: 'visitor', since: T - DAY }),
        later({ since: T - 3 * DAY }),
        schedule({ isOff: true, seenAt: 1 }),
      ],
    ],
    [
      'if none has run yet, and the store has lost the first one',
      [schedule({ text: 'visitor', since: T - DAY }), later(), schedule({ since: 0, seenAt: 0 })],
    ],
    ['if the other run comes from a wrong clock', [schedule({ lastRun: T + 9 * DAY }), later()]],
  ])('%s', (_, schedules) => {
    expect(plan(deploy(record({ schedules }))).start?.time).toBe(TIME);
  });
});

describe('`catchUp` gives running instances time to confirm the schedule in charge, so it', () => {
  const ROUND = 66_000;
  const startAt = (now: number, own: Partial<RecordedSchedule>, changes: Partial<JobRecord> = {}) => {
    const schedules = [later({ seenAt: TIME - 1000, ...own }), IN_USE];
    return plan(deploy(record({ schedules, ...changes }), now), now).start?.time;
  };

  it.each<[string, Partial<RecordedSchedule>]>([
    ['its registration', { since: TIME - 1000 }],
    ['its return', { returnedAt: TIME - 1000 }],
    ['a registration that follows its return', { since: TIME - 1000, returnedAt: T }],
  ])('starts a time of another schedule only a round of checks after %s', (_, own) => {
    expect([startAt(TIME - 1001 + ROUND, own), startAt(TIME - 1000 + ROUND, own)]).toEqual([undefined, TIME]);
  });

  it('does not wait if its own schedule is in charge', () => {
    expect(startAt(TIME + 5000, { returnedAt: TIME - 1000, lastRun: TIME - DAY })).toBe(TIME);
  });

  it('does not wait with a run that has begun', () => {
    const times = [entry('lost', { time: TIME, schedule: scheduleIdOf(LATER.schedule) })];
    expect(startAt(TIME + 5000, { since: TIME - 1000 }, { times })).toBe(TIME);
  });

  it('does not wait with a frequent job', () => {
    const frequent = { job: JOB, schedule: every(MINUTE, 'later'), lagMs: 0, doneBefore: 0 };
    const before = record({ schedules: [later({ since: TIME - 1000, seenAt: TIME - 1000 }), IN_USE] });
    const now = TIME + 5000;
    expect(planJob(observed(before, frequent, { isOn: true, since: now }, now), frequent, now).start?.time).toBe(TIME);
  });
});

describe('When a job is switched off,', () => {
  const switchOff = (schedules: RecordedSchedule[], now = T - HOUR) =>
    observed(record({ schedules }), OWN, { isOn: false, since: now }, now);
  const HAS_RUN = { lastRun: TIME - DAY };

  it.each<[string, JobRecord]>([
    ['a replaced schedule', switchOff([IN_USE, later()])],
    ['one that was replaced days ago', switchOff([IN_USE, later({ nextAt: TIME - 2 * DAY })])],
    ['the schedule with the last run', switchOff([schedule(), later(HAS_RUN)])],
    ['a schedule that was seen later', switchOff([later({ seenAt: T - HOUR }), IN_USE])],
    [
      'a schedule that returns after the job is on again',
      observed(switchOff([IN_USE, later()]), OWN, { isOn: true, since: TIME + MINUTE }, TIME + MINUTE),
    ],
  ])('%s owes no time of those days', (_, before) => {
    expect(plan(deploy(before))).toMatchObject({ start: undefined, incomplete: undefined, earlier: [] });
  });

  it.each<[string, JobRecord]>([
    ['it was missed before', switchOff([schedule({ nextAt: T + DAY }), later(HAS_RUN)], TIME)],
    ['a visitor has had the job off since that time', switchOff([later(HAS_RUN)], TIME)],
  ])('the schedule in charge still catches up a time if %s', (_, before) => {
    expect(plan(deploy(before)).start?.time).toBe(TIME);
  });

  it.each<[string, JobRecord]>([
    ['has never been on', switchOff([later(HAS_RUN)])],
    ['was off before', switchOff([later(HAS_RUN), schedule({ isOff: true, seenAt: T - 3 * DAY })])],
  ])('a later time is only reported if the schedule %s, and so can be that of a visitor', (_, before) => {
    expect(plan(deploy(before, TIME + 3000), TIME + 3000)).toMatchObject({
      start: undefined,
      incomplete: { scheduledAt: new Date(TIME) },
    });
  });

  it('an instance that has kept its other schedule on still owes its times', () => {
    const before = switchOff([IN_USE, later()]);
    expect(plan(observed(before, LATER, { isOn: true, since: 0 }, BACK_AT)).start?.time).toBe(TIME);
  });

  it('its own schedule stays the current one', () => {
    expect(switchOff([later({ seenAt: T - HOUR }), IN_USE]).schedules.map(({ text }) => text)).toEqual([
      'daily',
      'later',
    ]);
  });
});

describe('The report of a missed time', () => {
  it.each<[string, RecordedSchedule[], string | undefined]>([
    ['names the schedule with the last run', [IN_USE, later()], 'daily'],
    ['names the one that was registered first', [schedule(), later({ since: T - 3 * DAY })], 'daily'],
    ['names its zone if that differs', [{ ...IN_USE, zone: 'East' }, later()], 'daily in East'],
    ['names no unknown zone', [{ ...IN_USE, zone: undefined }, later()], 'daily'],
    ['names no visitor', [schedule(), later({ lastRun: TIME - DAY })], undefined],
    ['names no schedule that is off', [{ ...IN_USE, isOff: true }, later()], undefined],
  ])('%s', (_, schedules, otherSchedule) => {
    const { incomplete } = plan(observed(record({ schedules }), LATER, { isOn: true, since: T }, BACK_AT));
    expect([incomplete!.result, incomplete!.otherSchedule]).toEqual(['missed', otherSchedule]);
  });
});

describe('The report of another incomplete time', () => {
  const schedules = [later({ seenAt: T }), IN_USE];
  const own = { time: TIME, schedule: scheduleIdOf(LATER.schedule) };

  it.each([
    ['names the schedule in charge, if it was skipped', entry('skipped', own), 'daily'],
    ['names the schedule of the run, if that is another one', entry('lost'), 'daily'],
    ['names none for a run of the current schedule', entry('failed', own), undefined],
    ['names none that the record does not have any more', entry('failed', { schedule: 'gone' }), undefined],
  ])('%s', (_, time, otherSchedule) => {
    const { incomplete } = plan(record({ schedules, times: [time] }));
    expect([incomplete!.result, incomplete!.otherSchedule]).toEqual([time.state, otherSchedule]);
  });

  it('names none that only lacks the zone', () => {
    const withoutZone = later({ zone: undefined });
    const times = [entry('failed', { schedule: scheduleIdOf(withoutZone) })];
    const { incomplete } = plan(record({ schedules: [later({ seenAt: T }), withoutZone], times }));
    expect(incomplete).toEqual({ scheduledAt: new Date(T), result: 'failed', attempts: 1 });
  });
});

describe('A time that an operator asks for', () => {
  it('must be exactly a time of the current schedule or of a replaced one', () => {
    const own = { ...OWN.schedule, read: () => ({ timeAfter: LATER.schedule.timeAfter, hasSameTimes: false }) };
    const job = record({ schedules: [IN_USE, later()] });
    const times = [T, TIME, T - 1, T + 1, T + HOUR];
    expect(times.filter((time) => isScheduledTime(job, own, time))).toEqual([T, TIME]);
  });
});

it.each([
  ['has had the last run', { lastRun: T - 2 * DAY }, { lastRun: T - DAY, since: T - 2 * DAY }],
  ['has had the only run', {}, { lastRun: T - DAY, since: T - 2 * DAY }],
  ['was registered first, before any run', {}, { since: T - 20 * DAY }],
])('An instance continues the one of two spellings of a schedule that %s', (_, ownChanges, otherChanges) => {
  const own = { ...DAILY, read: () => ({ timeAfter: DAILY.timeAfter, hasSameTimes: true }) };
  const schedules = [schedule(ownChanges), schedule({ text: 'midnight', ...otherChanges })];
  expect(withStoredSpelling(record({ schedules }), own).text).toBe('midnight');
  expect(withStoredSpelling(record({ schedules: schedules.toReversed() }), own).text).toBe('midnight');
});

it.each([
  ['the last one of its schedule', T - DAY, T],
  ['that of a run which a change of the clocks has moved', T + MINUTE, T + MINUTE],
  ['never that of a run in the future', T + DAY, T],
])('The latest time of a job is %s', (_, lastRun, latest) => {
  expect(latestTimeOf(record({ schedules: [schedule({ text: '0 0 * * *', lastRun })] }), T + HOUR)).toBe(latest);
});

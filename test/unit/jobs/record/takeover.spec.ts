import { expect, it } from '@jest/globals';
import type { JobSchedule } from '../../../../lib/jobs/job.js';
import { scheduleIdOf, type JobRecord, type RecordedSchedule } from '../../../../lib/jobs/record/job-record.js';
import { observed } from '../../../../lib/jobs/record/registration.js';
import { situationOf, type Situation } from '../../../../lib/jobs/record/takeover.js';
import { isWaiting } from '../../../../lib/jobs/record/time-entry.js';
import { DAY, every, HOUR, JOB, MINUTE, record, schedule, T } from '../record-fixtures.js';

/* Three daily schedules, named by their times. An instance with the one for 03:00 starts on the day that begins at `T`. */
const at = (hour: number) => T + hour * HOUR;
const daily = (hour: number) => every(DAY, `0${hour}:00`, 'UTC', hour * HOUR);
const SCHEDULES = [daily(1), daily(2), daily(3)];
const OWN: JobSchedule = {
  ...daily(3),
  read: (text) => ({ timeAfter: SCHEDULES.find((each) => each.text === text)!.timeAfter, hasSameTimes: false }),
};

/** A schedule whose next time is on that day. */
function stored(hour: number, changes: Partial<RecordedSchedule>): RecordedSchedule {
  return schedule({ text: daily(hour).text, nextAt: at(hour), catchesUpAll: true, ...changes });
}

const inCharge = (hour: number) => stored(hour, { lastRun: at(hour) - DAY, seenAt: at(hour) - DAY });
const neverRun = (hour: number) => stored(hour, { seenAt: T - 5 * DAY });
const replaced = (hour: number) => stored(hour, { lastRun: at(hour) - 5 * DAY, seenAt: at(hour) - 5 * DAY });
const canary = (hour: number) => stored(hour, { since: T, seenAt: T });
/** An instance has confirmed it after a round of checks, so it does not belong to a canary. */
const deployed = (hour: number) => stored(hour, { since: T, seenAt: T + 2 * MINUTE });
const off = (hour: number, since = T) => stored(hour, { since, seenAt: since, nextAt: undefined, isOff: true });

interface Takeover {
  readonly situation: Situation;
  readonly when: string;
  /** The current one comes first. */
  readonly schedules: readonly RecordedSchedule[];
  /** By default, the instance starts at 04:00, when each schedule has missed a time. */
  readonly startsAt?: number;
  /** The missed times of other schedules that the record gets. A time in doubt has no backlog, so it is only named. */
  readonly others: readonly string[];
  /** What becomes of the time of the instance's own schedule. */
  readonly own: 'caught up' | 'reported' | 'not owed' | 'still to come';
}

const TAKEOVERS: readonly Takeover[] = [
  { situation: 'first deployment', when: 'the record is empty', schedules: [], others: [], own: 'not owed' },
  {
    situation: 'same schedule',
    when: 'it is in charge',
    schedules: [inCharge(3), replaced(2)],
    others: [],
    own: 'caught up',
  },
  {
    situation: 'same schedule',
    when: 'another one has had a run since its previous time',
    schedules: [stored(3, { seenAt: at(2.5) }), stored(2, { lastRun: at(2), seenAt: at(2), nextAt: at(2) + DAY })],
    others: [],
    own: 'reported',
  },
  {
    situation: 'new schedule',
    when: 'another one is in charge',
    schedules: [inCharge(2)],
    others: ['02:00'],
    own: 'not owed',
  },
  {
    situation: 'new schedule',
    when: 'the store has lost it',
    schedules: [inCharge(2), stored(3, { seenAt: 0 })],
    others: ['02:00'],
    own: 'not owed',
  },
  {
    situation: 'new schedule',
    when: 'the current one can belong to a canary',
    schedules: [canary(1), inCharge(2)],
    others: ['01:00 in doubt', '02:00'],
    own: 'not owed',
  },
  {
    situation: 'new schedule',
    when: 'the current one was deployed, and has had no run',
    schedules: [deployed(1), inCharge(2)],
    others: ['01:00'],
    own: 'not owed',
  },
  { situation: 'switched on', when: 'it is the only one', schedules: [off(3)], others: [], own: 'not owed' },
  {
    situation: 'switched on',
    when: 'the time of another one has passed while it was off',
    schedules: [off(3), inCharge(2)],
    others: [],
    own: 'not owed',
  },
  {
    situation: 'switched on',
    when: 'another one has missed a time before it went off',
    schedules: [off(3, at(2.5)), inCharge(2)],
    others: ['02:00'],
    own: 'not owed',
  },
  {
    situation: 'end of a canary',
    when: 'the canary had the job on',
    schedules: [canary(2), inCharge(3)],
    others: [],
    own: 'caught up',
  },
  {
    situation: 'end of a canary',
    when: 'the canary had the job off',
    schedules: [off(2), inCharge(3)],
    others: [],
    own: 'reported',
  },
  {
    situation: 'early rollback',
    when: 'the other one has missed a time',
    schedules: [deployed(2), inCharge(3)],
    startsAt: at(2.5),
    others: ['02:00'],
    own: 'still to come',
  },
  {
    situation: 'late rollback',
    when: 'it has had the last run',
    schedules: [deployed(2), inCharge(3)],
    others: [],
    own: 'caught up',
  },
  {
    situation: 'late rollback',
    when: 'the job has never run',
    schedules: [deployed(2), neverRun(3)],
    others: ['02:00 in doubt'],
    own: 'caught up',
  },
  {
    situation: 'side by side',
    when: 'an instance still had it at the last run of another one',
    schedules: [stored(2, { lastRun: at(2) - DAY, seenAt: T }), { ...replaced(3), seenAt: T - 2 * MINUTE }],
    others: ['02:00'],
    own: 'reported',
  },
  {
    situation: 'side by side',
    when: 'a canary has followed it before its first run',
    schedules: [canary(1), stored(3, { since: T - HOUR, seenAt: T - MINUTE }), inCharge(2)],
    others: ['01:00'],
    own: 'reported',
  },
  {
    situation: 'return',
    when: 'its time has passed',
    schedules: [inCharge(2), replaced(3)],
    others: ['02:00'],
    own: 'not owed',
  },
  {
    situation: 'return',
    when: 'its time has not come',
    schedules: [inCharge(2), replaced(3)],
    startsAt: at(2.5),
    others: ['02:00'],
    own: 'still to come',
  },
];

it.each(TAKEOVERS)('Takeover: $situation, if $when', ({ schedules, startsAt = at(4), situation, others, own }) => {
  const before = record({ schedules });
  const after = observed(before, { job: JOB, schedule: OWN }, { isOn: true, since: startsAt }, startsAt);
  expect(situationOf(before, OWN, startsAt, startsAt)).toBe(situation);
  expect({ others: listOtherTimes(after), own: describeOwnTime(after) }).toEqual({ others, own });
  expect(after.schedules[0]!.text).toBe(OWN.text);
});

function listOtherTimes({ times }: JobRecord): string[] {
  return times
    .filter((entry) => entry.schedule !== scheduleIdOf(OWN))
    .map(({ time, backlog }) => `0${(time - T) / HOUR}:00${backlog === undefined ? ' in doubt' : ''}`);
}

function describeOwnTime({ times, schedules }: JobRecord): Takeover['own'] {
  const entry = times.find(({ time }) => time === at(3));
  if (entry) return isWaiting(entry) ? 'caught up' : 'reported';
  return schedules[0]!.nextAt === at(3) ? 'still to come' : 'not owed';
}

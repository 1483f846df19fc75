import { describe, expect, it } from '@jest/globals';
import {
  emptyRecord,
  findTime,
  recordIdOf,
  scheduleIdOf,
  type JobRecord,
  type RecordPart,
} from '../../../../lib/jobs/record/job-record.js';
import { merge } from '../../../../lib/jobs/record/record-merge.js';
import type { CallEntry, TimeEntry } from '../../../../lib/jobs/record/time-entry.js';
import { encodeRecord } from '../../../../lib/jobs/storage/record-format.js';
import type { StoredEntry } from '../../../../lib/jobs/storage/stored-entry.js';
import { readRecord } from '../../../../lib/jobs/storage/stored-jobs.js';
import { Prng } from '../../../verification/simulation/prng.js';
import { longestDurationOf, measured } from '../../../../lib/jobs/record/run-durations.js';
import { after, DAILY, DAY, days, EAST, entry, HOUR, JOB, MINUTE, record, schedule, T } from '../record-fixtures.js';

const NOW = T + HOUR;
const merged = (...parts: RecordPart[]) => merge(record({ schedules: [] }), parts, NOW);
const onDay = (day: number, state: TimeEntry['state'], changes: Partial<StoredEntry> = {}) =>
  entry(state, { time: T + day * DAY, ...changes });
const call = (key: string, state: TimeEntry['state'] = 'failed') => entry(state, { isCall: true, key, mark: 'mark' });
const resolved = (day: number) => ({ kind: 'resolved' as const, time: T + day * DAY, afterToken: 0, at: T });

describe('Of two copies of a time', () => {
  it.each([
    ['a run replaces a miss', entry('missed', { at: T + 9 }), entry('running')],
    ['an end replaces the start', entry('running', { at: T + 9 }), entry('lost')],
    ['a success replaces a loss', entry('lost', { at: T + 9 }), entry('done')],
    ['a failure replaces the success that its mark suggests', entry('done', { at: T + 9 }), entry('failed')],
    ['a later execution replaces any end', entry('failed'), entry('running', { token: 11 })],
    ['a calling job that has made a call counts', entry('running', { executions: 0, at: T + 9 }), entry('running')],
    ['the later heartbeat counts', entry('running', { aliveUntil: 9 }), entry('running', { at: T + 1, aliveUntil: 1 })],
    [
      'all instances agree about a tie',
      entry('lost', { key: 'a', holder: 'a' }),
      entry('lost', { key: 'b', holder: 'b' }),
    ],
    [
      'they agree in any order of the fields',
      entry('lost', { key: 'b', holder: 'a' }),
      entry('lost', { holder: 'b', key: 'a' }),
    ],
    ['they agree if one copy lacks a field', entry('lost', { key: 'a' }), entry('lost')],
  ])('%s', (_, loser, winner) => {
    expect(merged({ times: [loser, winner] }).times).toEqual([winner]);
    expect(merged({ times: [winner, loser] }).times).toEqual([winner]);
  });
});

describe('A record keeps', () => {
  const lost = [-6, -5, -4, -3, -2, -1].map((day) => onDay(day, 'lost'));
  const keys = [...'abcde'];
  const failedKeys = keys.map((key) => `0 failed ${key}`);

  it.each<[string, RecordPart, string[], number?]>([
    ['only the last of its completed times', { times: [onDay(-1, 'done'), onDay(0, 'done')] }, ['0 done'], 0],
    ['the last run before a miss', { times: [onDay(0, 'missed'), onDay(-1, 'done')] }, ['-1 done', '0 missed'], -1],
    [
      'an earlier problem',
      { times: [onDay(-2, 'done'), onDay(-1, 'lost'), onDay(0, 'done')] },
      ['-1 lost', '0 done'],
      -1,
    ],
    [
      'no earlier time that is resolved',
      { times: [onDay(-1, 'lost'), onDay(0, 'done')], decision: resolved(-1) },
      ['0 done'],
      0,
    ],
    [
      'a time that is not the resolved one',
      { times: [onDay(-1, 'lost'), onDay(0, 'lost')], decision: resolved(0) },
      ['-1 lost', '0 lost'],
      -1,
    ],
    [
      'a time that is to be retried',
      { times: [onDay(-1, 'lost'), onDay(0, 'done')], decision: { ...resolved(-1), kind: 'retry' } },
      ['-1 lost', '0 done'],
      -1,
    ],
    ['no time that is settled', { times: [onDay(-1, 'running'), onDay(0, 'lost')], settledBefore: T }, ['0 lost'], 0],
    ['five past times', { times: lost }, days(record({ times: lost.slice(1) })), -5],
    [
      'five times without a run',
      { times: [-4, -3, -2, -1, 0].map((day) => onDay(day, 'missed', { schedule: `s${day}` })) },
      ['-4 missed', '-3 missed', '-2 missed', '-1 missed', '0 missed'],
    ],
    [
      'the first and the last miss',
      { times: [-3, -2, -1, 0].map((day) => onDay(day, 'missed')) },
      ['-3 missed', '0 missed'],
    ],
    [
      'a miss between two runs',
      { times: [onDay(-2, 'lost'), onDay(-1, 'missed'), onDay(0, 'lost')] },
      ['-2 lost', '-1 missed', '0 lost'],
      -2,
    ],
    [
      'a present time beside future ones',
      { times: [0, 1, 2, 3, 4].map((day) => onDay(day, 'done')) },
      ['0 done', '2 done', '3 done', '4 done'],
      0,
    ],
    [
      'a time that has just come',
      { times: [onDay(0, 'done'), entry('done', { time: NOW })] },
      [`${HOUR / DAY} done`],
      HOUR / DAY,
    ],
    [
      'each call, in the order of their ends',
      { times: [call('b'), { ...call('a'), at: T + 1 }, entry('done', { at: T - 1 })] },
      ['0 done', '0 failed b', '0 failed a'],
      0,
    ],
    [
      'one entry for further calls',
      { times: [...'gfedcba'].map((key) => call(key)) },
      [...failedKeys, '0 failed …'],
      0,
    ],
    [
      'that entry once',
      { times: [{ ...call('…'), at: T - 1 }, ...[...'abcdef'].map((key) => call(key))] },
      ['0 failed …', ...failedKeys],
      0,
    ],
    [
      'no further call that is done',
      { times: [...keys.map((key) => call(key)), { ...call('f', 'done'), at: T + 1 }] },
      failedKeys,
      0,
    ],
    [
      'five calls beside their job',
      { times: [entry('done', { at: T - 1 }), ...keys.map((key) => call(key))] },
      ['0 done', ...failedKeys],
      0,
    ],
  ])('%s', (...[, part, expected, settledDay]) => {
    const result = merged(part);
    expect([days(result), result.settledBefore]).toEqual([
      expected,
      settledDay === undefined ? 0 : T + settledDay * DAY,
    ]);
  });

  it('no mark for further calls, because it would settle all of them', () => {
    const result = merged({ times: [...'abcdef'].map((key) => call(key)) });
    expect([(result.times.at(-1) as CallEntry).mark, findTime(result, T)]).toEqual([undefined, undefined]);
  });

  it('the last confirmation of each schedule, and its last run', () => {
    const [first, east] = [schedule({ lastRun: T }), schedule({ zone: 'East', seenAt: T })];
    const last = schedule({ seenAt: T + 1, nextAt: T + DAY, lastRun: T - DAY });
    expect(merged({ schedules: [first, east, last] }).schedules).toEqual([{ ...last, lastRun: T }, east]);
  });

  it('three schedules, and the one that has run last', () => {
    const visitors = [1, 2, 3, 4].map((count) => schedule({ text: `${count}`, seenAt: T + count }));
    const texts = (...schedules: JobRecord['schedules']) => merged({ schedules }).schedules.map(({ text }) => text);
    expect(texts(...visitors)).toEqual(['4', '3', '2']);
    expect(texts(...visitors, schedule({ lastRun: T - DAY }))).toEqual(['4', '3', '2', 'daily']);
    expect(texts(schedule({ text: 'b' }), schedule({ text: 'a' }))).toEqual(['a', 'b']);
  });

  it('its id, the last name, and that a key has changed', () => {
    const label = { ...JOB, id: 'other', variant: 'eu', at: T };
    const parts = [{ label: { ...label, name: 'New.bill', at: T + 1 } }, { label: { ...label, hasChangingKey: true } }];
    expect(merged(...parts).label).toMatchObject({
      id: JOB.id,
      variant: undefined,
      name: 'New.bill',
      hasChangingKey: true,
    });
    expect(merged(parts[0]!).label.hasChangingKey).toBeUndefined();
  });

  it.each([
    [NOW + MINUTE, true],
    [NOW + MINUTE + 1, false],
  ])('a fact with the time %i only if the clock can be right', (at, isKept) => {
    const facts = (time: number, name: string): RecordPart => ({
      label: { ...JOB, name, at: time },
      schedules: [schedule({ seenAt: time, text: name })],
      success: { at: time },
      decision: { ...resolved(0), at: time },
      settledBefore: time,
    });
    const { label, schedules, success, decision, settledBefore } = merged(facts(T, 'present'), facts(at, 'ahead'));
    const [name, time] = isKept ? ['ahead', at] : ['present', T];
    expect([label.name, schedules[0]!.text, success!.at, decision!.at, settledBefore]).toEqual([
      name,
      name,
      time,
      time,
      time,
    ]);
    expect(merged(facts(at, 'ahead')).success?.at).toBe(isKept ? at : undefined);
    expect(merged({ forgottenAt: at }).forgottenAt).toBe(isKept ? at : 0);
  });

  it.each([
    [T, 1],
    [T + 1, 0],
  ])('the facts since it was forgotten at %i', (forgottenAt, count) => {
    const facts = {
      schedules: [schedule({ seenAt: T })],
      times: [entry('lost')],
      success: { at: T },
      decision: resolved(0),
    };
    const { schedules, times, success, decision } = merged(facts, { forgottenAt });
    expect([schedules.length, times.length, Number(!!success), Number(!!decision)]).toEqual([
      count,
      count,
      count,
      count,
    ]);
  });

  it('remembers a long run for a month of daily runs, and forgets it within two', () => {
    const longestAfter = (runs: number) => {
      let job = measured(after([]), HOUR, NOW);
      for (let run = 0; run < runs; run++) job = measured(job, 1000, NOW);
      return longestDurationOf(job);
    };
    expect([1, 31, 62].map(longestAfter)).toEqual([HOUR, HOUR, 1000]);
  });
});

describe('A stored record', () => {
  it('has its own id for each variant, and each zone is a schedule of its own', () => {
    const ids = [undefined, 'eu', 'us'].map((variant) => recordIdOf({ id: JOB.id, variant }));
    expect([ids[0], new Set(ids).size]).toEqual([JOB.id, 3]);
    expect(scheduleIdOf(DAILY)).toMatch(/^\w{6}$/);
    expect(scheduleIdOf(DAILY)).not.toBe(scheduleIdOf(EAST));
  });

  it('is the same in any order of its entries, which are short enough for every store', () => {
    const prng = new Prng(1);
    for (let round = 0; round < 100; round++) {
      const times = Array.from({ length: prng.below(12) }, () =>
        onDay(-prng.below(4), prng.pick(['running', 'lost', 'failed'] as const), {
          token: prng.below(3),
          ...(prng.chance(0.3) && { isCall: true, key: prng.pick(['a', 'b'.repeat(140)]), mark: 'm'.repeat(140) }),
        }),
      );
      const schedules = [schedule(), schedule({ zone: 'East', seenAt: T, isOff: true })];
      const whole = merged({ times, schedules, success: { at: T, overdueAt: NOW }, decision: resolved(-9) });
      const entries = encodeRecord(whole);
      expect(Math.max(...entries.map(({ length }) => length))).toBeLessThanOrEqual(500);
      expect(readRecord(entries.toReversed(), NOW)).toEqual(whole);
    }
  });

  it('skips what it can’t read, and what a later release adds', () => {
    const whole = merged({ schedules: [schedule()] });
    const foreign = [
      'text',
      'null',
      '[5,null]',
      '[["pause",1]]',
      '[["constructor"]]',
      '[["time","now"]]',
      '[["job",1]]',
    ];
    expect(readRecord([...foreign, ...encodeRecord(whole), '[["limits",0,0,"new"]]'], NOW)).toEqual(whole);
    expect(readRecord(foreign, NOW)).toBeUndefined();
  });
});

describe('A record keeps', () => {
  it('the name in @Cron only with a changing key', () => {
    const nameOf = (hasChangingKey: boolean) =>
      emptyRecord({ ...JOB, hasChangingKey, givenName: 'eu' }).label.givenName;
    expect([nameOf(true), nameOf(false)]).toEqual(['eu', undefined]);
  });

  it('a schedule that a wrong clock has confirmed, but does not trust it', () => {
    expect(merged({ schedules: [schedule({ seenAt: NOW + DAY })] }).schedules).toEqual([schedule({ seenAt: 0 })]);
  });

  it('five calls for each time', () => {
    const times = [-1, 0].flatMap((day) => [...'abcde'].map((key) => onDay(day, 'failed', { isCall: true, key })));
    expect(merged({ times }).times).toEqual(times);
  });

  it('no time that a clock a little ahead has settled', () => {
    expect(merged({ times: [entry('lost', { time: NOW + 1 })], settledBefore: NOW + 2 }).times).toEqual([]);
  });
});

it('continues the first registration of a schedule, also if two instances have each registered it again', () => {
  const again = (at: number) => schedule({ since: at, knownSince: at, seenAt: at, nextAt: T + DAY });
  const { schedules } = merged({ schedules: [schedule(), again(T + MINUTE), again(T + MINUTE + 20)] });
  expect(schedules).toMatchObject([{ since: schedule().since, nextAt: T }]);
});

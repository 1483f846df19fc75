import { describe, expect, it } from '@jest/globals';
import { planJob } from '../../../../lib/jobs/planning/job-planner.js';
import { asRepeatSeesIt, withoutOtherKeys } from '../../../../lib/jobs/record/changing-keys.js';
import type { JobRecord } from '../../../../lib/jobs/record/job-record.js';
import { nextExecution, withEntry } from '../../../../lib/jobs/record/job-transitions.js';
import { merge } from '../../../../lib/jobs/record/record-merge.js';
import { lockKeyOf, type MethodEntry, type TimeEntry } from '../../../../lib/jobs/record/time-entry.js';
import { after, DAILY, DAY, entry, HOUR, OWN, T } from '../record-fixtures.js';

const NOW = T + HOUR;
const changing = (...times: TimeEntry[]) => after(times, {}, { hasChangingKey: true });
const runs = ({ times }: JobRecord) => times.map((each) => `${lockKeyOf(each)} ${each.state}`).sort();
const [EU, US] = [entry('done', { key: 'eu', token: 20 }), entry('lost', { key: 'us' })] as [MethodEntry, MethodEntry];
const US_AGAIN = entry('running', { key: 'us 2', firstKey: 'us', executions: 2, token: 30 });

describe('The record of a job whose key changes', () => {
  it.each<[string, TimeEntry[], string[]]>([
    ['has a run for each key', [EU, US], ['eu done', 'us lost']],
    ['replaces a miss by a run', [entry('missed'), US], ['us lost']],
    ['replaces a miss by two runs', [entry('missed'), EU, US], ['eu done', 'us lost']],
    ['keeps a miss without a run', [entry('missed')], ['undefined missed']],
    ['replaces an execution by the next one, which has another key', [EU, US, US_AGAIN], ['eu done', 'us 2 running']],
    ['has room for five keys', [...'fedcba'].map((key) => ({ ...US, key })), [...'abcde'].map((key) => `${key} lost`)],
  ])('%s', (_, times, expected) => {
    for (const order of [times, times.toReversed()])
      expect(runs(order.reduce((record, each) => merge(record, [{ times: [each] }], NOW), changing()))).toEqual(
        expected,
      );
  });

  it('takes a run after another key is done, unlike the record of a fixed key', () => {
    expect(runs(withEntry(changing(EU), US, NOW))).toEqual(['eu done', 'us lost']);
    expect(runs(withEntry(changing(EU), { ...US, key: 'eu', token: 30 }, NOW))).toEqual(['eu done']);
    expect(runs(withEntry(after([EU]), { ...US, token: 30 }, NOW))).toEqual(['eu done']);
    expect(runs(merge(after([EU]), [{ times: [US] }], NOW))).toEqual(['eu done']);
  });

  it('remembers the first key only if it has changed', () => {
    const firstKey = (last: TimeEntry, key: string) =>
      nextExecution(changing(last), OWN, { time: T, token: 40, key, holder: 'a' }, NOW).firstKey;
    expect([firstKey(US, 'us'), firstKey(US, 'us 2'), firstKey(US_AGAIN, 'us 3')]).toEqual([undefined, 'us', 'us']);
  });

  it('keeps the run of one key while another key has had more attempts', () => {
    const times = [entry('lost', { key: 'east', executions: 2 }), entry('lost', { key: 'west', at: T + 1 })];
    expect(merge(after(times, {}, { hasChangingKey: true }), [], NOW).times).toEqual(times);
  });
});

it.each<[string, TimeEntry[], string | undefined, string[], string[]]>([
  ['its own run', [EU, US], 'us', ['us lost'], ['us lost']],
  ['a run by its first key', [EU, US_AGAIN], 'us', ['us 2 running'], ['us 2 running']],
  ['the only run, if it is repeated', [US], 'us 2', [], ['us lost']],
  ['none of several runs with other keys', [EU, US], 'us 2', [], []],
  ['all runs without a key', [US_AGAIN], undefined, ['us 2 running'], ['us 2 running']],
  ['a miss', [entry('missed')], 'us', ['undefined missed'], ['undefined missed']],
  ['other times', [{ ...EU, time: T - DAY }], 'us', ['eu done'], ['eu done']],
])('an execution sees %s', (_, times, key, first, repeated) => {
  expect(runs(withoutOtherKeys(changing(...times), T, key))).toEqual(first);
  expect(runs(asRepeatSeesIt(changing(...times), T, key))).toEqual(repeated);
});

it.each([
  ['eu', undefined],
  ['us', US.token],
])('an instance in %s reports the lost run of us, and repeats only its own', (key, afterToken) => {
  const plan = planJob(changing(EU, US), { schedule: DAILY, doneBefore: 0, lagMs: 0, key }, NOW);
  expect([plan.incomplete?.result, plan.start?.repeat?.afterToken]).toEqual(['lost', afterToken]);
});

import type { JobRecord } from './job-record.js';
import type { MethodEntry } from './time-entry.js';

/*
 * A key function can return another key each day, and also another one in each region. Nothing says which of the two a
 * new key is, so all keys share the schedule of one record. But two keys for one scheduled time are different work, and
 * each has its own entry.
 */

/** Returns the entries of the runs for this time that are other work than a first execution with `key`. */
export function findRunsWithOtherKeys(record: JobRecord, time: number, key: string | undefined): MethodEntry[] {
  if (!record.label.hasChangingKey || key === undefined) return [];
  return findRuns(record, time).filter((entry) => entry.key !== key && entry.firstKey !== key);
}

/** Returns the record as a first execution with this key sees it. */
export function withoutOtherKeys(record: JobRecord, time: number, key: string | undefined): JobRecord {
  const others = findRunsWithOtherKeys(record, time, key);
  return { ...record, times: record.times.filter((entry) => !others.some((other) => other === entry)) };
}

/** Returns the record as a repeated execution sees it. If the time has only one run, the key may have changed since. */
export function asRepeatSeesIt(record: JobRecord, time: number, key: string | undefined): JobRecord {
  return findRuns(record, time).length > 1 ? withoutOtherKeys(record, time, key) : record;
}

/** Returns the last scheduled time that has runs with different keys. */
export function findTimeWithSeveralKeys(record: JobRecord): number | undefined {
  if (!record.label.hasChangingKey) return undefined;
  return record.times.findLast(({ time }) => findRuns(record, time).length > 1)?.time;
}

function findRuns({ times }: JobRecord, time: number): MethodEntry[] {
  return times
    .filter((entry) => entry.type === 'method')
    .filter((entry) => entry.time === time && entry.key !== undefined);
}

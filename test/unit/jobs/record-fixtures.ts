import type { Job } from '../../../lib/jobs/job.js';
import {
  emptyRecord,
  scheduleIdOf,
  type JobRecord,
  type RecordedSchedule,
} from '../../../lib/jobs/record/job-record.js';
import type { ScheduledJob } from '../../../lib/jobs/record/registration.js';
import type { TimeEntry } from '../../../lib/jobs/record/time-entry.js';
import { fromStoredEntry, toStoredEntry, type StoredEntry } from '../../../lib/jobs/storage/stored-entry.js';

export const [SECOND, MINUTE, HOUR, DAY] = [1000, 60_000, 3_600_000, 86_400_000];
/** A scheduled time of `DAILY`. */
export const T = Date.UTC(2030, 0, 10);

export function every(periodMs: number, text: string, zone = 'UTC', shiftMs = 0) {
  return {
    text,
    zone,
    timeAfter: (time: number) => (Math.floor((time - shiftMs) / periodMs) + 1) * periodMs + shiftMs,
  };
}

export const DAILY = every(DAY, 'daily');
/** The same expression, due an hour earlier. */
export const EAST = every(DAY, 'daily', 'East', -HOUR);
export const JOB: Job = { id: '0123456789ab', name: 'Billing.bill', kind: 'cron', key: 'billing', catchUpMs: 3 * DAY };
export const OWN: ScheduledJob = { job: JOB, schedule: DAILY };

/** `DAILY`, registered before `T` and due then. */
export function schedule(changes: Partial<RecordedSchedule> = {}): RecordedSchedule {
  const times = { since: T - 9 * DAY, seenAt: T - DAY, nextAt: T, overdueAt: T + DAY + MINUTE };
  return { text: 'daily', zone: 'UTC', ...times, catchUpMs: 3 * DAY, ...changes };
}

/** The first execution for `T`, or none if the state says so. */
export function entry(state: TimeEntry['state'], changes: Partial<StoredEntry> = {}): TimeEntry {
  const { time = T } = changes;
  const executions = state === 'missed' || state === 'skipped' ? 0 : 1;
  const base = {
    time,
    state,
    at: time,
    schedule: scheduleIdOf(DAILY),
    executions,
    handovers: 0,
    token: 10 * executions,
  };
  const stored = fromStoredEntry({ ...base, catchUpUntil: time + 3 * DAY, ...changes }, 'cron');
  return Object.fromEntries(Object.entries(stored).filter(([, value]) => value !== undefined)) as unknown as TimeEntry;
}

export function record(changes: Partial<JobRecord> = {}, job: Partial<Job> = {}): JobRecord {
  return { ...emptyRecord({ ...JOB, ...job }), schedules: [schedule()], ...changes };
}

/** A record whose schedule has passed `T`. */
export function after(times: TimeEntry[], changes: Partial<JobRecord> = {}, job: Partial<Job> = {}): JobRecord {
  const ofKind = (each: TimeEntry) =>
    each.type === 'method' && job.kind === 'called' ? fromStoredEntry(toStoredEntry(each), 'called') : each;
  return record({ schedules: [schedule({ nextAt: T + DAY, seenAt: T })], times: times.map(ofKind), ...changes }, job);
}

/** Returns each entry as its day after `T` and its state, such as `-1 done`. */
export function days({ times }: JobRecord): string[] {
  return times.map((each) => `${(each.time - T) / DAY} ${each.state}${each.type === 'call' ? ` ${each.key}` : ''}`);
}

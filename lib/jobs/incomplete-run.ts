import { isSettled, RUN_STATES, scheduleIdOf, START_GRACE_MS, type JobRecord, type TimeEntry } from './job-record.js';
import { DATE_SCHEDULE } from './job.js';
import { JOB_KINDS } from './kinds/job-kind.js';

/** The latest scheduled time of a job, if it has no completed run. */
export interface IncompleteRun {
  /** For an `@Interval` method, the start of the run. */
  readonly scheduledAt: Date;
  /** As in `JobRun` and `MissedTimes`. */
  readonly result: 'failed' | 'lost' | 'missed' | 'skipped';
  /**
   * Why the time was missed, if that is known:
   * - `absent`: no instance that has the job was connected to the lock store.
   * - `busy`: its key was taken.
   * - `unavailable`: the lock store was unavailable.
   */
  readonly cause?: 'absent' | 'busy' | 'unavailable';
  /** How often the job has started for this time. */
  readonly attempts: number;
  /** Why an instance will start another attempt: the option `catchUp`, or `retryJob()`. Undefined if none will. */
  readonly retry?: 'catchUp' | 'requested';
  /** `retryJob()` can't start this job: it is an `@Interval` method, or has a date, or its own `once` or `oncePerTick`. */
  readonly resolveOnly?: true;
}

/** A job that ends its process would otherwise end one instance after the other. */
export const MOST_ATTEMPTS = 3;

/**
 * Returns the entries that count, oldest first. A time without a run counts only for the current schedule, and only when
 * no run can start for it any more.
 */
export function owedEntries({ schedules: [current], times }: JobRecord, now: number): TimeEntry[] {
  const schedule = current && scheduleIdOf(current);
  return times.filter(
    (entry) => entry.attempts > 0 || (entry.schedule === schedule && entry.time + START_GRACE_MS <= now),
  );
}

/** Returns the entry that says most about a time: one that still runs, otherwise the worst problem. */
export function decidingEntry(entries: readonly TimeEntry[], time: number): TimeEntry {
  const rank = ({ state, isCall }: TimeEntry): number => {
    if (state === 'done') return -1;
    return state === 'running' ? Infinity : RUN_STATES.indexOf(state) + (isCall && state === 'lost' ? 0.5 : 0);
  };
  return entries.filter((entry) => entry.time === time).reduce((one, other) => (rank(other) > rank(one) ? other : one));
}

/** A time in the future comes from a clock that is ahead. It counts only if it has a problem and hides none. */
export function latestEntry(record: JobRecord, now: number): TimeEntry | undefined {
  const entries = owedEntries(record, now);
  const [present, last] = [entries.findLast(({ time }) => time <= now), entries.at(-1)].map(
    (entry) => entry && decidingEntry(entries, entry.time),
  );
  const hasProblem = (entry: TimeEntry | undefined): boolean =>
    entry !== undefined && entry.state !== 'running' && !isSettled(record, entry);
  return !hasProblem(present) && hasProblem(last) ? last : (present ?? last);
}

export function findIncompleteRun(record: JobRecord, now: number): IncompleteRun | undefined {
  const entry = latestEntry(record, now);
  return entry && toIncompleteRun(record, entry, now);
}

/** Returns undefined if the time is completed, resolved, or still running. */
export function toIncompleteRun(record: JobRecord, entry: TimeEntry, now: number): IncompleteRun | undefined {
  const { time, state, attempts, cause, aliveUntil = 0 } = entry;
  if (state === 'running' || state === 'done' || isSettled(record, entry) || now < aliveUntil) return undefined;
  // What a lost calling job leaves behind are missing calls.
  const result = state === 'lost' && aliveUntil > 0 ? 'missed' : state;
  const run = { scheduledAt: new Date(time), result, ...(cause && state === 'missed' && { cause }), attempts };
  const hasDate = record.schedules[0]?.text === DATE_SCHEDULE;
  if (!JOB_KINDS[record.label.kind].hasOneRun || hasDate) return { ...run, resolveOnly: true };
  if (isRequested(record, entry)) return { ...run, retry: 'requested' };
  return isCaughtUp(record, entry, now) ? { ...run, retry: 'catchUp' } : run;
}

/** Whether an operator has asked for another attempt after this one. */
function isRequested({ decision }: JobRecord, { time, token }: TimeEntry): boolean {
  return decision?.time === time && decision.afterToken === token;
}

function isCaughtUp({ schedules: [current] }: JobRecord, entry: TimeEntry, now: number): boolean {
  const { time, state, hasFailed, attempts, handovers, catchUpUntil = 0 } = entry;
  if (state === 'failed' || hasFailed || attempts - handovers >= MOST_ATTEMPTS) return false;
  if (current?.catchUpMs === undefined || entry.schedule !== scheduleIdOf(current)) return false;
  return now < Math.min(catchUpUntil, time + current.catchUpMs);
}

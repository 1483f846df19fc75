import { DEFAULT_ATTEMPTS } from '../catch-up.options.js';
import { JOB_KINDS } from '../job-kind.js';
import { DATE_SCHEDULE } from '../job.js';
import { findTime, isInPause, isSettled, scheduleIdOf, START_GRACE_MS, type JobRecord } from '../record/job-record.js';
import { describeDifference, findOtherInCharge } from '../record/replaced-schedules.js';
import { handoversOf, hasFailure, retryTimeOf, RUN_STATES, tokenOf, type TimeEntry } from '../record/time-entry.js';

/** The latest scheduled time of a job, if it has no completed run. */
export interface IncompleteRun {
  /** For an `@Interval` method, the start of the run. */
  readonly scheduledAt: Date;
  /** As in `JobRun` and `MissedTimes`. */
  readonly result: 'failed' | 'lost' | 'missed' | 'skipped';
  /**
   * Why the time was missed, if that is known:
   * - `absent`: no instance with the job was ready to run it and connected to the lock store.
   * - `busy`: its key was taken.
   * - `unavailable`: the lock store was unavailable.
   */
  readonly cause?: 'absent' | 'busy' | 'unavailable';
  /**
   * Set if the job has had two schedules that can each do the work of this period: the time has had no run, and another
   * schedule is in charge, or the run was one of another schedule. It is the expression of that other schedule, followed
   * by the time zone if that differs.
   */
  readonly otherSchedule?: string;
  /** How often the job has started for this time. */
  readonly attempts: number;
  /** Why an instance will start another attempt: the option `catchUp`, or `retryJob()`. Undefined if none will. */
  readonly retry?: 'catchUp' | 'requested';
  /** `retryJob()` can't start this job: it is an `@Interval` method, or has a date, or its own `once` or `oncePerTick`. */
  readonly resolveOnly?: true;
}

/**
 * Returns the entries that count, oldest first. A time without a run counts only for the current schedule, and only when
 * no run can start for it any more. A time in a pause does not count.
 */
export function owedEntries(record: JobRecord, now: number): TimeEntry[] {
  const [current] = record.schedules;
  const schedule = current && scheduleIdOf(current);
  const isOwed = (entry: TimeEntry): boolean =>
    entry.schedule === schedule && entry.time + START_GRACE_MS <= now && !isInPause(record, entry.time);
  return record.times.filter((entry) => entry.executions > 0 || isOwed(entry));
}

/** Returns the entry that says most about a time: one that still runs, otherwise the worst problem. */
export function decidingEntry(entries: readonly TimeEntry[], time: number): TimeEntry {
  const rank = ({ state, type }: TimeEntry): number => {
    if (state === 'done') return -1;
    return state === 'running' ? Infinity : RUN_STATES.indexOf(state) + (type === 'call' && state === 'lost' ? 0.5 : 0);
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
  const { time, state, executions, aliveUntil = 0 } = entry;
  if (state === 'running' || state === 'done' || isSettled(record, entry) || now < aliveUntil) return undefined;
  // What a lost loop leaves behind are missing calls.
  const result = entry.type === 'loop' && state === 'lost' ? 'missed' : state;
  const otherSchedule = describeOtherSchedule(record, entry, now);
  const run = {
    scheduledAt: new Date(time),
    result,
    ...(entry.type === 'unstarted' && entry.cause && state === 'missed' && { cause: entry.cause }),
    ...(otherSchedule && { otherSchedule }),
    attempts: executions,
  };
  const hasDate = record.schedules[0]?.text === DATE_SCHEDULE;
  const catchUp = isCaughtUp(record, entry, now) && { retry: 'catchUp' as const };
  if (!JOB_KINDS[record.label.kind].hasOneRun || hasDate) return { ...run, ...catchUp, resolveOnly: true };
  return isRequested(record, entry) ? { ...run, retry: 'requested' } : { ...run, ...catchUp };
}

function describeOtherSchedule(record: JobRecord, { state, schedule }: TimeEntry, now: number): string | undefined {
  const [current] = record.schedules;
  const hasNoRun = state === 'missed' || state === 'skipped';
  const other = hasNoRun
    ? findOtherInCharge(record, now)
    : record.schedules.find((each) => scheduleIdOf(each) === schedule);
  return other && describeDifference(other, current!);
}

/** Whether an operator has asked for another execution after this one. */
function isRequested({ decision }: JobRecord, entry: TimeEntry): boolean {
  return decision?.time === entry.time && decision.afterToken === tokenOf(entry);
}

function isCaughtUp(record: JobRecord, entry: TimeEntry, now: number): boolean {
  const { time, catchUpUntil } = entry;
  const [current] = record.schedules;
  if (current?.catchUpMs === undefined || catchUpUntil === undefined || entry.schedule !== scheduleIdOf(current))
    return false;
  if (hasFailure(entry) && retryTimeOf(entry) === undefined) return false;
  // The executions of a call are those of its loop.
  const run = (entry.type === 'call' && findTime(record, time)) || entry;
  if (run.executions - handoversOf(run) >= (current.catchUpAttempts ?? DEFAULT_ATTEMPTS)) return false;
  const outlastsWindow = run.executions > 0 && current.catchUpAttempts !== undefined;
  return outlastsWindow || now < Math.min(catchUpUntil, time + current.catchUpMs);
}

export function findAbandonedRun({ abandoned }: JobRecord): IncompleteRun | undefined {
  if (!abandoned || abandoned.isResolved) return undefined;
  const { time, state, executions } = abandoned;
  return { scheduledAt: new Date(time), result: state, attempts: executions, resolveOnly: true };
}

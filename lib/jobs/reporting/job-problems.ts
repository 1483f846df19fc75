import { findRequestedRun, spanOf, type IncompleteRun } from '../planning/incomplete-run.js';
import { findCurrentSchedule, findTime, type JobRecord } from '../record/job-record.js';
import { contains, type Span } from '../record/span.js';
import type { NotDoneSpan } from '../record/outcomes.js';
import { findRequest } from '../record/requested-runs.js';
import { findDelayedSpans } from '../record/range-retries.js';
import { isOnlyHandedOver } from '../record/time-entry.js';
import type { WatchedJob } from './job-attention.js';
import { isUnattended } from './job-status.js';
import { findUnnamedSpans, type CheckedJob } from './unnamed-times.js';

/* What is wrong with a job at one check, whatever has been logged before. */

/** The result of one check of a job. */
export interface Finding {
  readonly id: string;
  readonly job: WatchedJob;
  /** The problem of the latest time or of a request. In `job`, an earlier run that was given up can take its place. */
  readonly recent: IncompleteRun | undefined;
  /** The incomplete runs before the latest scheduled time. */
  readonly earlier: readonly IncompleteRun[];
  readonly record: JobRecord;
  /** Undefined if this instance does not have the job. */
  readonly checked: CheckedJob | undefined;
}

interface ProblemOf<Kind extends string> {
  readonly kind: Kind;
  /** Stays the same while it is the same problem. Unless stated otherwise, it is the (first) scheduled time. */
  readonly identity: number;
}

/** A later scheduled time has come, so this run does not start again. */
export interface EarlierRun extends ProblemOf<'earlier run'> {
  readonly run: IncompleteRun;
}

/**
 * - `incomplete run`: the latest run, or one that an operator has asked for, is not completed.
 * - `reminder`: the oldest run that `times: 'all'` has given up after a start is still open.
 * - `waiting request`: an operator has asked for a run. It is never logged.
 */
export interface OpenRun extends ProblemOf<'incomplete run' | 'reminder' | 'waiting request'> {
  readonly run: IncompleteRun;
}

/** These times are not done, and the record knows of no warning about them. */
export interface UnnamedRange extends ProblemOf<'unnamed range'> {
  readonly span: NotDoneSpan;
}

/** The identity is the time of the last success, or 0. */
export interface Overdue extends ProblemOf<'overdue'> {
  /** The warning about its incomplete run has already given the advice. */
  readonly isExplained: boolean;
}

/** The identity of a hanging run is its start. */
export type Problem = EarlierRun | OpenRun | UnnamedRange | Overdue | ProblemOf<'hanging run'>;

export function findProblems(finding: Finding): Problem[] {
  const { job, checked } = finding;
  const unnamed = checked ? findUnnamedSpans(checked) : [];
  return [
    ...findEarlierRuns(finding),
    ...unnamed.map((span): Problem => ({ kind: 'unnamed range', identity: span.first, span })),
    // The operator who has paused a job knows its state.
    ...(job.paused ? [] : [...findRecentRun(finding), ...findOverdue(finding), ...findHiddenRequest(finding)]),
    ...findHangingRun(job),
  ];
}

function findEarlierRuns({ earlier, record }: Finding): EarlierRun[] {
  return earlier
    .filter((run) => !startsOnRequest(record, run) && !isDelayedByRangeRetry(record, run))
    .filter((run) => run.retry === 'requested' || !isInGivenUpRange(record, run))
    .map((run) => ({ kind: 'earlier run', identity: Number(run.scheduledAt), run }));
}

function findRecentRun({ job, recent, record }: Finding): OpenRun[] {
  const run = recent ?? job.givenUp?.find((each) => !isWithoutRun(each));
  if (!run) return [];
  const identity = Number(run.scheduledAt);
  if (run.requested && run.retry) return [{ kind: 'waiting request', identity, run }];
  if (run.retry === 'requested' || run.retry === 'delayed') return [];
  if (hasOtherReport({ ...job, incomplete: run }, run) || continuesAfterShutdown(job, run, record)) return [];
  return [{ kind: recent ? 'incomplete run' : 'reminder', identity, run }];
}

/** The instance that has shut down has logged that, and this one is going to start the run. */
function continuesAfterShutdown(job: WatchedJob, run: IncompleteRun, record: JobRecord): boolean {
  const entry = findTime(record, Number(run.scheduledAt));
  const isUnderWay = run.retry === 'catchUp' && job.hasJob && !run.blockedBy && !job.interruptions;
  return isUnderWay && run.result === 'lost' && entry !== undefined && isOnlyHandedOver(entry);
}

function findOverdue({ job, recent }: Finding): Overdue[] {
  if (!job.overdue) return [];
  const isExplained = recent !== undefined && needsAdvice(job, recent) && !isRunning(job);
  return [{ kind: 'overdue', identity: Number(job.lastSuccess ?? 0), isExplained }];
}

/** In the status, a problem of the latest time hides a request that has failed. */
function findHiddenRequest({ record, recent }: Finding): OpenRun[] {
  const run = findRequestedRun(record);
  if (!run || run.attempts === 0 || Number(run.scheduledAt) === Number(recent?.scheduledAt)) return [];
  return [{ kind: 'incomplete run', identity: Number(run.scheduledAt), run }];
}

/** The warning about an overdue job names its run, with the same advice. */
function findHangingRun({ hanging, overdue }: WatchedJob): Problem[] {
  return hanging && !overdue ? [{ kind: 'hanging run', identity: Number(hanging.startedAt) }] : [];
}

/** Returns the times of this problem for which no run has started. */
export function findUnstartedSpan(problem: Problem): Span | undefined {
  if ('span' in problem) return ['missed', 'skipped'].includes(problem.span.outcome) ? problem.span : undefined;
  return 'run' in problem && isWithoutRun(problem.run) && !problem.run.requested ? spanOf(problem.run) : undefined;
}

/** Whether only a person can complete the run. */
export function needsAdvice({ isFrequent }: WatchedJob, { retry }: IncompleteRun): boolean {
  return !retry && !isFrequent;
}

export function isRunning({ runs }: WatchedJob): boolean {
  return runs[0]?.result === 'running';
}

export function isMissed({ result, attempts, blockedBy }: IncompleteRun): boolean {
  return result === 'missed' && attempts === 0 && !blockedBy;
}

/** Overlaps and outages have warnings of their own, and a frequent job that no instance has is overdue soon. */
export function hasOtherReport(job: WatchedJob, { result, cause }: IncompleteRun): boolean {
  return job.isFrequent && (result === 'skipped' || cause === 'unavailable' || isUnattended(job));
}

function isWithoutRun({ attempts, range }: IncompleteRun): boolean {
  return attempts === 0 && !range?.includesCompleted;
}

/** A time from before the job had `times: 'all'` has no backlog, and is not given up with its range. */
function isInGivenUpRange(record: JobRecord, { scheduledAt, attempts }: IncompleteRun): boolean {
  const hasBacklog = findTime(record, Number(scheduledAt))?.backlog !== undefined;
  return findCurrentSchedule(record)?.catchesUpAll === true && hasBacklog && attempts === 0;
}

/** Such a run is reported if its request fails. The report of a time without a run also names the times after it. */
function startsOnRequest(record: JobRecord, { scheduledAt, attempts }: IncompleteRun): boolean {
  const state = findRequest(record, Number(scheduledAt))?.state;
  return attempts > 0 && (state === 'waiting' || state === 'running');
}

function isDelayedByRangeRetry(record: JobRecord, run: IncompleteRun): boolean {
  return isMissed(run) && findDelayedSpans(record).some((span) => contains(span, spanOf(run)));
}

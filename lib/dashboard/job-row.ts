import { canRunNow } from '../jobs/planning/incomplete-run.js';
import { findStartableRequests } from '../jobs/record/requested-runs.js';
import { findRunningSince } from '../jobs/record/run-durations.js';
import { describeErrorOf } from '../jobs/reporting/texts/run-errors.js';
import { hasNextRun, type ReportedJob } from '../jobs/reporting/job-attention.js';
import type { NotDoneRange } from '../jobs/reporting/not-done.js';
import { explainIncomplete } from '../jobs/reporting/texts/incomplete-runs.js';
import { describeHangingRun, describeOtherGivenUpRuns } from '../jobs/reporting/texts/job-report.js';
import { describeRange } from '../jobs/reporting/texts/incomplete-runs.js';
import { explainOverdue } from '../jobs/reporting/texts/overdue-jobs.js';
import { findUnlistedRun } from '../jobs/reporting/last-run.js';
import { findOpenError } from '../jobs/reporting/texts/open-errors.js';
import { situationOfRun, waitsForResume, type RunSituation } from '../jobs/reporting/run-situation.js';
import { isUnattended, type JobRun } from '../jobs/reporting/job-status.js';
import { MAX_LOG_ENTRIES } from '../stores/support/shared-logs.js';
import { summarizeProblem } from './problem-summary.js';
import type { JobRow, NotDoneRow } from './protocol.js';
import { findCurrentSchedule } from '../jobs/record/job-record.js';
import { outcomeOf } from '../jobs/record/past-runs.js';
import { hasRetryableRuns } from '../jobs/record/range-retries.js';

const PAUSE_ADVICE = 'If it still does, pause the job until you have fixed the cause.';

export function toJobRow(job: ReportedJob, commandFlags: string): JobRow {
  const { name, schedule, overdue, incomplete, hanging, paused, nextAt, lastSuccess, notDone, runs, missed } = job;
  const advisedAction = findAdvisedAction(job);
  const summary = summarizeProblem(job);
  const hasRetry = waitsForResume(job) && (incomplete?.retry === 'requested' || Boolean(job.requested ?? job.retrying));
  const activity = findActivity(job);
  const errorMessage = findErrorMessage(job);
  const unlistedRun = findUnlistedRun(job);
  const zone = job.record && findCurrentSchedule(job.record)?.zone;
  return {
    name,
    schedule,
    ...(zone && { zone }),
    ...(job.isLoop && { isLoop: true }),
    ...(job.record && canRunNow(job.record) && { canRun: true }),
    ...(activity && { activity }),
    ...(nextAt ? { nextAt: nextAt.getTime() } : {}),
    ...(lastSuccess ? { lastSuccess: lastSuccess.getTime() } : {}),
    ...(unlistedRun && { unlistedRun: { ...unlistedRun, startedAt: unlistedRun.startedAt.getTime() } }),
    ...(paused && { paused: { by: paused.by, since: paused.since.getTime(), ...(hasRetry && { hasRetry }) } }),
    ...(summary && { summary }),
    ...(errorMessage && { errorMessage }),
    ...(overdue ? { overdue: explainOverdue(job, commandFlags) } : {}),
    ...(hanging && { hanging: describeHangingRun(job)! }),
    ...(incomplete && {
      incomplete: {
        scheduledAt: incomplete.scheduledAt.getTime(),
        result: incomplete.result,
        reason: [explainIncomplete(job), job.interruptions && PAUSE_ADVICE, describeOtherGivenUpRuns(job)]
          .filter(Boolean)
          .join(' '),
        ...(incomplete.range && { last: incomplete.range.last.getTime() }),
        ...(job.givenUp && { hasGivenUp: true }),
        ...(incomplete.harmless && { harmless: true }),
        ...(isResolveOnly(job) && { resolveOnly: true }),
        ...((isUnattended(job) || !hasNextRun(job)) && { isUnattended: true }),
      },
    }),
    ...(advisedAction && { advisedAction }),
    ...(notDone && { notDone: notDone.map((range) => toNotDoneRow(range, job)) }),
    // The store keeps this many entries for each result, so some of the earlier runs are missing.
    // But later runs and calls must not hide those that have a problem.
    runs: runs
      .filter((run, index) => index < MAX_LOG_ENTRIES || isOpenProblem(run, job))
      .map(({ scheduledAt, startedAt, errorCause, ...run }) => ({
        ...run,
        ...(errorCause && { errorMessage: describeErrorOf({ ...run, errorCause })! }),
        ...(scheduledAt && { scheduledAt: scheduledAt.getTime() }),
        startedAt: startedAt.getTime(),
      })),
    ...(runs.length >= MAX_LOG_ENTRIES && { isHistoryCut: true }),
    missed: missed.map(({ result, scheduledAt, until }) => ({
      result,
      scheduledAt: scheduledAt.getTime(),
      ...(until ? { until: until.getTime() } : {}),
    })),
  };
}

function findActivity({ record }: ReportedJob): JobRow['activity'] {
  if (!record) return undefined;
  if (findRunningSince(record) !== undefined) return 'running';
  return findStartableRequests(record).length > 0 ? 'requested' : undefined;
}

function findErrorMessage(job: ReportedJob): string | undefined {
  const { hanging, incomplete, runs } = job;
  if (hanging) return undefined;
  if (incomplete) return findOpenError(job, incomplete);
  return runs[0] && !findUnlistedRun(job) ? describeErrorOf(runs[0]) : undefined;
}

function isOpenProblem({ key, result, scheduledAt }: JobRun, { notDone = [] }: ReportedJob): boolean {
  const time = Number(scheduledAt);
  const isNotDone = notDone.some(({ first, last }) => Number(first) <= time && time <= Number(last));
  return result !== 'done' && (key !== undefined || isNotDone);
}

function toNotDoneRow(range: NotDoneRange, job: ReportedJob): NotDoneRow {
  const { canRetry, record, retrying = [] } = job;
  const { first, last, count, result } = range;
  const fitsRangeRetry = canRetry && record && hasRetryableRuns(record, { first: Number(first), last: Number(last) });
  const isRetrying = fitsRangeRetry && retrying.some((retry) => retry.first <= first && last <= retry.last);
  return {
    ...range,
    first: first.getTime(),
    last: last.getTime(),
    description: describeRange(range),
    // Until a range is counted, its first time need not be a scheduled one.
    ...(canRetry && count !== undefined && result !== 'unknown' && { canRetry }),
    ...(fitsRangeRetry && first < last && { canRetryAll: true }),
    ...(isRetrying && { isRetrying }),
  };
}

function isResolveOnly({ incomplete, record }: ReportedJob): boolean {
  const { resolveOnly, range, requested, scheduledAt } = incomplete!;
  // An operator can have asked elsewhere to repeat a completed time, which the page never does.
  const isCompleted = requested && record && outcomeOf(record, Number(scheduledAt)) === 'done';
  return Boolean(resolveOnly || isCompleted || (range && !range.count));
}

/** The first command that the report advises in each situation. In the others, waiting, an instance or a look at the data helps. */
const ADVISED_ACTIONS: Partial<Record<RunSituation, JobRow['advisedAction']>> = {
  'behind a hanging attempt': 'resolve',
  blocked: 'resolve',
  'failed repetition': 'resolve',
  'resolve only': 'resolve',
  'replaced schedule': 'retry',
  retry: 'retry',
};

function findAdvisedAction(job: ReportedJob): JobRow['advisedAction'] {
  const { incomplete, paused, runs } = job;
  // No action on the job ends a run, and a retry would wait for it.
  if (paused || runs[0]?.result === 'running') return undefined;
  // An instance may be about to repeat the run.
  if (!incomplete || incomplete.retry) return undefined;
  const action = ADVISED_ACTIONS[situationOfRun(job)];
  // An instance counts the range at its next check, and a retry is possible from then on.
  return action === 'retry' && incomplete.range && !incomplete.range.count ? undefined : action;
}

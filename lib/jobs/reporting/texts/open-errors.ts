import { spanOf, type IncompleteRun } from '../../planning/incomplete-run.js';
import { findLastingProblems } from '../../record/lasting-problems.js';
import { contains, spanAt } from '../../record/span.js';
import { MOST_KEPT_ERRORS, type KeptError } from '../../storage/kept-errors.js';
import type { ReportedJob, WatchedJob } from '../job-attention.js';
import { findRun } from '../run-situation.js';
import { describeErrorOf } from './run-errors.js';

/** Returns the message of the error of an incomplete run. For a range, it is that of the first run whose error is known. */
export function findOpenError(job: ReportedJob, incomplete: IncompleteRun): string | undefined {
  const run = findRun(job, incomplete);
  if (run || incomplete.result !== 'failed') return run && describeErrorOf(run);
  return findKnownErrors(job).find(({ time }) => contains(spanOf(incomplete), spanAt(time)))?.message || undefined;
}

/** Returns the errors that must outlast the history, oldest first. If they are too many, each range keeps its first one. */
export function findErrorsToKeep(job: WatchedJob): KeptError[] {
  const problems = findLastingProblems(job.record);
  if (problems.length === 0) return [];
  const known = findKnownErrors(job);
  const ofProblems = problems.map((span) => known.filter(({ time }) => contains(span, spanAt(time))));
  const byPriority = new Set([...ofProblems.flatMap((errors) => errors.slice(0, 1)), ...ofProblems.flat()]);
  return [...byPriority].slice(0, MOST_KEPT_ERRORS).sort((one, other) => one.time - other.time);
}

/** Returns the latest error of each time, oldest time first. */
function findKnownErrors(job: ReportedJob): KeptError[] {
  const inHistory = job.runs.flatMap(({ result, scheduledAt, attempt = 1 }): KeptError[] => {
    // Of a loop, only a call that is still open counts.
    const run = result === 'failed' && scheduledAt && findRun(job, { result, scheduledAt, attempts: attempt });
    if (!run) return [];
    return [{ time: Number(scheduledAt), startedAt: Number(run.startedAt), message: describeErrorOf(run) ?? '' }];
  });
  // A kept message can be shortened.
  const latestLast = [...(job.keptErrors ?? []), ...inHistory].sort(
    (one, other) =>
      one.time - other.time || one.startedAt - other.startedAt || one.message.length - other.message.length,
  );
  return [...new Map(latestLast.map((error) => [error.time, error])).values()];
}

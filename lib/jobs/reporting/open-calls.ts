import { MAX_LOG_ENTRIES } from '../../stores/support/shared-logs.js';
import type { IncompleteRun } from '../planning/incomplete-run.js';
import type { JobRecord } from '../record/job-record.js';
import { FURTHER_CALLS } from '../record/record-merge.js';
import type { JobRun } from './job-status.js';

/** The calls of a loop that a report can name. An operator may make them by hand, so none of them is completed. */
export interface OpenCalls {
  /** The last run of each such call, latest first. */
  readonly runs: readonly JobRun[];
  /** The history can have dropped further ones. */
  readonly isCut: boolean;
}

/**
 * Combines the history, which has the last calls with each result, and the record, which has the first few problems.
 * @param history latest first
 */
export function findOpenCalls(
  history: readonly JobRun[],
  record: JobRecord | undefined,
  { scheduledAt, attempts }: IncompleteRun,
): OpenCalls {
  const time = Number(scheduledAt);
  const calls = history.filter((run) => run.key && Number(run.scheduledAt) === time);
  const successes = calls.filter(({ result }) => result === 'done');
  const entries = record?.times.filter((entry) => entry.time === time) ?? [];
  const callEntries = entries.filter((entry) => entry.type === 'call');
  const isRepeated = attempts > 1 || entries.some(({ executions }) => executions > 1);
  // A later attempt or a second try may have completed a call, and the history may have dropped that success since.
  const isUncertain =
    (isRepeated || callEntries.some(({ state }) => state === 'done')) && successes.length >= MAX_LOG_ENTRIES;
  const retriedAt = record?.decision?.time === time ? record.decision.at : Infinity;
  const isCertain = (run: JobRun): boolean =>
    !isUncertain || Number(run.startedAt) >= retriedAt || calls.indexOf(run) < calls.indexOf(successes.at(-1)!);
  // The record learns of the successes of a retry only at the end of the loop.
  const hasLoopEnded = entries.some(({ type, state }) => type === 'loop' && state === 'done');
  const hasUnnamed = callEntries.some(({ key = FURTHER_CALLS, state }) => key === FURTHER_CALLS && state !== 'done');

  const isOpen = (run: JobRun): boolean => {
    const isLatest = calls.find(({ key }) => key === run.key) === run;
    // A crash and a run by hand leave no entry in the record, but the error of a regular call does.
    if (run.result !== 'failed' || run.byHand || entries.length === 0) return isLatest && isCertain(run);
    const entry = callEntries.find(({ key }) => key === run.key);
    if (!entry) return hasUnnamed && isLatest && isCertain(run);
    // In the first execution, a later success with the key of an open entry was other work.
    return entry.state !== 'done' && (!isRepeated || (isLatest && (hasLoopEnded || isCertain(run))));
  };
  const open = calls.filter((run) => run.result !== 'done' && isOpen(run));
  return {
    runs: open.filter((run) => open.find(({ key }) => key === run.key) === run),
    isCut: (isUncertain && (hasUnnamed || !hasLoopEnded)) || calls.length - successes.length >= MAX_LOG_ENTRIES,
  };
}

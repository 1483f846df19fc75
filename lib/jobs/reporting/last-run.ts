import type { ReportedJob } from './job-attention.js';
import type { JobRun } from './job-status.js';

/** A timer can start a run slightly early, and clocks differ a little. */
const EARLY_START_MS = 1000;

export type UnlistedRun = Pick<JobRun, 'result' | 'startedAt'>;

/**
 * Returns the last run if only the record has it. After a loss of data, instances write their records back, but each
 * knows only a part of the history.
 */
export function findUnlistedRun({ record, runs }: ReportedJob): UnlistedRun | undefined {
  const entry = record?.times.findLast(({ type, executions }) => type !== 'call' && executions > 0);
  if (entry?.type !== 'method' && entry?.type !== 'loop') return undefined;
  const isListed = runs.some(
    ({ scheduledAt, startedAt }) =>
      Math.max(Number(scheduledAt ?? 0), Number(startedAt) + EARLY_START_MS) >= entry.time,
  );
  if (isListed) return undefined;
  // A loop rewrites its entry until it ends.
  return { result: entry.state, startedAt: new Date(entry.type === 'method' ? entry.at : entry.time) };
}

import { nextStamp, type JobRecord } from './job-record.js';
import { merge } from './record-merge.js';
import { findRequests } from './requested-runs.js';

/** Two batches count, so a daily job remembers a long run until the next month has one. */
const RUNS_IN_BATCH = 31;

/** A run has succeeded after this time. */
export function measured(record: JobRecord, durationMs: number, now: number): JobRecord {
  const { at = 0, runs = 0, longestMs = 0, earlierLongestMs = 0 } = record.durations ?? {};
  const batch =
    runs < RUNS_IN_BATCH
      ? { runs: runs + 1, longestMs: Math.max(longestMs, Math.round(durationMs)), earlierLongestMs }
      : { runs: 1, longestMs: Math.round(durationMs), earlierLongestMs: longestMs };
  return merge(record, [{ durations: { at: Math.max(at + 1, nextStamp(record, now)), ...batch } }], now);
}

/** Returns the duration of the longest recent run that has succeeded. Undefined before the first one. */
export function longestDurationOf({ durations }: JobRecord): number | undefined {
  return durations && Math.max(durations.longestMs, durations.earlierLongestMs);
}

/** Returns when the oldest execution that still runs has started. */
export function findRunningSince(record: JobRecord): number | undefined {
  const starts = record.times
    .filter(({ state }) => state === 'running')
    .flatMap((entry) => (entry.type === 'loop' ? (entry.startedAt ?? []) : entry.at));
  starts.push(...findRequests(record, 'running').map(({ at }) => at));
  return starts.length > 0 ? Math.min(...starts) : undefined;
}

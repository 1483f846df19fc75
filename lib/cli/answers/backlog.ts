import { formatTime } from '../../common/errors.js';
import { findStartableSpans } from '../../jobs/planning/waiting-runs.js';
import { findTime, type JobRecord } from '../../jobs/record/job-record.js';
import { findResolvedSpans } from '../../jobs/record/past-runs.js';
import type { WatchedJob } from '../../jobs/reporting/job-attention.js';

/* The runs that wait for `catchUp` with `times: 'all'`. */

/** With `times: 'all'`: names the runs that wait for `catchUp`. Undefined if none does. */
export function describeBacklog(
  { name, record, paused }: Pick<WatchedJob, 'name' | 'record' | 'paused'>,
  now: number,
): string | undefined {
  const runs = describeWaitingRuns(record, now);
  if (!runs) return undefined;
  // Without a pause, the runs can wait for the key, or for the delay after an error.
  return paused
    ? `When you resume the job, \`catchUp\` starts ${runs}.`
    : `${name}: \`catchUp\` has yet to start ${runs}.`;
}

/** Only an instance knows the inner times of a backlog, so this names its ends, and what is resolved between them. */
export function describeWaitingRuns(record: JobRecord, now: number): string | undefined {
  const waiting = findStartableSpans(record, now);
  if (waiting.length === 0) return undefined;
  const all = { first: waiting[0]!.first, last: waiting.at(-1)!.last };
  const format = (time: number): string => formatTime(new Date(time));
  if (all.first === all.last) return `the open run for ${format(all.first)}`;
  const start = findTime(record, all.first) ? `from ${format(all.first)}` : `after ${format(all.first - 1)}`;
  const end = findTime(record, all.last) ? `up to ${format(all.last)}` : `until just before ${format(all.last + 1)}`;
  const resolved = findResolvedSpans(record, all).map(({ first, last }) =>
    first === last ? format(first) : `${format(first)} to ${format(last)}`,
  );
  const exceptions = resolved.length > 0 ? `, except the resolved ones (${resolved.join(', ')})` : '';
  return `the open runs ${start} ${end}, oldest first${exceptions}`;
}

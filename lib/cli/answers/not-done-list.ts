import { formatTime } from '../../common/errors.js';
import type { WatchedJob } from '../../jobs/reporting/job-attention.js';
import { spansOf } from '../../jobs/reporting/range-groups.js';
import { adviseOnRanges } from '../../jobs/reporting/texts/not-done-times.js';
import { findStartableSpans } from '../../jobs/planning/waiting-runs.js';
import { START_GRACE_MS } from '../../jobs/record/job-record.js';
import { findRangeRetriesUnderWay, hasRetryableRuns } from '../../jobs/record/range-retries.js';
import { contains, spanAt, type Span } from '../../jobs/record/span.js';

/** For an operator who looks at all times of a job that are not done. */
export function adviseOnList(job: WatchedJob, now: number, flags: string): string {
  const { nextAt, incomplete } = job;
  const open = findOpenRanges(job, now);
  // If the incomplete run is the only one, its own report has said all.
  const isReported = open.every(({ first, last }) => first === last && first === Number(incomplete?.scheduledAt));
  // Only an instance can calculate the times of a schedule.
  const isCut = nextAt !== undefined && Number(nextAt) + START_GRACE_MS < now;
  const limit = isCut
    ? `Scheduled times after ${formatTime(nextAt)} are listed once an instance has the job again.`
    : '';
  return (limit + (isReported ? '' : adviseOnRanges(job, open, flags))).trim();
}

/** Returns the listed ranges that need an operator, because no request and no `catchUp` is working on them. */
function findOpenRanges(job: WatchedJob, now: number): Span[] {
  const { record } = job;
  const runs = [...record.times, ...(record.requests ?? [])];
  const started = runs
    .filter(({ state }) => state === 'running' || state === 'waiting')
    .map(({ time }) => spanAt(time));
  const underWay = [...started, ...findStartableSpans(record, now)];
  const isRetried = (span: Span): boolean =>
    findRangeRetriesUnderWay(record).some((retry) => contains(retry, span)) && hasRetryableRuns(record, span);
  return spansOf(job).filter(
    (span) => !isRetried(span) && !underWay.some((each) => contains(each, spanAt(span.first))),
  );
}

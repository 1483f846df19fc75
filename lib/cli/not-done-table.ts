import { formatTime } from '../common/errors.js';
import { toPrintable } from '../common/printable.js';
import type { WatchedJob } from '../jobs/reporting/job-attention.js';
import type { NotDoneRange } from '../jobs/reporting/not-done.js';
import { spansOf } from '../jobs/reporting/range-groups.js';
import { adviseOnRanges } from '../jobs/reporting/texts/not-done-times.js';
import { findStartableSpans } from '../jobs/planning/waiting-runs.js';
import { START_GRACE_MS } from '../jobs/record/job-record.js';
import { findRangeRetriesUnderWay, hasRetryableRuns } from '../jobs/record/range-retries.js';
import { contains, spanAt, type Span } from '../jobs/record/span.js';
import { alignColumns } from './lock-commands.js';

/** Returns the scheduled times of a job that are not done, and what to do about them. */
export function formatNotDone(job: WatchedJob, now: number, flags: string): string {
  const head = ['NOT DONE FROM', 'TO', 'NUMBER', 'RESULT'];
  const table = alignColumns([head, ...job.notDone!.map(formatRow)]);
  const advice = adviseOnList(job, now, flags);
  return advice === '' ? table : `${table}${toPrintable(advice)}\n`;
}

/** The state of a job shows only its latest time. Begins with an empty line, or is empty. */
export function formatJobsWithNotDone(jobs: readonly WatchedJob[]): string {
  const hasEarlierTime = ({ notDone, incomplete }: WatchedJob): boolean =>
    notDone !== undefined && Number(notDone[0]!.first) !== Number(incomplete?.scheduledAt);
  const names = jobs.filter(hasEarlierTime).map(({ name }) => toPrintable(name));
  if (names.length === 0) return '';
  return `\nThese jobs have earlier scheduled times that are not done: ${names.join(', ')}. \`jobs <name>\` lists them.\n`;
}

function formatRow({ first, last, count, hasMore, result }: NotDoneRange): string[] {
  const runs = count === 1 ? '1 run' : `${hasMore ? 'more than ' : ''}${count} runs`;
  return [first.toISOString(), last.toISOString(), count === undefined ? 'not counted yet' : runs, result];
}

/** For an operator who looks at all times of a job that are not done. */
function adviseOnList(job: WatchedJob, now: number, flags: string): string {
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

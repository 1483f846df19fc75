import { formatTime } from '../../../common/errors.js';
import { currentScheduleOf, START_GRACE_MS } from '../../record/job-record.js';
import type { NotDoneSpan } from '../../record/outcomes.js';
import { hasRetryableRuns } from '../../record/range-retries.js';
import type { Span } from '../../record/span.js';
import type { WatchedJob } from '../job-attention.js';
import { toNotDoneRange, type NotDoneRange } from '../not-done.js';
import { groupListedRanges, toSpan } from '../range-groups.js';
import { adviseOnEarlierTime, adviseOnTimes, commandFor } from './advised-commands.js';

/* The ranges in the list `notDone`, and what to do about them. */

/** Returns the scheduled time of one run, or the number and both ends of several. */
export function describeRange({ first, last, count, hasMore }: NotDoneRange): string {
  if (Number(first) === Number(last)) return `the run for ${formatTime(first)}`;
  if (count !== undefined)
    return `${hasMore ? 'more than ' : ''}${count} runs from ${formatTime(first)} to ${formatTime(last)}`;
  // Scheduled times are whole seconds, so any other end lies beside a time that has left the range.
  const start = first.getUTCMilliseconds() === 0 ? 'from' : 'after';
  const end = last.getUTCMilliseconds() === 999 ? `before ${formatTime(new Date(Number(last) + 1))}` : undefined;
  return `the runs ${start} ${formatTime(first)} ${end ? `and ${end}` : `up to ${formatTime(last)}`}`;
}

export function describeNotDoneTimes(job: WatchedJob, spans: readonly NotDoneSpan[], flags: string): string {
  const ranges = spans.map(toNotDoneRange);
  const results = ranges.map(describeResult).join(' ');
  return `Some scheduled runs of ${job.name} are not done. ${results} ${adviseOnRanges(job, ranges, flags)} ${pointToList(job, flags)}`;
}

function describeResult(range: NotDoneRange): string {
  const subject = describeRange(range).replace(/^./, (letter) => letter.toUpperCase());
  return `${subject} ${range.count === 1 ? 'has' : 'have'} the result \`${range.result}\`.`;
}

/** For an operator who looks at all times of a job that are not done. */
export function adviseOnList(job: WatchedJob, now: number, flags: string): string {
  const { name, nextAt, incomplete } = job;
  const { waiting, open } = groupListedRanges(job, now);
  // If the incomplete run is the only one, its own report has said all.
  const isReported = ({ first, last }: NotDoneRange): boolean =>
    Number(first) === Number(last) && Number(first) === Number(incomplete?.scheduledAt);
  const sentences: string[] = [];
  if (waiting.length > 0)
    sentences.push(
      `The run for ${formatTime(waiting[0]!.first)} is running or waits for its start, so look again later.`,
    );
  if (!open.every(isReported)) {
    const ends = new Set([open[0]!.first, open[0]!.last].map((time) => time.toISOString()));
    const resolve = `${commandFor(name, flags)} --resolve --at ${[...ends].join('/')}`;
    sentences.push(
      adviseOnRanges(job, open, flags),
      `To take a range off this list without a run, use \`${resolve}\`.`,
    );
  }
  // Only an instance can calculate the times of a schedule.
  if (nextAt !== undefined && Number(nextAt) + START_GRACE_MS < now)
    sentences.push(`Scheduled times after ${formatTime(nextAt)} are listed once an instance has the job again.`);
  return sentences.join(' ');
}

/** Returns what to do about the times that are not done. */
function adviseOnRanges(job: WatchedJob, ranges: readonly NotDoneRange[], flags: string): string {
  const { name, canRetry, record } = job;
  const known = ranges.filter(({ result }) => result !== 'unknown');
  const sentences: string[] = [];
  if (known.some(({ result }) => result === 'failed' || result === 'lost'))
    sentences.push('Check what the failed and lost runs have done.');
  const current = known.map(toSpan).filter((span) => hasRetryableRuns(record, span));
  if (current.length > 0)
    sentences.push(adviseOnSpan(job, { first: current[0]!.first, last: current.at(-1)!.last }, flags));
  const replaced = known.filter((range) => !hasRetryableRuns(record, toSpan(range)));
  if (replaced.length > 0)
    sentences.push(
      `Another schedule has had ${replaced.map(describeRange).join(' and ')}. A run of the current schedule may have done the same work, and a retry would then do it twice. ` +
        `Only if your own data shows that the work is missing, ${adviseOnEarlierTime(name, undefined, canRetry, flags)} for each of them.`,
    );
  if (known.length < ranges.length)
    sentences.push(
      'Only your own data shows whether the unknown ones are completed, because their result was not saved.',
    );
  return sentences.join(' ');
}

export function adviseOnSpan({ name, canRetry, record }: WatchedJob, span: Span, flags: string): string {
  const condition = currentScheduleOf(record).catchesUpAll
    ? 'To complete them'
    : 'If later runs do not cover their work';
  return `${condition}, ${adviseOnTimes(name, span, canRetry, flags)}.`;
}

export function pointToList({ name }: WatchedJob, flags: string): string {
  return `\`${commandFor(name, flags)}\` lists the times that are left.`;
}

import { formatTime } from '../../common/errors.js';
import { findStartableSpans } from '../planning/waiting-runs.js';
import { currentScheduleOf, isDoneOrResolved, START_GRACE_MS, type JobRecord } from '../record/job-record.js';
import { hasUnknownTimes } from '../record/outcome-facts.js';
import { contains, spanAt, type Span } from '../record/span.js';
import type { NotDoneSpan } from '../record/outcomes.js';
import { findRequests } from '../record/requested-runs.js';
import { findRangeRetriesUnderWay, hasRetryableRuns } from '../record/range-retries.js';
import { isWaiting } from '../record/time-entry.js';
import type { WatchedJob } from './job-attention.js';
import { describeEarlierRun, explainEarlierRun, UNKNOWN_RESULTS } from './job-messages.js';
import { adviseOnEarlierTime, adviseOnTimes, COMMAND, commandFor } from './advised-commands.js';
import { describeRange, toNotDoneRange, type NotDoneRange } from './not-done.js';

/* The reports about ranges of scheduled times that are not done. */

export interface MissedSpan extends Span {
  /** Whether `catchUp` or a request starts the last of these times. */
  readonly startsAgain: boolean;
}

type Miss = MissedSpan & { readonly job: WatchedJob };

/** Returns one report for times that several jobs have missed, as after a downtime. */
export function describeMissedJobs(misses: readonly Miss[], flags: string): string {
  const joined = joinMisses(misses);
  const entries = joined.map(({ job, first, last }) => `${job.name} (${formatRange({ first, last })})`);
  const urgent = new Set(misses.filter(({ job }) => job.needsAction).map(({ job }) => job.name));
  const outlook = misses.every(({ startsAgain }) => startsAgain)
    ? '`catchUp` starts them again.'
    : 'They continue with their next times, but not every missed time gets a run.';
  const advice =
    urgent.size > 0
      ? `Run \`${COMMAND}${flags}\` to see the cause, and what to do about ${[...urgent].join(', ')}.`
      : `${outlook} \`${COMMAND}${flags}\` shows their runs.`;
  return `These jobs have missed scheduled times: ${entries.join(', ')}. ${advice}${adviseOnFirstRange(joined, flags)}`;
}

/** A command for each of hundreds of jobs would hide their names. Begins with a space, or is empty. */
function adviseOnFirstRange(misses: readonly Miss[], flags: string): string {
  const range = misses.find(({ job, first, last, startsAgain }) => job.canRetry && first < last && !startsAgain);
  if (!range) return '';
  const { job } = range;
  const advice = adviseOnTimes(job.name, withListedEnd(job, range), true, flags);
  const others = misses.length > 1 ? ' The same form works for other ranges.' : '';
  return ` If you need the missed runs of ${job.name}, ${advice}.${others}`;
}

/** The latest time of a job has its own report, although it usually continues a range or a backlog. */
function joinMisses(misses: readonly Miss[]): Miss[] {
  const joined: Miss[] = [];
  for (const miss of misses.map(withBacklog)) {
    const previous = joined.at(-1);
    const both = previous?.job.name === miss.job.name && { first: previous.first, last: miss.last };
    if (both && spansOf(miss.job).some((span) => contains(span, both))) joined.splice(-1, 1, { ...miss, ...both });
    else joined.push(miss);
  }
  return joined;
}

/** With `times: 'all'`, the oldest time that still waits has an entry. */
function withBacklog(miss: Miss): Miss {
  const { record } = miss.job;
  if (!miss.startsAgain || !currentScheduleOf(record).catchesUpAll) return miss;
  const oldest = record.times.find((entry) => isWaiting(entry) && !isDoneOrResolved(record, entry));
  return oldest && oldest.time < miss.first ? { ...miss, first: oldest.time } : miss;
}

function spansOf({ notDone = [] }: WatchedJob): Span[] {
  return notDone.map(toSpan);
}

function toSpan({ first, last }: NotDoneRange): Span {
  return { first: Number(first), last: Number(last) };
}

/** For missed times before the latest one. */
export function describeMissedTimes(job: WatchedJob, span: Span, flags: string): string {
  const entry = job.record.times.find(({ time }) => contains(span, spanAt(time)));
  const cause = entry?.type === 'unstarted' ? entry.cause : undefined;
  const run = { scheduledAt: new Date(span.first), result: 'missed', attempts: 0, ...(cause && { cause }) } as const;
  if (span.first === span.last)
    return describeEarlierRun(job, { ...run, ...(!job.canRetry && { resolveOnly: true }) }, flags);
  return (
    `${explainEarlierRun(job, run)} The same applies to each scheduled time from ${formatRange(span)}. ` +
    `${adviseOnSpan(job, withListedEnd(job, span), flags)} ${pointToList(job, flags)}`
  );
}

/** One command also completes the latest time, if that continues the range. */
function withListedEnd(job: WatchedJob, span: Span): Span {
  const { last } = spansOf(job).find((listed) => contains(listed, span)) ?? span;
  return { first: span.first, last };
}

function adviseOnSpan({ name, canRetry, record }: WatchedJob, span: Span, flags: string): string {
  const condition = currentScheduleOf(record).catchesUpAll
    ? 'To complete them'
    : 'If later runs do not cover their work';
  return `${condition}, ${adviseOnTimes(name, span, canRetry, flags)}.`;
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
  const { name, nextAt, incomplete, record } = job;
  // The retry of a range has its own report.
  const isRetried = (span: Span): boolean =>
    findRangeRetriesUnderWay(record).some((retry) => contains(retry, span)) && hasRetryableRuns(record, span);
  const notDone = (job.notDone ?? []).filter((range) => !isRetried(toSpan(range)));
  const underWay = findTimesUnderWay(record, now);
  const waiting = notDone.filter(({ first }) => underWay.some((span) => contains(span, spanAt(Number(first)))));
  // If the incomplete run is the only one, its own report has said all.
  const isReported = ({ first, last }: NotDoneRange): boolean =>
    Number(first) === Number(last) && Number(first) === Number(incomplete?.scheduledAt);
  const open = notDone.filter((range) => !waiting.includes(range));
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

/** Returns the times that are running, or that a request or `catchUp` starts. */
function findTimesUnderWay(record: JobRecord, now: number): Span[] {
  const running = record.times.filter(({ state }) => state === 'running');
  const requested = [...findRequests(record, 'waiting'), ...findRequests(record, 'running')];
  return [...[...running, ...requested].map(({ time }) => spanAt(time)), ...findStartableSpans(record, now)];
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

export function describeGivenUpTimes(job: WatchedJob, span: Span, flags: string): string {
  const { name, canRetry, record } = job;
  const subject = `\`catchUp\` has given up scheduled times of ${name}`;
  const report = `\`${commandFor(name, flags)}\` reports them until they are completed or marked as resolved.`;
  if (hasUnknownTimes(record, span))
    return `${subject} without a recorded run: ${formatRange(span)}. ${UNKNOWN_RESULTS} ${report}`;
  const advice = hasRetryableRuns(record, span)
    ? adviseOnTimes(name, span, canRetry, flags)
    : `${adviseOnEarlierTime(name, span.first, canRetry, flags)}, and do the same for the other times`;
  return `${subject} without a run: ${formatRange(span)}. If their work is needed, ${advice}. ${report}`;
}

export function describeLeftTimes(job: WatchedJob, span: Span, schedule: string, flags: string): string {
  const { name, canRetry } = job;
  const advice = adviseOnEarlierTime(name, span.first, canRetry, flags);
  const previous = `its previous schedule (${schedule})`;
  const change = `The schedule of ${name} has changed.`;
  if (span.first === span.last)
    return (
      `${change} The run for ${formatRange(span)} of ${previous} has not started, and this instance does not catch it up. ` +
      `Unless an instance with that schedule starts it, or a run of the new one covers its work, ${advice}.`
    );
  return (
    `${change} The times of ${previous} from ${formatRange(span)} have had no run, and this instance does not catch them up. ` +
    `Unless an instance with that schedule runs them, or a run of the new one covers their work, ${advice}, and do the same for the other times.`
  );
}

function pointToList({ name }: WatchedJob, flags: string): string {
  return `\`${commandFor(name, flags)}\` lists the times that are left.`;
}

function formatRange({ first, last }: Span): string {
  return [...new Set([first, last])].map((time) => formatTime(new Date(time))).join(' to ');
}

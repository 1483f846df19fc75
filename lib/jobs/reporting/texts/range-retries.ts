import { formatTime } from '../../../common/errors.js';
import type { RangeRetryEnd } from '../../planning/range-retry-progress.js';
import {
  currentScheduleOf,
  isPaused,
  MOST_RANGE_RETRIES,
  scheduleIdOf,
  type JobRecord,
  type RangeRetry,
} from '../../record/job-record.js';
import { findNotDoneSpans, findOutcomes } from '../../record/past-runs.js';
import { findFailedRun, findRangeRetriesUnderWay, findRemainingSpans } from '../../record/range-retries.js';
import { overlaps, spanAt, within, type Span } from '../../record/span.js';
import type { WatchedJob } from '../job-attention.js';
import { advise, commandFor, linkTo } from './advice.js';

/* The reports about the retry of a range. */

type NamedJob = Pick<WatchedJob, 'name' | 'record'>;

const NEEDS_INSTANCE = 'a running instance with the job in its code';

export function describeRangeRetryEnd(
  { name, record }: NamedJob,
  retry: RangeRetry,
  end: RangeRetryEnd,
  flags: string,
): string {
  const subject = describeRangeRetry(name, retry);
  const link = linkTo('the-retry-of-a-range-has-stopped');
  const remaining = findRemainingSpans(record, retry);
  switch (end.reason) {
    case 'failure': {
      const result = end.run.state === 'failed' ? 'has failed' : 'could not begin or was interrupted';
      // The regular runs that it has delayed lie after its range.
      const rest = { first: retry.first, last: Math.max(retry.last, ...remaining.map(({ last }) => last)) };
      return `${subject} has stopped, because the run for ${formatTime(new Date(end.run.time))} ${result}.${advise('retry', name, rest, flags)}`;
    }
    case 'full list':
      return `${subject} has stopped, because later runs that are not done are about to push it out of the list. It has not completed the runs ${remaining.map(describeSpan).join(' and ')}.${link}`;
    case 'other schedule':
      return `${subject} has stopped, because the job has another schedule now (${currentScheduleOf(record).text}).${link}`;
    case 'completed':
      return `${subject} has ended without a failure.${describeOpenOmissions(record, retry)}`;
  }
}

/** Returns a report for each range retry that is under way, and for the last one if its failure is still open. */
export function describeRangeRetriesOf(job: NamedJob, flags: string): string[] {
  const { name, record } = job;
  const underWay = findRangeRetriesUnderWay(record).map(
    (retry) => `${describeRangeRetry(name, retry)} is under way. ${describeOutlook(record)}`,
  );
  const last = record.rangeRetries?.at(-1);
  // A later request for one of its times can fail too, and that has not stopped a range retry with nothing left.
  if (!last || findRemainingSpans(record, last).length === 0) return underWay;
  const run = findFailedRun(record, last);
  return run ? [...underWay, describeRangeRetryEnd(job, last, { reason: 'failure', run }, flags)] : underWay;
}

function describeOutlook(record: JobRecord): string {
  if (isPaused(record)) return 'It continues when you resume the job.';
  if (currentScheduleOf(record).isOff) return 'It continues when the application enables the job again.';
  return `Its runs start one after the other, between the regular runs. That needs ${NEEDS_INSTANCE}, which notices the request within a minute.`;
}

export function describeRangeRetryHandover(name: string, retry: RangeRetry, flags: string): string {
  return (
    `${describeRangeRetry(name, retry)} is not finished, and this instance shuts down. It continues on ${NEEDS_INSTANCE}. ` +
    `\`${commandFor(name, flags)}\` lists the runs that are left.`
  );
}

export function describeFullRangeRetries(oldest: RangeRetry): string {
  return `a job keeps the retries of ${MOST_RANGE_RETRIES} ranges, and the one ${describeSpan(oldest)} is still under way. Wait for its end.`;
}

/** Returns what a retry of this range does not start, in sentences that each begin with a space. */
export function describeOmissions(record: JobRecord, range: Span): string {
  const outcomes = findOutcomes(record).filter((span) => overlaps(span, range));
  const has = (wanted: string): boolean => outcomes.some(({ outcome }) => outcome === wanted);
  const closed = [has('done') && 'already completed', has('resolved') && 'marked as resolved'].filter(Boolean);
  const sentence = closed.length > 0 ? ` The runs that are ${closed.join(' or ')} are left out.` : '';
  const running = record.times.find(
    ({ time, state, catchUpUntil }) => state === 'running' && !catchUpUntil && overlaps(range, spanAt(time)),
  );
  const limit = running
    ? ` The run for ${formatTime(new Date(running.time))} has not ended, so it is left out with all later ones.`
    : '';
  return sentence + limit + describeOpenOmissions(record, range);
}

/** Names the runs that are left out although their work may still be needed. */
function describeOpenOmissions(record: JobRecord, range: Span): string {
  const outcomes = findOutcomes(record);
  const notDone = findNotDoneSpans(record);
  const current = scheduleIdOf(currentScheduleOf(record));
  const knownFrom = outcomes[0]?.first ?? Infinity;
  const omit = (spans: readonly Span[], reason: string): string => {
    const parts = within(spans, range).map(describeSpan);
    return parts.length > 0 ? ` The runs ${parts.join(' and ')} are left out, because ${reason}.` : '';
  };
  return [
    omit(
      [{ first: 0, last: knownFrom - 1 }],
      'the lock store knows no results of that time, so it is unknown whether any were due or completed',
    ),
    omit(
      notDone.filter(({ outcome }) => outcome === 'unknown'),
      'their result is unknown. Only your own data shows whether they are completed',
    ),
    omit(
      notDone.filter(({ outcome, schedule }) => outcome !== 'unknown' && schedule !== current),
      'they belong to a replaced schedule, and a run of the current one may have done their work',
    ),
    omit(
      outcomes.filter(({ outcome }) => outcome === 'paused'),
      'the job was paused. If you need them, retry each one by its time',
    ),
  ].join('');
}

function describeRangeRetry(name: string, retry: RangeRetry): string {
  return `The retry of the range of ${name} ${describeSpan(retry)}`;
}

function describeSpan({ first, last }: Span): string {
  return `from ${formatTime(new Date(first))} to ${formatTime(new Date(last))}`;
}

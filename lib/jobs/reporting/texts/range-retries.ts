import { formatTime } from '../../../common/errors.js';
import type { RangeRetryEnd } from '../../planning/range-retry-progress.js';
import {
  currentScheduleOf,
  MOST_RANGE_RETRIES,
  scheduleIdOf,
  type JobRecord,
  type RangeRetry,
} from '../../record/job-record.js';
import { findNotDoneSpans, findOutcomes } from '../../record/past-runs.js';
import { findRemainingSpans } from '../../record/range-retries.js';
import { within, type Span } from '../../record/span.js';
import type { WatchedJob } from '../job-attention.js';
import { situationOfTimes } from '../run-situation.js';
import { advise, linkTo } from './advice.js';

/* The reports about the retry of a range. */

export type NamedJob = Pick<WatchedJob, 'name' | 'record'>;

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
      const situation = situationOfTimes({ record, canRetry: true }, rest) === 'unknown' ? 'unknown' : 'retry';
      return `${subject} has stopped, because the run for ${formatTime(new Date(end.run.time))} ${result}.${advise(situation, name, rest, flags)}`;
    }
    case 'full list':
      return `${subject} has stopped, because later runs that are not done are about to push it out of the list. It has not completed the runs ${remaining.map(describeSpan).join(' and ')}.${link}`;
    case 'other schedule':
      return `${subject} has stopped, because the job has another schedule now (${currentScheduleOf(record).text}).${link}`;
    case 'completed':
      return `${subject} has ended without a failure.${describeOpenOmissions(record, retry)}`;
  }
}

export function describeFullRangeRetries(oldest: RangeRetry): string {
  return `a job keeps the retries of ${MOST_RANGE_RETRIES} ranges, and the one ${describeSpan(oldest)} is still under way. Wait for its end.`;
}

/** Names the runs that are left out although their work may still be needed. */
export function describeOpenOmissions(record: JobRecord, range: Span): string {
  const outcomes = findOutcomes(record);
  const notDone = findNotDoneSpans(record);
  const unknown = notDone.filter(({ outcome }) => outcome === 'unknown');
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
    omit(unknown, 'their result is unknown. Only your own data shows whether they are completed'),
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

export function describeRangeRetry(name: string, retry: RangeRetry): string {
  return `The retry of the range of ${name} ${describeSpan(retry)}`;
}

function describeSpan({ first, last }: Span): string {
  return `from ${formatTime(new Date(first))} to ${formatTime(new Date(last))}`;
}

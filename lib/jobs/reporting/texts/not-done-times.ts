import { advise, adviseOnTimes, CLI, linkTo } from './advice.js';
import { describeRange, explainEarlierRun } from './incomplete-runs.js';
import { joinMisses, withListedEnd, type Miss } from '../range-groups.js';
import { formatTime } from '../../../common/errors.js';
import type { NotDoneSpan } from '../../record/outcomes.js';
import { hasGivenUpTimes } from '../../record/past-runs.js';
import { contains, spanAt, type Span } from '../../record/span.js';
import type { WatchedJob } from '../job-attention.js';
import { toNotDoneRange } from '../not-done.js';
import { situationOfEarlierRun, situationOfTimes } from '../run-situation.js';
import { spanOf, type IncompleteRun } from '../../planning/incomplete-run.js';

/* The reports about earlier times that are not done. */

export function describeEarlierRun(job: WatchedJob, run: IncompleteRun, flags: string): string {
  const situation = situationOfEarlierRun(job, run);
  return explainEarlierRun(job, run) + advise(situation, job.name, spanOf(run), flags);
}

export function describeNotDoneTimes(job: WatchedJob, spans: readonly NotDoneSpan[], flags: string): string {
  const results = spans.map(toNotDoneRange).map((range) => {
    const subject = describeRange(range).replace(/^./, (letter) => letter.toUpperCase());
    return `${subject} ${range.count === 1 ? 'has' : 'have'} the result \`${range.result}\`.`;
  });
  const givenUp = spans.every((span) => hasGivenUpTimes(job.record, span)) ? ' `catchUp` has given up.' : '';
  return `Some scheduled runs of ${job.name} are not done. ${results.join(' ')}${givenUp}${adviseOnRanges(job, spans, flags)}`;
}

/** For missed times before the latest one. */
export function describeMissedTimes(job: WatchedJob, span: Span, flags: string): string {
  const entry = job.record.times.find(({ time }) => contains(span, spanAt(time)));
  const cause = entry?.type === 'unstarted' ? entry.cause : undefined;
  const run = { scheduledAt: new Date(span.first), result: 'missed', attempts: 0, ...(cause && { cause }) } as const;
  if (span.first === span.last) return explainEarlierRun(job, run) + adviseOnTimes(job, span, flags);
  return `${explainEarlierRun(job, run)} The same applies to each scheduled time from ${formatRange(span)}.${adviseOnTimes(job, withListedEnd(job, span), flags)}`;
}

export function describeLeftTimes(job: WatchedJob, span: Span, schedule: string, flags: string): string {
  const previous = `its previous schedule (${schedule})`;
  const times =
    span.first === span.last
      ? `The run for ${formatRange(span)} of ${previous} has not started, and this instance does not catch it up.`
      : `The times of ${previous} from ${formatRange(span)} have had no run, and this instance does not catch them up.`;
  return `The schedule of ${job.name} has changed. ${times}${adviseOnTimes(job, span, flags)}`;
}

/** Returns one report for times that several jobs have missed, as after a downtime. */
export function describeMissedJobs(misses: readonly Miss[], flags: string): string {
  const entries = joinMisses(misses).map((miss) => `${miss.job.name} (${formatRange(miss)})`);
  const urgent = new Set(misses.filter(({ job }) => job.needsAction).map(({ job }) => job.name));
  const outlook = misses.every(({ startsAgain }) => startsAgain)
    ? '`catchUp` starts them again.'
    : 'They continue with their next times, but not every missed time gets a run.';
  const advice =
    urgent.size > 0
      ? `Run \`${CLI} jobs${flags}\` to see the cause, and what to do about ${[...urgent].join(', ')}.`
      : `${outlook} \`${CLI} jobs${flags}\` shows their runs.`;
  return `These jobs have missed scheduled times: ${entries.join(', ')}. ${advice}${linkTo('runs-are-not-done')}`;
}

/** One retry covers all ranges that it can start. Each of the others needs a look of its own, so the oldest comes first. */
export function adviseOnRanges(job: WatchedJob, spans: readonly Span[], flags: string): string {
  const retryable = spans.filter((span) => situationOfTimes(job, span) === 'retry');
  const span = retryable.length > 0 ? { first: retryable[0]!.first, last: retryable.at(-1)!.last } : spans[0]!;
  return adviseOnTimes(job, span, flags);
}

function formatRange({ first, last }: Span): string {
  return [...new Set([first, last])].map((time) => formatTime(new Date(time))).join(' to ');
}

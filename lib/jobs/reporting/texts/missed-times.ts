import { formatTime } from '../../../common/errors.js';
import { hasUnknownTimes } from '../../record/past-runs.js';
import { hasRetryableRuns } from '../../record/range-retries.js';
import { contains, spanAt, type Span } from '../../record/span.js';
import type { WatchedJob } from '../job-attention.js';
import { joinMisses, withListedEnd, type Miss } from '../range-groups.js';
import { adviseOnEarlierTime, adviseOnTimes, COMMAND, commandFor } from './advised-commands.js';
import { describeEarlierRun, explainEarlierRun, UNKNOWN_RESULTS } from './incomplete-runs.js';
import { adviseOnSpan, pointToList } from './not-done-list.js';

/* The warnings about scheduled times that have had no run. */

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

function formatRange({ first, last }: Span): string {
  return [...new Set([first, last])].map((time) => formatTime(new Date(time))).join(' to ');
}

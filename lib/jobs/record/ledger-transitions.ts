import type { JobSchedule } from '../job.js';
import { countTimes, type TimeAfter } from '../schedule/scheduled-times.js';
import { pausedSpansOf, scheduleIdOf, type JobRecord } from './job-record.js';
import type { Ledger, OpenSpan } from './ledger.js';
import { givenUpSpansOf } from './past-runs.js';
import { subtract, within, type Span } from './span.js';
import { merge } from './record-merge.js';
import { findTimeAfter } from './schedule-states.js';

/** With so many spans, and a closed one after each, the ledger still fits into one log. */
export const MOST_OPEN_SPANS = 50;
/** Runs that have started may each have done a part of their work, so a short streak of them is not joined. */
const MOST_SEPARATE_RUNS = 5;

/**
 * The scheduled times in these spans are given up, except for those in a pause.
 * @param own undefined if this instance does not have the job. Then only spans with a count are added.
 */
export function opened(
  record: JobRecord,
  spans: readonly OpenSpan[],
  own: JobSchedule | undefined,
  now: number,
): JobRecord {
  const { open = [], closed = [] } = record.ledger ?? {};
  const pauses = pausedSpansOf(record);
  const added = spans.flatMap((span) => {
    if (span.count !== undefined) return span;
    const timeAfter = own && findTimeAfter(record, own, span.schedule);
    if (!timeAfter) return [];
    return subtract(span, [...open, ...closed, ...pauses]).flatMap((part) => toCounted(part, timeAfter));
  });
  return withSpans(record, { open: added }, now);
}

/** An operator has resolved all runs of this span. */
export function spanResolved(record: JobRecord, span: Span, now: number): JobRecord {
  return withSpans(record, { closed: [span] }, now);
}

/** Closes the times of pauses, counts the spans that were cut, and keeps the ledger small. All need the schedule. */
export function withTidyLedger(record: JobRecord, own: JobSchedule, now: number): JobRecord {
  const due = withSpans(record, { closed: findPausedTimes(record, own) }, now);
  const counted = givenUpSpansOf(due).reduce((each, span) => withCount(each, span, own, now), due);
  const joined = withSpans(counted, { open: findStreaks(counted, own).filter(isWorthJoining).map(join) }, now);
  const oldest = givenUpSpansOf(joined).slice(0, 1 - MOST_OPEN_SPANS);
  return oldest.length > 1 ? withSpans(joined, { open: [{ ...join(oldest), isSummary: true }] }, now) : joined;
}

function withSpans(record: JobRecord, { open = [], closed = [] }: Partial<Ledger>, now: number): JobRecord {
  return open.length + closed.length > 0 ? merge(record, [{ ledger: { open, closed } }], now) : record;
}

/** An instance that is cut off from the store gives up the times of a pause that it does not know yet. */
function findPausedTimes(record: JobRecord, own: JobSchedule): Span[] {
  const missed = givenUpSpansOf(record).filter(({ result, isSummary }) => result === 'missed' && !isSummary);
  return missed.flatMap((span) =>
    within(pausedSpansOf(record), span).filter(({ first, last }) => {
      const timeAfter = findTimeAfter(record, own, span.schedule);
      // A pause between two scheduled times must not split their range.
      return timeAfter !== undefined && timeAfter(first - 1) <= last;
    }),
  );
}

/** Closes the margins that have no scheduled time, so that old copies of the span get the same ends. */
function withCount(record: JobRecord, span: OpenSpan, own: JobSchedule, now: number): JobRecord {
  const timeAfter = span.count === undefined && findTimeAfter(record, own, span.schedule);
  if (!timeAfter) return record;
  const open = toCounted(span, timeAfter);
  return withSpans(record, { open, closed: subtract(span, open) }, now);
}

/** Returns nothing if the span has no scheduled time. */
function toCounted(span: OpenSpan, timeAfter: TimeAfter): OpenSpan[] {
  const times = countTimes(timeAfter, span);
  return times ? [{ ...span, ...times }] : [];
}

/** Groups the spans that follow each other. The latest time stays alone, because its entry can still be retried. */
function findStreaks(record: JobRecord, own: JobSchedule): OpenSpan[][] {
  const latest = record.times.findLast(
    ({ executions, schedule }) => executions > 0 || schedule === scheduleIdOf(own),
  )?.time;
  const spans = givenUpSpansOf(record).filter(({ last, count, isSummary }) => last !== latest && count && !isSummary);
  const streaks: OpenSpan[][] = [];
  for (const [index, span] of spans.entries()) {
    const previous = spans[index - 1];
    if (previous && isContinued(record, previous, span, own)) streaks.at(-1)!.push(span);
    else streaks.push([span]);
  }
  return streaks;
}

function isContinued(record: JobRecord, span: OpenSpan, next: OpenSpan, own: JobSchedule): boolean {
  if (span.result !== next.result || span.schedule !== next.schedule) return false;
  // A closed span between them would cut the joined one again.
  if (record.ledger!.closed.some(({ first }) => span.last < first && first < next.first)) return false;
  return findTimeAfter(record, own, span.schedule)?.(span.last) === next.first;
}

function isWorthJoining(streak: readonly OpenSpan[]): boolean {
  return streak.length > 1 && (streak[0]!.result === 'missed' || join(streak).count! > MOST_SEPARATE_RUNS);
}

function join(spans: readonly OpenSpan[]): OpenSpan {
  return {
    ...spans[0]!,
    last: Math.max(...spans.map(({ last }) => last)),
    count: spans.reduce((sum, { count = 0 }) => sum + count, 0),
    hasMore: spans.some(({ hasMore, count }) => hasMore || count === undefined) || undefined,
  };
}

import { contains, overlaps, subtract, type Span } from './span.js';

/*
 * With `times: 'all'`, no run covers another one. So a scheduled time that `catchUp` gives up enters the ledger of its
 * job, and stays open there until a run completes it or an operator resolves it. A time that an operator resolves while
 * it waits for `catchUp` can be closed without ever being open.
 *
 * A time only moves forward: from unknown to open to closed. So copies can be merged in any order, and an old copy neither
 * hides an open time nor opens a closed one again.
 */

export const OPEN_RESULTS = ['missed', 'lost', 'failed'] as const;

/** Successive scheduled times that were given up with the same result. */
export interface OpenSpan extends Span {
  /** The id of the schedule that has these times. */
  readonly schedule: string;
  readonly result: (typeof OPEN_RESULTS)[number];
  /** How often the job has started for one of these times. */
  readonly executions: number;
  /** Undefined after the span was cut. An instance that knows the schedule then moves both ends to scheduled times. */
  readonly count?: number | undefined;
  /** There were too many times to count them all. */
  readonly hasMore?: boolean | undefined;
  /** It stands for spans that had no room, and so includes completed times. It can be closed only as a whole. */
  readonly isSummary?: boolean | undefined;
}

/** Both lists are sorted by time. */
export interface Ledger {
  readonly open: readonly OpenSpan[];
  readonly closed: readonly Span[];
}

/**
 * Returns undefined if the copies have no span.
 * @param settledBefore no earlier time enters the ledger any more
 */
export function mergeLedgers(copies: readonly Ledger[], settledBefore: number): Ledger | undefined {
  const allClosed = copies.flatMap(({ closed }) => closed);
  const remaining = copies
    .flatMap(({ open }) => open)
    .flatMap((span) => {
      if (!span.isSummary) return subtract(span, allClosed);
      return allClosed.some((closed) => contains(closed, span)) ? [] : span;
    });
  const open = withoutOverlaps(remaining);
  const outside = allClosed.filter((closed) => !open.some((span) => contains(span, closed)));
  const closed = joinClosed(outside, open, settledBefore);
  return open.length + closed.length > 0 ? { open, closed } : undefined;
}

function withoutOverlaps(spans: readonly OpenSpan[]): OpenSpan[] {
  const kept: OpenSpan[] = [];
  for (const span of spans.toSorted(compareSpans)) {
    const covering = kept.filter(({ schedule, isSummary }) => isSummary || schedule === span.schedule);
    if (covering.some((other) => contains(other, span))) continue;
    kept.push(...(span.isSummary ? [span] : subtract(span, covering)));
  }
  return kept.sort(compareSpans);
}

/**
 * Sorts spans by their beginning, and then the longer and more detailed one first, because a merge keeps the first of
 * overlapping spans. It compares every field, so that all instances get the same result.
 */
function compareSpans(one: OpenSpan, other: OpenSpan): number {
  return (
    one.first - other.first ||
    other.last - one.last ||
    Number(other.isSummary ?? 0) - Number(one.isSummary ?? 0) ||
    (other.count ?? 0) - (one.count ?? 0) ||
    Number(other.hasMore ?? 0) - Number(one.hasMore ?? 0) ||
    other.executions - one.executions ||
    OPEN_RESULTS.indexOf(other.result) - OPEN_RESULTS.indexOf(one.result) ||
    Number(one.schedule > other.schedule) - Number(one.schedule < other.schedule)
  );
}

/** Joins closed spans between which nothing is open or can become open, so that their number stays small. */
function joinClosed(spans: readonly Span[], open: readonly Span[], settledBefore: number): Span[] {
  const joined: Span[] = [];
  for (const { first, last } of spans.toSorted((one, other) => one.first - other.first)) {
    const previous = joined.at(-1);
    const gap = { first: (previous?.last ?? 0) + 1, last: first - 1 };
    const isFinal = gap.last < settledBefore && !open.some((span) => overlaps(span, gap));
    if (previous && (gap.first > gap.last || isFinal))
      joined[joined.length - 1] = { first: previous.first, last: Math.max(previous.last, last) };
    else joined.push({ first, last });
  }
  return joined;
}

import { subtract, type Span } from './ledger.js';

/*
 * The outcomes say what has become of each scheduled time of a job, also after its entry has left the record. Reports and
 * `--if-incomplete` read them. They decide neither what `catchUp` starts, nor what the health check says.
 *
 * A schedule passes a time only in a copy of the record that has an outcome or an entry for it. So nothing is known about a
 * scheduled time without either: an earlier release has handled it, the job was off, or it is too old.
 */

/**
 * If two copies have different outcomes for a moment, the later one in this list counts. So copies can be merged in any
 * order, and a completion counts however late it is stored.
 * - `empty`: its schedule has no time in this span. It joins its neighbors, and shortens the spans of that schedule.
 * - `unknown`: a run may have completed the time without a trace, as when the store has lost data.
 * - `paused`: the time was not due.
 */
export const OUTCOMES = [
  'empty',
  'missed',
  'skipped',
  'unknown',
  'paused',
  'lost',
  'failed',
  'resolved',
  'done',
] as const;
export type Outcome = (typeof OUTCOMES)[number];

const NOT_DONE_RESULTS = ['missed', 'skipped', 'unknown', 'lost', 'failed'] as const;
export type NotDoneResult = (typeof NOT_DONE_RESULTS)[number];

/** Each scheduled time in this span has the same outcome. A span that is done, resolved or paused has no optional field. */
export interface OutcomeSpan extends Span {
  readonly outcome: Outcome;
  /** The id of the schedule that has these times. */
  readonly schedule?: string | undefined;
  /** Undefined until an instance that knows the schedule has moved both ends to scheduled times. */
  readonly count?: number | undefined;
  /** There were too many times to count them all. */
  readonly hasMore?: boolean | undefined;
  /** A warning has named these times. */
  readonly isNamed?: boolean | undefined;
}

export type NotDoneSpan = OutcomeSpan & { readonly outcome: NotDoneResult };

export interface Outcomes {
  /** The outcomes of earlier times are dropped. */
  readonly keptFrom: number;
  /** Sorted by time, and without overlaps. A job that has never had a problem has one span. */
  readonly spans: readonly OutcomeSpan[];
  /** The last time that has had runs with different keys. Up to it, the success of one run may not complete a time. */
  readonly severalKeysUntil?: number | undefined;
}

/** Each run writes them all. Ten ranges that are not done fit, with the spans between them. */
export const MOST_OUTCOME_SPANS = 41;

export function isNotDone(span: OutcomeSpan): span is NotDoneSpan {
  return NOT_DONE_RESULTS.some((result) => result === span.outcome);
}

/** Returns undefined if the copies know nothing. */
export function mergeOutcomes(copies: readonly Outcomes[], forgottenAt: number): Outcomes | undefined {
  const limit = Math.max(0, ...copies.map(({ keptFrom }) => keptFrom));
  const dropped = { first: -Infinity, last: Math.max(limit, forgottenAt) - 1 };
  const spans = overlay(copies.flatMap((copy) => copy.spans).flatMap((span) => subtract(span, [dropped])));
  if (spans.length === 0) return undefined;
  const kept = spans.slice(-MOST_OUTCOME_SPANS);
  const keptFrom = kept.length < spans.length ? kept[0]!.first : limit;
  const severalKeysUntil = Math.max(0, ...copies.map((copy) => copy.severalKeysUntil ?? 0)) || undefined;
  return { keptFrom, spans: kept, severalKeysUntil };
}

/** Gives each moment the outcome that counts, and joins the neighbors that have the same one. */
export function overlay(spans: readonly OutcomeSpan[]): OutcomeSpan[] {
  if (spans.length < 2) return [...spans];
  const sorted = spans.toSorted(compareSpans);
  const parts: OutcomeSpan[] = [];
  const empty = spans.filter(({ outcome }) => outcome === 'empty');
  for (const span of sorted) {
    // Another schedule can have times where this one has none.
    const margins = isNotDone(span) ? empty.filter(({ schedule }) => schedule === span.schedule) : [];
    parts.push(...subtract(span, [...parts, ...margins]));
  }
  parts.sort((one, other) => one.first - other.first);
  const counted = sorted.filter(({ count }) => count !== undefined);
  const withKnownCount = (span: OutcomeSpan): OutcomeSpan => {
    const same = counted.find(
      ({ first, last, schedule }) => first === span.first && last === span.last && schedule === span.schedule,
    );
    return same ? { ...span, count: same.count, hasMore: same.hasMore } : span;
  };
  return joinNeighbors(parts.map(withKnownCount)).map(withKnownCount);
}

/** Sorts the span that counts to the front. It compares every field, so that all instances get the same result. */
function compareSpans(one: OutcomeSpan, other: OutcomeSpan): number {
  return (
    OUTCOMES.indexOf(other.outcome) - OUTCOMES.indexOf(one.outcome) ||
    Number(other.isNamed ?? 0) - Number(one.isNamed ?? 0) ||
    // One time of a canary can lie within a range of another schedule.
    Number(other.first === other.last) - Number(one.first === one.last) ||
    (one.schedule ?? '').localeCompare(other.schedule ?? '', 'en') ||
    one.first - other.first ||
    other.last - one.last ||
    Number(one.hasMore ?? 0) - Number(other.hasMore ?? 0) ||
    (other.count ?? 0) - (one.count ?? 0)
  );
}

function joinNeighbors(spans: readonly OutcomeSpan[]): OutcomeSpan[] {
  const joined: OutcomeSpan[] = [];
  for (const span of spans) {
    const previous = joined.at(-1);
    const touches = previous?.last === span.first - 1;
    const beforeEmpty = touches && isEmptyFor(previous, span) ? joined.at(-2) : undefined;
    if (touches && isAlike(previous, span)) joined.splice(-1, 1, join(previous, span));
    else if (beforeEmpty && beforeEmpty.last === previous!.first - 1 && isAlike(beforeEmpty, span))
      joined.splice(-2, 2, join(beforeEmpty, span));
    else joined.push(span);
  }
  return joined;
}

function isEmptyFor({ outcome, schedule }: OutcomeSpan, next: OutcomeSpan): boolean {
  return outcome === 'empty' && schedule === (next.schedule ?? schedule);
}

function isAlike(one: OutcomeSpan, other: OutcomeSpan): boolean {
  return one.outcome === other.outcome && one.schedule === other.schedule && one.isNamed === other.isNamed;
}

function join(one: OutcomeSpan, other: OutcomeSpan): OutcomeSpan {
  const count = one.count && other.count && one.count + other.count;
  return { ...one, last: other.last, count, hasMore: count ? (one.hasMore ?? other.hasMore) : undefined };
}

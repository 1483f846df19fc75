import { subtract } from './span.js';
import type { Scopes } from './outcome-scopes.js';
import { isNotDone, MOST_OUTCOME_SPANS, OUTCOMES, type Outcomes, type OutcomeSpan } from './outcomes.js';

/** Returns the facts of all copies. Unlike those of a merge, its spans can overlap. */
export function concatOutcomes(copies: readonly Outcomes[]): Outcomes {
  return {
    keptFrom: Math.max(0, ...copies.map(({ keptFrom }) => keptFrom)),
    spans: copies.flatMap(({ spans }) => spans),
    severalKeysUntil: Math.max(0, ...copies.map((copy) => copy.severalKeysUntil ?? 0)) || undefined,
  };
}

/** Returns undefined if the copies know nothing. */
export function mergeOutcomes(copies: readonly Outcomes[], forgottenAt: number, scopes: Scopes): Outcomes | undefined {
  const all = concatOutcomes(copies);
  const dropped = { first: -Infinity, last: Math.max(all.keptFrom, forgottenAt) - 1 };
  const remaining = all.spans.flatMap((span) => subtract(span, [dropped]));
  const spans = overlay(remaining, scopes);
  if (spans.length === 0) return undefined;
  const kept = spans.slice(-MOST_OUTCOME_SPANS);
  return { ...all, keptFrom: kept.length < spans.length ? kept[0]!.first : all.keptFrom, spans: kept };
}

/** Gives each moment the outcome that counts, and joins the neighbors that have the same one. */
export function overlay(spans: readonly OutcomeSpan[], scopes: Scopes): OutcomeSpan[] {
  if (spans.length < 2) return [...spans];
  const sorted = spans.toSorted(compareSpans);
  const parts: OutcomeSpan[] = [];
  const empty = spans.filter(({ outcome }) => outcome === 'empty');
  for (const [index, span] of sorted.entries()) {
    // Another schedule can have times where this one has none.
    const margins = isNotDone(span) ? empty.filter(({ schedule }) => schedule === span.schedule) : [];
    for (const part of subtract(span, [...parts, ...margins]))
      parts.push(...scopes.withoutUnseenTimes(part, sorted.slice(index + 1)));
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
    Number(isFinal(other)) - Number(isFinal(one)) ||
    (other.token ?? -1) - (one.token ?? -1) ||
    OUTCOMES.indexOf(other.outcome) - OUTCOMES.indexOf(one.outcome) ||
    Number(other.isNamed ?? 0) - Number(one.isNamed ?? 0) ||
    rankOfForm(one) - rankOfForm(other) ||
    (one.schedule ?? '').localeCompare(other.schedule ?? '', 'en') ||
    one.first - other.first ||
    other.last - one.last ||
    (one.scope ?? '').localeCompare(other.scope ?? '', 'en') ||
    Number(one.hasMore ?? 0) - Number(other.hasMore ?? 0) ||
    (other.count ?? 0) - (one.count ?? 0)
  );
}

function isFinal({ outcome }: OutcomeSpan): boolean {
  return outcome === 'done' || outcome === 'resolved';
}

function rankOfForm({ first, last, schedule, scope }: OutcomeSpan): number {
  // One time of a canary can lie within a range of another schedule.
  if (schedule !== undefined) return first === last ? 0 : 1;
  // A range without a scope includes those with one, and these include their single times.
  if (scope !== undefined) return 1;
  return first < last ? 0 : 2;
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
  return outcome === 'empty' && schedule === next.schedule;
}

function isAlike(one: OutcomeSpan, other: OutcomeSpan): boolean {
  return (
    one.outcome === other.outcome &&
    one.schedule === other.schedule &&
    one.isNamed === other.isNamed &&
    one.scope === other.scope &&
    one.token === other.token
  );
}

function join(one: OutcomeSpan, other: OutcomeSpan): OutcomeSpan {
  const count = one.count && other.count && one.count + other.count;
  return { ...one, last: other.last, count, hasMore: count ? (one.hasMore ?? other.hasMore) : undefined };
}

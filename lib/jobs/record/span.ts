/** All moments from `first` to `last`, including both. */
export interface Span {
  readonly first: number;
  readonly last: number;
}

export function spanAt(time: number): Span {
  return { first: time, last: time };
}

export function contains(outer: Span, inner: Span): boolean {
  return outer.first <= inner.first && inner.last <= outer.last;
}

export function overlaps(one: Span, other: Span): boolean {
  return one.first <= other.last && other.first <= one.last;
}

/** Returns the parts of a span that lie outside of all others. */
export function subtract<S extends Span>(span: S, others: readonly Span[]): S[] {
  const cut = others.find((other) => overlaps(other, span));
  if (!cut) return [span];
  const uncounted = { ...span, count: undefined, hasMore: undefined };
  const parts = [
    { ...uncounted, last: cut.first - 1 },
    { ...uncounted, first: cut.last + 1 },
  ];
  return parts.filter(({ first, last }) => first <= last).flatMap((part) => subtract(part, others));
}

/** Returns the parts of the spans that lie in `limits`. */
export function within(spans: readonly Span[], limits: Span): Span[] {
  return spans
    .filter((span) => overlaps(span, limits))
    .map((span) => ({ first: Math.max(span.first, limits.first), last: Math.min(span.last, limits.last) }));
}

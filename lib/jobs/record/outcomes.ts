import type { Span } from './span.js';

/*
 * The outcomes say what has become of each scheduled time of a job, also after its entry has left the record. They are read
 * through `outcomeOf`.
 *
 * An instance moves `nextAt` past a scheduled time only together with an outcome or an entry for that time. So if a past
 * time has neither, its result is unknown: the job was off, or the time is older than the outcomes.
 */

/**
 * If two copies have different outcomes for a time, the later one in this list counts. So a completion counts however late
 * it is stored, and the order of the merges does not change which times are done. It matters only where ranges of two
 * schedules overlap that are both not done, because one of them stands for both.
 * - `empty`: its schedule has no time in this span. It joins and shortens the ranges of that schedule that are not done.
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

/** Successive scheduled times with the same outcome. Of the optional fields, one that is done or resolved has only `scope`. */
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
  /** The span speaks only for the times of these schedules. Without it, the span speaks for each moment. */
  readonly scope?: string | undefined;
  /**
   * The fencing token of the execution that has this result. Only a time that has had a run in doubt has one. Unless that
   * time is done or resolved, the highest token counts, because no earlier failure may hide a possible completion.
   */
  readonly token?: number | undefined;
}

export type NotDoneSpan = OutcomeSpan & { readonly outcome: NotDoneResult };

export interface Outcomes {
  /** The outcomes of earlier times are dropped, except for those with a `token` whose time is open in the ledger. */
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

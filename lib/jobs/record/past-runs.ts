import { JOB_KINDS } from '../job-kind.js';
import { countTimes } from '../schedule/scheduled-times.js';
import { readStoredSchedule } from '../schedule/stored-schedule.js';
import { currentScheduleOf, findCurrentSchedule, isInPause, MOST_SCHEDULES, type JobRecord } from './job-record.js';
import type { OpenSpan } from './ledger.js';
import { findRequestSpans, keepsOutcomes, toEntrySpans } from './outcome-facts.js';
import { overlay } from './outcome-merge.js';
import { Scopes } from './outcome-scopes.js';
import { isNotDone, type NotDoneSpan, type Outcome, type OutcomeSpan } from './outcomes.js';
import { contains, overlaps, spanAt, subtract, within, type Span } from './span.js';
import type { TimeEntry } from './time-entry.js';

/*
 * `outcomeOf` says what has become of a scheduled time, and the other functions are views of that answer. The entries,
 * requests, decisions, outcomes and the ledger each store a part of it, and only this file combines them.
 */

/**
 * Returns `unknown` whenever a run may have completed the time without a trace, and `empty` for a moment between known times
 * that no schedule of the job has.
 */
export function outcomeOf(record: JobRecord, time: number): Outcome {
  return findFinalOutcome(record, time) ?? openOutcomeOf(record, time);
}

/** Whether the time needs no run. A run that was resolved by mistake needs one again once an operator has retried it. */
export function isClosed(record: JobRecord, time: number): boolean {
  const outcome = findFinalOutcome(record, time);
  const isRetried = record.decision?.kind === 'retry' && record.decision.time === time;
  return outcome === 'done' || (outcome === 'resolved' && !isRetried);
}

/** Whether an operator has resolved the time, and has not retried it since. */
export function isResolved(record: JobRecord, time: number): boolean {
  return findFinalOutcome(record, time) === 'resolved' && isClosed(record, time);
}

/** One call of a loop, or the run with one of several keys, can be done while its time is still open. */
export function isDoneOrResolved(record: JobRecord, { state, time }: TimeEntry): boolean {
  return state === 'done' || isClosed(record, time);
}

/** Whether the time is closed, or an operator has asked for a run, which has its own report. */
export function isHandled(record: JobRecord, time: number): boolean {
  const { decision, requests = [] } = record;
  return isClosed(record, time) || decision?.time === time || requests.some((request) => request.time === time);
}

/** Returns the outcomes of all known times, oldest first. */
export function findOutcomes(record: JobRecord): OutcomeSpan[] {
  if (!keepsOutcomes(record)) return [];
  const { spans: stored = [], keptFrom = 0 } = record.outcomes ?? {};
  const recent = toEntrySpans(record, record.times, 0).map((span): OutcomeSpan => {
    const outcome = isNotDone(span) && findFinalOutcome(record, span.first);
    return outcome ? { ...spanAt(span.first), outcome } : span;
  });
  // The ledger reaches further back. A summary is no range of the list, because it can be resolved only as a whole.
  const givenUp = givenUpSpansOf(record)
    .filter((span) => !span.isSummary && !stored.some((other) => other.last >= keptFrom && overlaps(span, other)))
    .map(toOutcomeSpan);
  return overlay([...stored, ...recent, ...givenUp], new Scopes(record.schedules));
}

/** Returns the ranges of scheduled times that are neither completed nor resolved, oldest first. */
export function findNotDoneSpans(record: JobRecord): NotDoneSpan[] {
  const spans = findOutcomes(record).map((span) => ({ ...span, isNamed: undefined, token: undefined }));
  return overlay(spans, new Scopes(record.schedules)).filter(isNotDone);
}

/** Whether the time is among those that are not done. A time before the first deployment is unknown, but no problem. */
export function hasProblem(record: JobRecord, time: number): boolean {
  return findNotDoneSpans(record).some((span) => contains(span, spanAt(time)));
}

export type GivenUpSpan = OpenSpan;

/** With `times: 'all'`: returns the times that are not done, and that `catchUp` has given up, oldest first. */
export function givenUpSpansOf({ ledger }: JobRecord): readonly GivenUpSpan[] {
  return ledger?.open ?? [];
}

export function hasGivenUpTimes(record: JobRecord, span: Span): boolean {
  return givenUpSpansOf(record).some((each) => overlaps(each, span));
}

/** With `times: 'all'`: returns spans that `catchUp` leaves out of a backlog, because they are closed. */
export function closedSpansOf({ ledger }: JobRecord): readonly Span[] {
  return ledger?.closed ?? [];
}

/** Returns the parts of a backlog that an operator has resolved, oldest first. */
export function findResolvedSpans(record: JobRecord, backlog: Span): Span[] {
  const { decision } = record;
  const closed = closedSpansOf(record);
  const decided = decision?.kind === 'resolved' ? subtract(spanAt(decision.time), closed) : [];
  return within([...closed, ...decided], backlog).sort((one, other) => one.first - other.first);
}

/** Returns the record as if no operator had resolved or retried a run. */
export function withoutDecisions(record: JobRecord): JobRecord {
  const { requests, outcomes } = record;
  return {
    ...record,
    decision: undefined,
    ledger: undefined,
    requests: requests?.filter(({ state }) => state !== 'resolved'),
    outcomes: outcomes && { ...outcomes, spans: outcomes.spans.filter(({ outcome }) => outcome !== 'resolved') },
  };
}

/** Whether this span has times that a run may have completed without a trace. */
export function hasUnknownTimes(record: JobRecord, span: Span): boolean {
  const spans = [...findOutcomes(record), ...givenUpSpansOf(record).map(toOutcomeSpan)];
  return spans.some((each) => each.outcome === 'unknown' && overlaps(each, span));
}

/** Whether the schedule has times in this span, and none of them has a known result, as before the first deployment. */
export function hasOnlyUnknownTimes(record: JobRecord, span: Span): boolean {
  const { text, zone, since, knownSince = since } = currentScheduleOf(record);
  const outcomes = findOutcomes(record);
  const known = [
    ...outcomes.filter(({ outcome }) => outcome !== 'unknown' && outcome !== 'empty'),
    ...[...record.times, ...(record.requests ?? [])]
      .map(({ time }) => spanAt(time))
      .filter((time) => outcomeOf(record, time.first) !== 'unknown'),
  ];
  if (known.some((each) => overlaps(each, span))) return false;
  // Before its first time, the record of a new job knows only that nothing has been due since its deployment.
  if (outcomes.length === 0 && span.last >= knownSince) return false;
  const timeAfter = readStoredSchedule(text, zone);
  return timeAfter ? timeAfter(span.first - 1) <= span.last : span.last < knownSince;
}

/** Whether the span lies within a range that is not done, but is known to have no scheduled time. */
export function liesBetweenRuns(record: JobRecord, span: Span): boolean {
  const range = findNotDoneSpans(record).find((each) => contains(each, span));
  const isRecorded = [...record.times, ...(record.requests ?? [])].some(({ time }) => contains(span, spanAt(time)));
  if (range?.schedule === undefined || isRecorded) return false;
  const timeAfter = new Scopes(record.schedules).timesOf(range.schedule);
  if (!timeAfter || timeAfter(span.first - 1) <= span.last) return false;
  // The scheduler has a further run if it moves a time that a change of the clocks skips.
  return range.count === undefined || range.hasMore === true || countTimes(timeAfter, range)?.count === range.count;
}

/** The planner asks for each entry, so this part of the answer does without the list of all outcomes. */
function findFinalOutcome(record: JobRecord, time: number): 'done' | 'resolved' | undefined {
  const { times, requests, decision, outcomes, forgottenAt, settledBefore } = record;
  const request = requests?.find((each) => each.time === time);
  const entries = times.filter((entry) => entry.time === time);
  // The removal of a job ends all earlier times, but a run that ends after it registers the job again.
  const covers = (span: Span): boolean => time >= forgottenAt && contains(span, spanAt(time));
  const isStored = (outcome: Outcome): boolean =>
    (outcomes?.spans ?? []).some(
      (span) => span.outcome === outcome && covers(span) && new Scopes(record.schedules).speaksFor(span, time),
    );

  const hasCompletion = entries.some(({ type, state }) => type !== 'call' && state === 'done') || isStored('done');
  if (request?.state === 'done' || (hasCompletion && !hasOpenPart(record, entries))) return 'done';
  const isDecided = request?.state === 'resolved' || (decision?.kind === 'resolved' && decision.time === time);
  // The ledger also closes pauses, and the gaps between settled times.
  const isLeftOut =
    time >= settledBefore && time > forgottenAt && !isInPause(record, time) && closedSpansOf(record).some(covers);
  return isDecided || isLeftOut || isStored('resolved') ? 'resolved' : undefined;
}

/** One call of a loop, or the run with one of several keys, can fail after the others are done. */
function hasOpenPart({ label, outcomes }: JobRecord, entries: readonly TimeEntry[]): boolean {
  const hasParts = entries.length > 1 || JOB_KINDS[label.kind].isLoop;
  return entries.some(({ state, time }) => state !== 'done' && (hasParts || time <= (outcomes?.severalKeysUntil ?? 0)));
}

function openOutcomeOf(record: JobRecord, time: number): Outcome {
  const hasEntry = record.times.some((entry) => entry.time === time);
  // A request and the ledger can outlast the stored outcome of their time.
  const spans = [...findOutcomes(record), ...findRequestSpans(record), ...givenUpSpansOf(record).map(toOutcomeSpan)];
  const scopes = new Scopes(record.schedules);
  const found = spans.find((span) => scopes.speaksFor(span, time));
  // A completion that is not final has left a part of the work open.
  if (found) return found.outcome === 'done' ? 'failed' : found.outcome;
  if (!hasEntry && spans.some((span) => contains(span, spanAt(time)))) {
    const mayHaveDroppedSchedule = record.schedules.length >= MOST_SCHEDULES - 1;
    return scopes.isUnscheduled(time) && !mayHaveDroppedSchedule ? 'empty' : 'unknown';
  }
  const { nextAt = Infinity } = findCurrentSchedule(record) ?? {};
  // No instance has come to this time yet, as during a downtime or a pause, or its run has not ended.
  const isAhead = time >= nextAt && record.schedules.every(({ lastRun = 0 }) => lastRun < time);
  return isAhead || hasEntry ? 'missed' : 'unknown';
}

/** A summary includes completed times. */
function toOutcomeSpan({ first, last, result, schedule, count, hasMore, isSummary }: OpenSpan): OutcomeSpan {
  return { first, last, outcome: isSummary ? 'unknown' : result, schedule, count, hasMore };
}

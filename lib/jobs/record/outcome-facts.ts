import { groupBy } from '../../common/group-by.js';
import { JOB_KINDS } from '../job-kind.js';
import { countTimes } from '../schedule/scheduled-times.js';
import { readStoredSchedule } from '../schedule/stored-schedule.js';
import { findTimeWithSeveralKeys } from './changing-keys.js';
import {
  currentScheduleOf,
  findCurrentSchedule,
  hasCommonTimes,
  isInPause,
  MOST_REQUESTS,
  MOST_SCHEDULES,
  pausedSpansOf,
  scheduleIdOf,
  type JobRecord,
} from './job-record.js';
import { contains, overlaps, spanAt, type Span } from './span.js';
import { mergeOutcomes, overlay } from './outcome-merge.js';
import { Scopes } from './outcome-scopes.js';
import { isNotDone, type NotDoneSpan } from './outcomes.js';
import type { Outcome, Outcomes, OutcomeSpan } from './outcomes.js';
import { hasFailure, type TimeEntry } from './time-entry.js';

/* What the other parts of a record say about the outcomes of its times. */

/** Whether the job has scheduled times that all instances share. An interval has none. */
export function keepsOutcomes(record: JobRecord): boolean {
  const current = findCurrentSchedule(record);
  return current ? hasCommonTimes(record, current) : JOB_KINDS[record.label.kind].hasCommonTimes;
}

/**
 * Merges the copies of the outcomes, and adds what the record knows, before it drops its entries.
 * @param keptFrom the record drops the earlier entries
 */
export function toOutcomes(record: JobRecord, copies: readonly Outcomes[], keptFrom: number): Outcomes | undefined {
  if (!keepsOutcomes(record)) return undefined;
  const notDone = copies.flatMap(({ spans }) => spans).filter(isNotDone);
  // A loop can still change its outcome, so an entry counts early only where it has to correct a span.
  const entries = record.times.filter(
    ({ time }) => time < keptFrom || notDone.some((span) => contains(span, spanAt(time))),
  );
  const spans = [...toEntrySpans(record, entries, keptFrom), ...findRequestSpans(record), ...findDecidedSpans(record)];
  const severalKeysUntil = findTimeWithSeveralKeys(record);
  return mergeOutcomes(
    [...copies, { keptFrom: 0, spans, severalKeysUntil }],
    record.forgottenAt,
    new Scopes(record.schedules),
  );
}

/**
 * Returns the outcomes of entries that the record drops although their times are not settled, unless a span has them. Only
 * a loop needs that. A method gets a span for its times when `nextAt` passes them.
 */
export function toSpansOfDroppedEntries(
  record: JobRecord,
  dropped: readonly TimeEntry[],
  copies: readonly Outcomes[],
): OutcomeSpan[] {
  if (!JOB_KINDS[record.label.kind].isLoop) return [];
  const stored = copies.flatMap(({ spans }) => spans);
  // A loop that has not come to its first call has no outcome yet.
  const ended = dropped.filter(({ state }) => state !== 'running');
  const unlisted = ended.filter(({ time }) => !stored.some((span) => contains(span, spanAt(time))));
  return toEntrySpans(record, unlisted, Infinity);
}

/** Returns all outcomes that are known, including those that only an entry or the ledger has. */
export function findOutcomes(record: JobRecord): OutcomeSpan[] {
  if (!keepsOutcomes(record)) return [];
  const stored = record.outcomes?.spans ?? [];
  // The ledger reaches further back.
  const givenUp = findGivenUpSpans(record).filter((span) => !stored.some((other) => overlaps(span, other)));
  return overlay([...stored, ...toEntrySpans(record, record.times, 0), ...givenUp], new Scopes(record.schedules));
}

/** Returns the ranges of scheduled times that are neither completed nor resolved, oldest first. */
export function findNotDoneSpans(record: JobRecord): NotDoneSpan[] {
  const spans = findOutcomes(record).map((span) => ({ ...span, isNamed: undefined }));
  return overlay(spans, new Scopes(record.schedules)).filter(isNotDone);
}

/**
 * Returns the outcome of one time. It is `unknown` whenever a run may have completed the time without a trace, and `empty`
 * for a moment between known times that no schedule of the job has.
 */
export function outcomeOf(record: JobRecord, time: number): Outcome {
  const entries = record.times.filter((entry) => entry.time === time);
  // A request and the ledger can outlast the stored outcome of their time.
  const spans = [...findOutcomes(record), ...findRequestSpans(record), ...findGivenUpSpans(record)];
  const scopes = new Scopes(record.schedules);
  const found = spans.find((span) => scopes.speaksFor(span, time));
  // One call of a loop, or the run with one of several keys, can fail after the others are done.
  const isPartlyDone = entries.length > 1 && entries.some(({ state }) => state !== 'done');
  if (found?.outcome === 'done' && isPartlyDone && !hasCompletedRequest(record, time)) return 'failed';
  if (found) return found.outcome;
  if (entries.length === 0 && spans.some((span) => contains(span, spanAt(time)))) {
    const mayHaveDroppedSchedule = record.schedules.length >= MOST_SCHEDULES - 1;
    return scopes.isUnscheduled(time) && !mayHaveDroppedSchedule ? 'empty' : 'unknown';
  }
  const { nextAt = Infinity } = findCurrentSchedule(record) ?? {};
  // No instance has come to this time yet, as during a downtime or a pause, or its run has not ended.
  const isAhead = time >= nextAt && record.schedules.every(({ lastRun = 0 }) => lastRun < time);
  return isAhead || entries.length > 0 ? 'missed' : 'unknown';
}

/** Whether the list has times in this span that a run may have completed without a trace. */
export function hasUnknownTimes(record: JobRecord, span: Span): boolean {
  return findOutcomes(record).some((each) => each.outcome === 'unknown' && overlaps(each, span));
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
  const timeAfter = zone === undefined ? undefined : readStoredSchedule(text, zone);
  return timeAfter ? timeAfter(span.first - 1) <= span.last : span.last < knownSince;
}

/** Whether the span lies within a range that is not done, but is known to have no scheduled time. */
export function liesBetweenRuns(record: JobRecord, span: Span): boolean {
  const range = findNotDoneSpans(record).find((each) => contains(each, span));
  const isRecorded = [...record.times, ...(record.requests ?? [])].some(({ time }) => contains(span, spanAt(time)));
  const schedule = record.schedules.find((each) => scheduleIdOf(each) === range?.schedule);
  if (!range || isRecorded || schedule?.zone === undefined) return false;
  const timeAfter = readStoredSchedule(schedule.text, schedule.zone);
  if (!timeAfter || timeAfter(span.first - 1) <= span.last) return false;
  // The scheduler has a further run if it moves a time that a change of the clocks skips.
  return range.count === undefined || range.hasMore === true || countTimes(timeAfter, range)?.count === range.count;
}

/** Whether a completion of this time can be that of another key than its failed or lost run, which is other work. */
export function mayBeOfOtherKey(copies: readonly Outcomes[], time: number): boolean {
  if (copies.every(({ severalKeysUntil = 0 }) => severalKeysUntil < time)) return false;
  return copies
    .flatMap(({ spans }) => spans)
    .some((span) => (span.outcome === 'failed' || span.outcome === 'lost') && contains(span, spanAt(time)));
}

function hasCompletedRequest({ requests = [] }: JobRecord, time: number): boolean {
  return requests.some((request) => request.time === time && request.state === 'done');
}

/** @param keptFrom the outcome of an earlier execution that still runs is unknown, until its end is stored */
function toEntrySpans(record: JobRecord, entries: readonly TimeEntry[], keptFrom: number): OutcomeSpan[] {
  return groupBy(entries, ({ time }) => String(time)).flatMap((ofTime): OutcomeSpan[] => {
    const { time, schedule } = ofTime[0]!;
    const open = ofTime.filter(({ state }) => state !== 'done');
    if (open.length === 0) return [{ ...spanAt(time), outcome: 'done' }];
    if (time >= keptFrom && open.some(({ state }) => state === 'running')) return [];
    const outcome = resultOf(open);
    const wasNotDue = isInPause(record, time) && open.every(({ executions }) => executions === 0);
    return wasNotDue ? [] : [{ ...spanAt(time), outcome, schedule, count: 1 }];
  });
}

/** A failure counts also after a further execution was interrupted, because it has left the marks of its time. */
function resultOf(open: readonly TimeEntry[]): Outcome {
  if (open.some(({ state }) => state === 'running')) return 'unknown';
  if (open.every((entry) => entry.type === 'call' && entry.cause === 'busy')) return 'unknown';
  if (open.some(hasFailure)) return 'failed';
  if (open.some(({ executions }) => executions > 0)) return 'lost';
  return open.some(({ state }) => state === 'skipped') ? 'skipped' : 'missed';
}

function findRequestSpans(record: JobRecord): OutcomeSpan[] {
  const { requests = [], outcomes } = record;
  const current = findCurrentSchedule(record);
  return requests.flatMap(({ time, state }): OutcomeSpan[] => {
    if (state === 'done' || state === 'resolved') return [{ ...spanAt(time), outcome: state }];
    if (state !== 'failed' && state !== 'lost') return [];
    const known = outcomes?.spans.find((span) => contains(span, spanAt(time)));
    const schedule = known?.schedule ?? (current && scheduleIdOf(current));
    // A request has its own warning.
    return [{ ...spanAt(time), outcome: state, schedule, count: 1, isNamed: true }];
  });
}

/** Returns the time that an operator has resolved last, and the pauses that have ended. */
function findDecidedSpans(record: JobRecord): OutcomeSpan[] {
  const { requests = [], decision } = record;
  const resolved = decision?.kind === 'resolved' ? [spanAt(decision.time)] : [];
  // A request that the record has dropped may have completed a time of an earlier pause.
  const knownFrom = requests.length < MOST_REQUESTS ? 0 : requests[0]!.requestedAt;
  const pauses = pausedSpansOf(record).filter(
    ({ first, last }) => knownFrom <= last && first <= last && last < Infinity,
  );
  return [
    ...resolved.map((span): OutcomeSpan => ({ ...span, outcome: 'resolved' })),
    ...pauses.map((span): OutcomeSpan => ({ ...span, outcome: 'paused' })),
  ];
}

function findGivenUpSpans({ ledger }: JobRecord): OutcomeSpan[] {
  return (ledger?.open ?? [])
    .filter(({ isSummary }) => !isSummary)
    .map(({ first, last, result, schedule, count, hasMore }) => ({
      first,
      last,
      outcome: result,
      schedule,
      count,
      hasMore,
    }));
}

import { groupBy } from '../../common/group-by.js';
import { JOB_KINDS } from '../job-kind.js';
import { findTimeWithSeveralKeys } from './changing-keys.js';
import {
  findCurrentSchedule,
  hasCommonTimes,
  isInPause,
  MOST_REQUESTS,
  pausedSpansOf,
  scheduleIdOf,
  type JobRecord,
  type RequestedRun,
} from './job-record.js';
import { contains, spanAt } from './span.js';
import { mergeOutcomes, overlay } from './outcome-merge.js';
import { Scopes } from './outcome-scopes.js';
import { isNotDone } from './outcomes.js';
import type { Outcome, Outcomes, OutcomeSpan } from './outcomes.js';
import { hasFailure, tokenOf, type TimeEntry } from './time-entry.js';

/* Turns the entries, requests and decisions of a record into outcomes, which outlast them. */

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
  const all = [...copies, { keptFrom: 0, spans, severalKeysUntil }];
  const scopes = new Scopes(record.schedules);
  const merged = mergeOutcomes(all, record.forgottenAt, scopes);
  if (!merged) return undefined;
  const lasting = all
    .flatMap((copy) => copy.spans)
    .filter((span) => span.last < merged.keptFrom && correctsLedger(record, span));
  return { ...merged, spans: [...overlay(lasting, scopes), ...merged.spans] };
}

/** The ledger knows no doubt, and would call the time failed or lost again once its outcome is dropped. */
function correctsLedger({ ledger }: JobRecord, span: OutcomeSpan): boolean {
  return span.token !== undefined && (ledger?.open ?? []).some((open) => !open.isSummary && contains(open, span));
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

/** Returns the outcomes of completions that are found late, unless they can be other work. */
export function toLateCompletions(copies: readonly Outcomes[], times: readonly number[]): OutcomeSpan[] {
  return times.filter((time) => !mayBeOfOtherKey(copies, time)).map((time) => ({ ...spanAt(time), outcome: 'done' }));
}

/** Whether a completion of this time can be that of another key than its failed or lost run, which is other work. */
function mayBeOfOtherKey(copies: readonly Outcomes[], time: number): boolean {
  if (copies.every(({ severalKeysUntil = 0 }) => severalKeysUntil < time)) return false;
  return copies
    .flatMap(({ spans }) => spans)
    .filter(({ outcome, token }) => outcome === 'failed' || outcome === 'lost' || token !== undefined)
    .some((span) => contains(span, spanAt(time)));
}

/** @param keptFrom the outcome of an earlier execution that still runs is unknown, until its end is stored */
export function toEntrySpans(record: JobRecord, entries: readonly TimeEntry[], keptFrom: number): OutcomeSpan[] {
  return groupBy(entries, ({ time }) => String(time)).flatMap((ofTime): OutcomeSpan[] => {
    const { time, schedule } = ofTime[0]!;
    const open = ofTime.filter(({ state }) => state !== 'done');
    if (open.length === 0) return [{ ...spanAt(time), outcome: 'done' }];
    if (time >= keptFrom && open.some(({ state }) => state === 'running')) return [];
    const outcome = resultOf(open);
    const wasNotDue = isInPause(record, time) && open.every(({ executions }) => executions === 0);
    const tokens = open.filter(({ type }) => type === 'method').map(tokenOf);
    const order = tokens.length > 0 && hasHadDoubt(record, time) && { token: Math.max(...tokens) };
    return wasNotDue ? [] : [{ ...spanAt(time), outcome, schedule, count: 1, ...order }];
  });
}

/** A failure counts also after a further execution was interrupted, because it has left the marks of its time. */
function resultOf(open: readonly TimeEntry[]): Outcome {
  if (open.some(({ state }) => state === 'running')) return 'unknown';
  if (open.some(mayHaveEndedUnseen)) return 'unknown';
  if (open.every((entry) => entry.type === 'call' && entry.cause === 'busy')) return 'unknown';
  if (open.some(hasFailure)) return 'failed';
  if (open.some(({ executions }) => executions > 0)) return 'lost';
  return open.some(({ state }) => state === 'skipped') ? 'skipped' : 'missed';
}

function mayHaveEndedUnseen(run: TimeEntry | RequestedRun): boolean {
  return run.state === 'lost' && 'isInDoubt' in run && run.isInDoubt === true;
}

/** Only the results of such a time get a token, because spans with different tokens can't be joined. */
function hasHadDoubt({ times, requests = [], outcomes }: JobRecord, time: number): boolean {
  return (
    [...times, ...requests].some((run) => run.time === time && mayHaveEndedUnseen(run)) ||
    (outcomes?.spans ?? []).some(({ first, token }) => first === time && token !== undefined)
  );
}

export function findRequestSpans(record: JobRecord): OutcomeSpan[] {
  const { requests = [], outcomes } = record;
  const current = findCurrentSchedule(record);
  return requests.flatMap((request): OutcomeSpan[] => {
    const { time, state, token } = request;
    if (state === 'done' || state === 'resolved') return [{ ...spanAt(time), outcome: state }];
    if (state !== 'failed' && state !== 'lost') return [];
    const known = outcomes?.spans.find((span) => contains(span, spanAt(time)));
    const schedule = known?.schedule ?? (current && scheduleIdOf(current));
    const outcome = mayHaveEndedUnseen(request) ? 'unknown' : state;
    const order = hasHadDoubt(record, time) && { token };
    // A request has its own warning.
    return [{ ...spanAt(time), outcome, schedule, count: 1, isNamed: true, ...order }];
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

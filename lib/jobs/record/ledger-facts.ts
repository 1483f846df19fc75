import { JOB_KINDS } from '../job-kind.js';
import { toGapOutcomes, type Gap } from './earlier-registration.js';
import {
  currentScheduleOf,
  enclosesBacklog,
  findCurrentSchedule,
  isInPause,
  scheduleIdOf,
  type JobRecord,
} from './job-record.js';
import { mergeLedgers, type Ledger, type OpenSpan } from './ledger.js';
import { isClosed, isDoneOrResolved } from './past-runs.js';
import { contains, overlaps, spanAt } from './span.js';
import { isOfDowntime, isWaiting, type TimeEntry } from './time-entry.js';

/** Returns the span for the time of an entry that is not completed. */
export function toOpenSpan({ time, schedule, state, executions }: TimeEntry): OpenSpan {
  const interruption = executions > 0 ? 'lost' : 'missed';
  return { ...spanAt(time), schedule, result: state === 'failed' ? state : interruption, executions, count: 1 };
}

/** Returns the times of the gap that have no entry. An instance that has the job counts them. */
export function toMissedSpans(record: JobRecord, gap: Gap): OpenSpan[] {
  const missed = gap.earlier.catchesUpAll ? toGapOutcomes(record, gap) : [];
  return missed.map(({ first, last, schedule }) => ({
    first,
    last,
    schedule: schedule!,
    result: 'missed',
    executions: 0,
  }));
}

/**
 * Merges the copies of a ledger, and adds what the record knows, before it drops its entries.
 * @param keptFrom the record drops the earlier entries. Those that are not completed or resolved become open.
 */
export function toLedger(record: JobRecord, copies: readonly Ledger[], keptFrom: number): Ledger | undefined {
  const isKnown = ({ first }: OpenSpan): boolean =>
    copies.some(({ open, closed }) => [...open, ...closed].some((span) => overlaps(span, spanAt(first))));
  const leaving = findCurrentSchedule(record)?.catchesUpAll ? record.times.filter(({ time }) => time < keptFrom) : [];
  const dropped = leaving.flatMap((entry) => toDroppedSpans(record, entry, keptFrom)).filter((span) => !isKnown(span));
  if (copies.length === 0 && dropped.length === 0) return undefined;
  const open = [...copies.flatMap((copy) => copy.open), ...dropped];
  const ended = [{ first: 0, last: record.forgottenAt }, ...findClosedTimes(record, open).map(spanAt)];
  const closed = ended.filter((each) => open.some((span) => overlaps(span, each)));
  return mergeLedgers([...copies, { open: dropped, closed }], record.settledBefore);
}

/** Returns the open times that a dropped entry stands for: its own, and those of its backlog up to the next entry. */
function toDroppedSpans(record: JobRecord, entry: TimeEntry, keptFrom: number): OpenSpan[] {
  // Another schedule can skip a time because a run of this one has the key, and does the work of that period.
  const isOfOther = entry.executions === 0 && entry.schedule !== scheduleIdOf(currentScheduleOf(record));
  if (entry.backlog === undefined || (isOfOther && !isOfDowntime(entry))) return [];
  const isOpen = !isDoneOrResolved(record, entry) && !isInPause(record, entry.time);
  const own = isOpen ? [toOpenSpan(entry)] : [];
  const next = record.times.find(({ time }) => time > entry.time);
  if (!next || !enclosesBacklog(record, entry, next)) return own;
  const last = next.time - 1;
  if (isOpen && entry.executions === 0) return [{ ...toOpenSpan(entry), last, count: undefined }];
  // A later registration can drop a backlog right after one of its runs, before the next time has an entry.
  const isRestDropped = isWaiting(next) && next.time < keptFrom;
  return isRestDropped ? [...own, { ...toOpenSpan(next), first: entry.time + 1, last, count: undefined }] : own;
}

/** Returns the given-up times that are closed by now. Each completion or decision passes a merge as a single time. */
function findClosedTimes(record: JobRecord, open: readonly OpenSpan[]): number[] {
  const { label, times, requests = [], decision, outcomes: { spans = [], severalKeysUntil = 0 } = {} } = record;
  const findOpen = (time: number): OpenSpan | undefined => open.find((span) => contains(span, spanAt(time)));
  // Without its entries, the completion of a time can be that of another call or key than the one that was given up.
  const isOfWholeRun = (time: number): boolean =>
    !JOB_KINDS[label.kind].isLoop && (time > severalKeysUntil || findOpen(time)?.result === 'missed');
  const recent = [...times, ...requests, ...(decision ? [decision] : [])].map(({ time }) => time);
  const stored = spans.filter(({ first, last }) => first === last && isOfWholeRun(first)).map(({ first }) => first);
  return [...new Set([...recent, ...stored])].filter((time) => findOpen(time) && isClosed(record, time));
}

import { groupBy } from '../../common/group-by.js';
import {
  findTimesOfUnseenSchedule,
  inRegisteredBacklog,
  joinRegistrations,
  toGapOutcomes,
  type Gap,
} from './earlier-registration.js';
import {
  CLOCK_TOLERANCE_MS,
  findCurrentSchedule,
  findTime,
  MOST_REQUESTS,
  MOST_SCHEDULES,
  MOST_RANGE_RETRIES,
  REQUEST_STATES,
  type JobRecord,
  type RecordedSchedule,
  type RecordPart,
  type RequestedRun,
  type RangeRetry,
} from './job-record.js';
import { toLedger, toMissedSpans } from './ledger-facts.js';
import type { Ledger } from './ledger.js';
import { toLateCompletions, toOutcomes, toSpansOfDroppedEntries } from './outcome-facts.js';
import { concatOutcomes } from './outcome-merge.js';
import { Scopes } from './outcome-scopes.js';
import type { Outcomes, OutcomeSpan } from './outcomes.js';
import { isDoneOrResolved, isHandled } from './past-runs.js';
import { firstKeyOf, isFinalFailure, isWaiting, orderOf, RUN_STATES, type TimeEntry } from './time-entry.js';

const MOST_PAST_TIMES = 5;
/** A backlog also needs the first and the last of its waiting times, and of those that it has given up. */
const MOST_PAST_TIMES_WITH_BACKLOG = 12;
const MOST_FUTURE_TIMES = 3;
const MOST_CALLS = 5;
/** The most runs with different keys for one scheduled time that are reported and repeated separately. */
const MOST_KEYS = 5;
/** Stands for the calls for which the record has no room. */
export const FURTHER_CALLS = '…';

/** Returns the record with the facts of all parts. It keeps the id of `record`. */
export function merge(record: JobRecord, parts: readonly RecordPart[], now: number): JobRecord {
  const all = [record, ...parts];
  const { merged, gaps } = mergeFacts(record, all, now);
  const missed = gaps.flatMap((gap) => toMissedSpans(merged, gap));
  const ledgers = all.flatMap((part) => part.ledger ?? []);
  if (missed.length > 0) ledgers.push({ open: missed, closed: [] });
  const outcomes = all.flatMap((part) => part.outcomes ?? []);
  const late = toLateCompletions(outcomes, findLateCompletions(all, merged.settledBefore));
  // The late completions and the gaps come first, because the times of an unseen schedule depend on them.
  outcomes.push({ keptFrom: 0, spans: [...late, ...gaps.flatMap((gap) => toGapOutcomes(merged, gap))] });
  outcomes.push({ keptFrom: 0, spans: findTimesOfUnseenSchedule(merged, outcomes) });
  // `compact` merges the ledgers and the outcomes last, but must know before that which times are closed.
  const ledger = { open: [], closed: ledgers.flatMap(({ closed }) => closed) };
  return compact({ ...merged, ledger, outcomes: concatOutcomes(outcomes) }, ledgers, outcomes, now);
}

/** The merged record has no `ledger` and no `outcomes` yet. */
function mergeFacts(record: JobRecord, all: readonly RecordPart[], now: number): { merged: JobRecord; gaps: Gap[] } {
  const times = all.flatMap((part) => part.times ?? []);
  const present = (at = 0): number => (at > now + CLOCK_TOLERANCE_MS ? 0 : at);
  const latestTime = (field: 'forgottenAt' | 'settledBefore'): number =>
    Math.max(...all.map((part) => present(part[field])));
  const [forgottenAt, settledBefore] = [latestTime('forgottenAt'), latestTime('settledBefore')];
  const latestFact = <Name extends 'success' | 'durations' | 'decision' | 'pause' | 'obstacle'>(
    name: Name,
  ): JobRecord[Name] => {
    const facts = all.flatMap((part) => part[name] ?? []).filter(({ at }) => present(at) >= Math.max(forgottenAt, 1));
    return highest(facts, ({ at }) => [at]) as JobRecord[Name];
  };
  const labels = all.flatMap((part) => part.label ?? []);
  const label = highest(labels, ({ at }) => [present(at)])!;
  const schedules = all
    .flatMap((part) => part.schedules ?? [])
    .map((schedule) => (present(schedule.seenAt) === 0 ? { ...schedule, seenAt: 0 } : schedule));
  const requests = all.flatMap((part) => part.requests ?? []);
  const hasChangingKey = labels.some((each) => each.hasChangingKey) || undefined;
  const registrations = groupBy(
    schedules.filter(({ seenAt }) => seenAt >= forgottenAt),
    ({ text, zone }) => `${text}\n${zone}`,
  ).map(mergeCopiesOfSchedule);
  const gaps = registrations.flatMap((registration) => registration.gaps);
  // A later registration can't have reported the entries of an earlier one, so they enter the ledger when they are dropped.
  const isUnreported = (time: number): boolean =>
    gaps.some(
      ({ until }) => all.every(({ settledBefore: limit = 0 }) => limit <= time || limit >= until) && time < until,
    );
  const current = withFewSchedules(registrations.map(({ schedule }) => schedule));
  const merged: JobRecord = {
    label: {
      ...label,
      at: present(label.at),
      id: record.label.id,
      variant: record.label.variant,
      hasChangingKey,
    },
    schedules: current,
    times: mergeTimes(
      times.filter(({ time, at }) => (time >= settledBefore || isUnreported(time)) && at >= forgottenAt),
      hasChangingKey,
    ).map((entry) => inRegisteredBacklog(entry, current)),
    settledBefore,
    forgottenAt,
    success: latestFact('success'),
    durations: latestFact('durations'),
    decision: latestFact('decision'),
    pause: latestFact('pause'),
    requests: mergeRequests(
      requests.filter(({ requestedAt }) => requestedAt >= forgottenAt),
      times,
      all.flatMap((part) => part.outcomes ?? []),
      new Scopes(current),
    ),
    rangeRetries: mergeRangeRetries(
      all.flatMap((part) => part.rangeRetries ?? []).filter(({ requestedAt }) => requestedAt >= forgottenAt),
    ),
    obstacle: latestFact('obstacle'),
  };
  return { merged, gaps };
}

/** An instance can store a completion only after another one has settled its time, as after an outage. */
function findLateCompletions(all: readonly RecordPart[], settledBefore: number): number[] {
  return all
    .flatMap((part) => part.times ?? [])
    .flatMap(({ type, state, time }) => (type === 'method' && state === 'done' && time < settledBefore ? time : []));
}

interface Registration {
  readonly schedule: RecordedSchedule;
  readonly gaps: readonly Gap[];
}

function mergeCopiesOfSchedule(copies: readonly RecordedSchedule[]): Registration {
  const lastRun = Math.max(...copies.map((copy) => copy.lastRun ?? 0)) || undefined;
  // Only the first registration sets this field.
  const knownSince = latestOf(copies.filter((copy) => copy.knownSince !== undefined))?.knownSince;
  return withEarlierRegistrations({ ...latestOf(copies)!, lastRun, knownSince }, copies);
}

/** Each instance can have registered the job again, so there can be several earlier registrations. */
function withEarlierRegistrations(later: RecordedSchedule, copies: readonly RecordedSchedule[]): Registration {
  const earlier = latestOf(copies.filter(({ since, seenAt }) => seenAt > 0 && since < (later.knownSince ?? 0)));
  if (!earlier || earlier.since >= later.since) return { schedule: later, gaps: [] };
  const joined = joinRegistrations(earlier, later);
  const others = copies.filter(({ since }) => since < earlier.since);
  const { schedule, gaps } = withEarlierRegistrations(joined.schedule, others);
  return { schedule, gaps: [joined.gap, ...gaps] };
}

function latestOf(copies: readonly RecordedSchedule[]): RecordedSchedule | undefined {
  return highest(copies, ({ seenAt, knownSince = Infinity }) => [seenAt, -knownSince]);
}

function withFewSchedules(all: readonly RecordedSchedule[]): RecordedSchedule[] {
  const schedules = all.toSorted((one, other) => other.seenAt - one.seenAt || compareFields(one, other));
  // Short-lived schedules, such as those of canaries, must not push out the schedule that does the work.
  const working = highest(schedules, ({ lastRun = 0, seenAt }) => [lastRun, seenAt]);
  return schedules.filter((schedule, index) => index < MOST_SCHEDULES - 1 || schedule === working);
}

function mergeRequests(
  copies: readonly RequestedRun[],
  times: readonly TimeEntry[],
  outcomes: readonly Outcomes[],
  scopes: Scopes,
): RequestedRun[] | undefined {
  if (copies.length === 0) return undefined;
  // A copy lacks a flag if its writer has not learned that fact, or is a release that does not know the field.
  const rankOf = ({ requestedAt, state, evenIfPaused = false }: RequestedRun): number[] => [
    requestedAt,
    REQUEST_STATES.indexOf(state),
    Number(evenIfPaused),
  ];
  return groupBy(copies, ({ time }) => String(time))
    .map((same) => withDoubtOfCopies(highest(same, rankOf)!, same))
    .map((request) => (isAnswered(request, times, outcomes, scopes) ? { ...request, state: 'done' as const } : request))
    .sort((one, other) => one.requestedAt - other.requestedAt || one.time - other.time)
    .slice(-MOST_REQUESTS);
}

/** An operator can ask for a time that `catchUp` has yet to start. The run that completes it first is the only one. */
function isAnswered(
  request: RequestedRun,
  times: readonly TimeEntry[],
  outcomes: readonly Outcomes[],
  scopes: Scopes,
): boolean {
  const { time, state, requestedAt, ifIncomplete } = request;
  if (state !== 'waiting') return false;
  const isLaterSuccess = (entry: TimeEntry): boolean =>
    entry.time === time && entry.state === 'done' && entry.at > requestedAt;
  const isCompletion = (span: OutcomeSpan): boolean => span.outcome === 'done' && scopes.speaksFor(span, time);
  return (
    times.some(isLaterSuccess) || (ifIncomplete === true && outcomes.some(({ spans }) => spans.some(isCompletion)))
  );
}

function mergeRangeRetries(copies: readonly RangeRetry[]): RangeRetry[] | undefined {
  if (copies.length === 0) return undefined;
  return groupBy(copies, ({ requestedAt, first, last }) => `${requestedAt} ${first} ${last}`)
    .map((same) => highest(same, ({ endedAt = 0, delayedUntil = 0 }) => [endedAt, delayedUntil])!)
    .sort((one, other) => one.requestedAt - other.requestedAt || one.first - other.first || one.last - other.last)
    .slice(-MOST_RANGE_RETRIES);
}

function mergeTimes(copies: readonly TimeEntry[], hasChangingKey: boolean | undefined): TimeEntry[] {
  const rankOf = (entry: TimeEntry): number[] => [
    orderOf(entry),
    RUN_STATES.indexOf(entry.state),
    entry.executions,
    entry.at,
  ];
  return groupBy(copies, (entry) => (entry.type === 'call' ? `${entry.time} ${entry.key}` : String(entry.time)))
    .flatMap((same) => (hasChangingKey ? splitByFirstKey(same) : [same]))
    .map((same) => withDoubtOfCopies(highest(same, rankOf)!, same))
    .sort((one, other) => one.time - other.time || one.at - other.at || compareFields(one, other));
}

/** An instance that has not seen the loss of data can call the run lost. */
function withDoubtOfCopies<Run extends TimeEntry | RequestedRun>(run: Run, copies: readonly Run[]): Run {
  const isInDoubt = copies.some(
    (copy) => 'isInDoubt' in copy && copy.isInDoubt && 'token' in run && copy.token === run.token,
  );
  return isInDoubt ? { ...run, isInDoubt } : run;
}

/** An entry without a key says that no run is known, so it counts only while no two runs have different keys. */
function splitByFirstKey(copies: TimeEntry[]): TimeEntry[][] {
  const keys = [...new Set(copies.flatMap((entry) => firstKeyOf(entry) ?? []))].sort();
  if (keys.length < 2) return [copies];
  return keys.slice(0, MOST_KEYS).map((key) => copies.filter((entry) => firstKeyOf(entry) === key));
}

/** Keeps the record small, however long the job runs or fails. */
function compact(record: JobRecord, ledgers: readonly Ledger[], outcomes: readonly Outcomes[], now: number): JobRecord {
  const entries = withFewCalls(withoutRepeatedCalls(record));
  const past = withoutInnerMisses(
    record,
    entries.filter(({ time }) => time <= now),
  );
  const future = entries.filter(({ time }) => time > now);
  const lastStart = past.findLast(({ executions }) => executions > 0);
  const firstNeeded = lastStart && past.find((entry) => entry === lastStart || !isDoneOrResolved(record, entry));
  const mostTimes = findCurrentSchedule(record)?.catchesUpAll ? MOST_PAST_TIMES_WITH_BACKLOG : MOST_PAST_TIMES;
  const settledBefore = Math.max(record.settledBefore, firstNeeded?.time ?? 0, nthLastTime(past, mostTimes));
  const firstFuture = nthLastTime(future, MOST_FUTURE_TIMES);
  const times = [
    ...past.filter(({ time }) => time >= settledBefore),
    ...future.filter(({ time }) => time >= firstFuture),
  ];
  // In an outage, a loop has an entry for each of its times, and no span.
  const innerMisses = entries.filter((entry) => entry.time <= now && !past.includes(entry));
  const dropped = { keptFrom: 0, spans: toSpansOfDroppedEntries(record, innerMisses, outcomes) };
  const ledger = toLedger({ ...record, times: entries }, ledgers, settledBefore);
  return {
    ...record,
    times,
    settledBefore,
    ledger,
    outcomes: toOutcomes({ ...record, times: entries, ledger }, [...outcomes, dropped], settledBefore),
  };
}

/** Returns 0 unless there are more times than `count`. */
function nthLastTime(entries: readonly TimeEntry[], count: number): number {
  const times = [...new Set(entries.map(({ time }) => time))];
  return times.length > count ? times.at(-count)! : 0;
}

/** The first and the last of successive times without a run stand for all of them. */
function withoutInnerMisses(record: JobRecord, entries: readonly TimeEntry[]): TimeEntry[] {
  return entries.filter((entry, index) => {
    const isMiss = (other: TimeEntry | undefined): boolean =>
      other?.executions === 0 &&
      other.schedule === entry.schedule &&
      other.backlog === entry.backlog &&
      (entry.backlog === undefined || isWaiting(other) === isWaiting(entry)) &&
      !isHandled(record, other.time);
    return ![entries[index - 1], entry, entries[index + 1]].every(isMiss);
  });
}

/** Drops the calls of earlier executions of a loop, because a new execution repeats them. Final failures stay. */
function withoutRepeatedCalls(record: JobRecord): TimeEntry[] {
  return record.times.filter(
    (entry) =>
      entry.type !== 'call' ||
      isFinalFailure(entry) ||
      entry.executions >= (findTime(record, entry.time)?.executions ?? 0),
  );
}

function withFewCalls(entries: readonly TimeEntry[]): TimeEntry[] {
  return groupBy(entries, ({ time }) => String(time)).flatMap((ofTime) => {
    const calls = ofTime.filter((entry) => entry.type === 'call');
    const further = calls.filter(({ key }) => key !== FURTHER_CALLS).slice(MOST_CALLS);
    const kept = ofTime.filter((entry) => entry.type !== 'call' || !further.includes(entry));
    const unsettled = further.find(isFinalFailure) ?? further.find(({ state }) => state !== 'done');
    if (!unsettled || calls.some(({ key }) => key === FURTHER_CALLS)) return kept;
    return [...kept, { ...unsettled, key: FURTHER_CALLS, mark: undefined }];
  });
}

/** Returns the item with the highest rank, compared number by number. All instances break a tie in the same way. */
function highest<T extends object>(items: readonly T[], rankOf: (item: T) => readonly number[]): T | undefined {
  const ranked = items.map((item) => ({ item, rank: rankOf(item) }));
  const compare = (one: (typeof ranked)[number], other: typeof one): number => {
    const index = one.rank.findIndex((value, position) => value !== other.rank[position]);
    return index < 0 ? compareFields(one.item, other.item) : one.rank[index]! - other.rank[index]!;
  };
  return ranked.length === 0 ? undefined : ranked.reduce((best, each) => (compare(each, best) > 0 ? each : best)).item;
}

/** Gives an arbitrary order that does not depend on the order of the fields. */
function compareFields(one: object, other: object): number {
  const differing = [...Object.keys(one), ...Object.keys(other)].filter(
    (name) => Reflect.get(one, name) !== Reflect.get(other, name),
  );
  const [name] = differing.sort();
  if (name === undefined) return 0;
  return String(Reflect.get(one, name)) > String(Reflect.get(other, name)) ? 1 : -1;
}

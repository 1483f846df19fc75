import { groupBy } from '../../common/group-by.js';
import type { SharedLogs } from '../../stores/support/shared-logs.js';
import { shortHash, type JobLabel } from '../job-identity.js';
import { isJobKind } from '../job-kind.js';
import {
  emptyRecord,
  findCurrentSchedule,
  recordIdOf,
  type JobRecord,
  type ScheduleName,
} from '../record/job-record.js';
import { merge } from '../record/record-merge.js';
import { importHistory } from './earlier-releases.js';
import { compareEvents, keyOf, readEvents, type JobEvent, type JobEvents, type StoredEvent } from './job-events.js';
import { decodeRecord, isRecordLog, ledgerLogOf, rangeRetryLogOf } from './record-format.js';
import { inSlices } from './slices.js';

/** The data that the logs have about one job. */
export interface StoredJob {
  /** Includes the records of its former ids, and the history of earlier releases. */
  readonly record: JobRecord;
  /** The records that the store has for it. */
  readonly copies: readonly JobRecord[];
  /** Its events in the shared logs, including those from before an operator removed the job. */
  readonly events: JobEvents;
}

/** A job of this instance. */
export interface ExpectedJob {
  readonly job: JobLabel;
  readonly schedule: ScheduleName;
}

/** The fields that identify the job of an event, of a record, or of a job of this instance. */
type Trace = Pick<JobEvent, 'id' | 'key' | 'schedule' | 'mode' | 'run'> & {
  readonly name: string;
  readonly event?: StoredEvent;
  readonly copy?: JobRecord;
  readonly expected?: ExpectedJob;
};

/** Returns the entries of the log of a record, and those of its ledger and its range retries. */
export function entriesOfRecord(logs: SharedLogs, recordLog: string): string[] {
  return [recordLog, ledgerLogOf(recordLog), rangeRetryLogOf(recordLog)].flatMap((log) => logs.get(log) ?? []);
}

/** Returns undefined if the entries have no record. */
export function readRecord(entries: readonly string[], now: number): JobRecord | undefined {
  const parts = decodeRecord(entries);
  const label = parts.find((part) => part.label)?.label;
  return label && merge(emptyRecord(label), parts, now);
}

/**
 * Returns each job of the logs, and each expected one.
 * @param findExpected gets the ids, names and keys in the logs. Only a job with one of them can own a part of the logs.
 */
export async function readJobs(
  logs: SharedLogs,
  findExpected: (traits: readonly string[]) => readonly ExpectedJob[],
  now: number,
): Promise<StoredJob[]> {
  const recordLogs = [...logs].filter(([log]) => isRecordLog(log));
  const copies = await inSlices(recordLogs, (slice) =>
    slice.flatMap(([log]) => readRecord(entriesOfRecord(logs, log), now) ?? []),
  );
  const events = await inSlices(
    [...logs].filter(([log]) => !isRecordLog(log)),
    (slice) => readEvents(new Map(slice)),
  );
  const traceOf = ({ id, name, key, kind }: JobLabel, schedule = ''): Trace => ({
    id,
    name,
    key,
    schedule,
    mode: kind === 'cron' ? undefined : kind,
  });
  const stored = [
    ...copies.map((copy) => ({ ...traceOf(copy.label, findCurrentSchedule(copy)?.text), copy })),
    ...events.sort(compareEvents).map((event) => ({ ...event, event })),
  ];
  const expectedJobs = findExpected(stored.flatMap((trace) => traitsOf({ ...trace, key: keyOf(trace) })));
  const traces = [
    ...expectedJobs.map((expected) => ({ ...traceOf(expected.job, expected.schedule.text), expected })),
    ...stored,
  ];
  return inSlices(groupById(traces), (families) =>
    families.flatMap(splitByVariant).map((job) => toStoredJob(job, now)),
  );
}

export function traitsOf({ id, name, key }: Pick<Trace, 'id' | 'name' | 'key'>): string[] {
  return [id, name, key].flatMap((trait) => trait || []);
}

function toStoredJob(traces: readonly Trace[], now: number): StoredJob {
  const expected = traces.find((trace) => trace.expected)?.expected;
  const copies = traces.flatMap(({ copy }) => copy ?? []).sort((one, other) => other.label.at - one.label.at);
  const all = traces.flatMap(({ event }) => event ?? []).sort(compareEvents);
  const found = expected?.job ?? copies[0]?.label ?? labelOf(all);
  const hasChangingKey = copies.some(({ label }) => label.hasChangingKey);
  const stored = merge(emptyRecord(hasChangingKey ? { ...found, variant: undefined } : found), copies, now);
  const forgetting = all.findLastIndex(({ type }) => type === 'forgotten');
  // Without a record, the history of any release is all that is left.
  const unrecorded = all.slice(Math.max(0, forgetting)).filter(({ recorded }) => !recorded || copies.length === 0);
  const schedules = [...(expected ? [expected.schedule] : []), ...stored.schedules];
  const imported = unrecorded.length > 0 ? [importHistory(unrecorded, stored, schedules, now)] : [];
  return { record: merge(stored, imported, now), copies, events: all };
}

function labelOf(events: JobEvents): JobLabel {
  const { name, id = shortHash(name), variant, mode } = events.findLast((event) => event.id) ?? events.at(-1)!;
  return { id, variant, name, kind: isJobKind(mode) ? mode : 'cron', key: events.map(keyOf).findLast(Boolean) };
}

/** Earlier releases know no variants, so the key or the schedule of an event shows to which one it belongs. */
function splitByVariant(family: readonly Trace[]): Trace[][] {
  if (family.some(({ copy, expected }) => (copy?.label ?? expected?.job)?.hasChangingKey)) return [[...family]];
  const variantOf = ({ event, copy, expected }: Trace): string | undefined =>
    (event ?? copy?.label ?? expected?.job)?.variant;
  const plain = family.filter((trace) => variantOf(trace) === undefined);
  const withVariant = family.filter((trace) => variantOf(trace) !== undefined);
  if (withVariant.length === 0) return [plain];
  const earlier = plain.filter(({ event }) => event && !event.recorded);
  const keys = new Set(earlier.map(keyOf).filter(Boolean));
  const assigned = new Set<Trace>();
  const variants = groupBy(withVariant, variantOf).map((traces) => {
    const [{ mode, schedule }] = traces as [Trace];
    const key = traces.map(keyOf).find(Boolean);
    const hasAllKeys = [...keys].every((each) => each === key);
    const own = earlier.filter((trace) =>
      mode === 'called' ? trace.schedule === schedule : hasAllKeys || keyOf(trace) === key,
    );
    for (const trace of own) assigned.add(trace);
    return [...traces, ...own];
  });
  const rest = plain.filter((trace) => !assigned.has(trace));
  return rest.some(({ event }) => !event || event.run) ? [...variants, rest] : variants;
}

/** Returns the ids under which several regions have run with changing keys. No single job can continue such an id. */
function findSharedIds(traces: readonly Trace[]): Set<string | undefined> {
  const changingIds = new Set(traces.flatMap(({ id, copy }) => (copy?.label.hasChangingKey ? id : [])));
  const firstKeys = new Map<string, string>();
  const sharedIds = new Set<string | undefined>();
  for (const { id, run } of traces) {
    if (!changingIds.has(id) || run?.scheduledAt === undefined || (run.attempt ?? 1) > 1) continue;
    const name = `${id} ${run.scheduledAt}`;
    if (!firstKeys.has(name)) firstKeys.set(name, run.key);
    if (firstKeys.get(name) !== run.key) sharedIds.add(id);
  }
  return sharedIds;
}

function groupById(traces: readonly Trace[]): Trace[][] {
  const earlierIds = new Map<string, string>();
  const firstId = (id: string): string => (earlierIds.has(id) ? firstId(earlierIds.get(id)!) : id);
  const sharedIds = findSharedIds(traces);
  const idsByTrait = new Map<string, string>();
  const found: [id: string, trace: Trace][] = [];
  // Runs come before other events without an id, because only their key reveals a job that has another name now.
  const rank = ({ id, run }: Trace): number => (id ? 0 : run ? 1 : 2);
  for (const trace of traces.toSorted((one, other) => rank(one) - rank(other))) {
    const { name, schedule, mode } = trace;
    const key = keyOf(trace);
    const [exact, ...withKey] = [
      [name, key, schedule],
      [name, key, ''],
      ['', key, schedule],
    ].map((trait) => trait.join('\n')) as [string, ...string[]];
    const [withoutKey, anyKey] = [[`${name}\n\n${schedule}`, name], `${name}\n*`];
    const traits = key === '' ? withoutKey : [exact, ...withKey, anyKey];
    const id = trace.id ?? traits.map((trait) => idsByTrait.get(trait)).find(Boolean);
    // The id changes if the job gets a name in `@Cron`, or another job gets its key.
    const sameJob = trace.id && key !== '' ? idsByTrait.get(exact) : undefined;
    const isContinued = sameJob !== undefined && !sharedIds.has(sameJob) && !sharedIds.has(id);
    if (isContinued && firstId(sameJob) !== firstId(id!)) earlierIds.set(firstId(id!), firstId(sameJob));
    for (const trait of id ? [exact, ...withKey, ...withoutKey, ...(mode === 'called' ? [anyKey] : [])] : []) {
      if (!idsByTrait.has(trait)) idsByTrait.set(trait, id!);
    }
    found.push([id ?? shortHash(name), trace]);
  }
  return groupBy(found, ([id]) => firstId(id)).map((job) => job.map(([, trace]) => trace));
}

/** Returns the ids of all records that a job has in the store, and the one that it has now. */
export function recordIdsOf({ record, copies }: StoredJob): string[] {
  return [...new Set([record, ...copies].map(({ label }) => recordIdOf(label)))];
}

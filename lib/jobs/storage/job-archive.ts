import { MAX_LOG_ENTRIES, type ArchiveQuery, type SharedLogs } from '../../stores/support/shared-logs.js';
import { JOB_KINDS } from '../job-kind.js';
import { CLOCK_TOLERANCE_MS, findCurrentSchedule, type JobRecord } from '../record/job-record.js';
import { findLastingProblems } from '../record/lasting-problems.js';
import { givenUpSpansOf } from '../record/past-runs.js';
import { EVENT_TYPES, parseEvent, type JobEventType, type JobEvents, type StoredEvent } from './job-events.js';

/*
 * In a store with an archive, each job has one log there for each type of event: `<record id>:<type>`. An entry is the
 * time in 15 digits, and the event in JSON with the name of its job.
 */

const TIME_DIGITS = 15;
/** An event can be written a little later than the record that has the same fact. */
const WRITE_DELAY_MS = 5000;
/** An event that was written much later than its time appears after this time at the latest. */
const FULL_READ_MS = 600_000;

type EventCounts = Partial<Record<JobEventType, number>>;
const ofEachType = (count: number): EventCounts => Object.fromEntries(EVENT_TYPES.map((type) => [type, count]));

/** How much of a history is read. */
const SCOPES = {
  /** Shows whether the schedule is announced. */
  schedule: { scheduled: 1, forgotten: 1 },
  /** Lets a warning describe the last run. */
  latest: ofEachType(1),
  /** Also has each error that may have to be kept. */
  failures: { ...ofEachType(1), failed: MAX_LOG_ENTRIES },
  all: ofEachType(MAX_LOG_ENTRIES),
} satisfies Record<string, EventCounts>;
export type HistoryScope = keyof typeof SCOPES;

export interface ArchivedJob {
  readonly id: string;
  readonly record: JobRecord;
  /** Includes former ids. */
  readonly recordIds: readonly string[];
  /** Its events in the shared logs. */
  readonly sharedEvents: JobEvents;
}

interface CachedHistory {
  /** If this changes, the events that were read before are of no use. */
  readonly source: string;
  /** If this changes, there can be new events. */
  readonly version: string;
  readonly readAt: number;
  readonly fullReadAt: number;
  /** Oldest first. */
  readonly logs: ReadonlyMap<string, JobEvents>;
}

export function archiveLogOf(recordId: string, type: JobEventType): string {
  return `${recordId}:${type}`;
}

export function toArchiveEntry({ type: _, ...event }: StoredEvent): string {
  return String(Math.max(0, Math.floor(event.at))).padStart(TIME_DIGITS, '0') + JSON.stringify(event);
}

/** Returns how much an instance needs of the history of a job for its own reports. Undefined if it needs none. */
export function findNeededScope(record: JobRecord, isOwn: boolean, now: number): HistoryScope | undefined {
  const { label, times, requests = [] } = record;
  const isLate = now > (findCurrentSchedule(record)?.nextAt ?? Infinity);
  const hasOpenRun =
    [...times, ...requests].some(({ state }) => state !== 'done' && state !== 'resolved') ||
    givenUpSpansOf(record).length > 0;
  if (!isLate && !hasOpenRun) return isOwn ? 'schedule' : undefined;
  // The report about a crashed run names its process, also if a later run has started since.
  const lastStart = times.findLast(({ executions }) => executions > 0)?.time ?? 0;
  if (times.some(({ time, state }) => time < lastStart && (state === 'running' || state === 'lost'))) return 'all';
  // The last events of a loop can belong to different calls.
  if (JOB_KINDS[label.kind].isLoop && hasOpenRun) return 'all';
  return isOwn && findLastingProblems(record).length > 0 ? 'failures' : 'latest';
}

/** The events that this instance has read from the archive. It asks only for new ones, and only if a record has changed. */
export class ArchiveCache {
  readonly #histories = new Map<string, CachedHistory>();

  constructor(private readonly read: (queries: readonly ArchiveQuery[]) => Promise<SharedLogs>) {}

  /** Returns the events in any order. */
  eventsOf(id: string): JobEvents {
    return [...(this.#histories.get(id)?.logs.values() ?? [])].flat();
  }

  delete(id: string): void {
    this.#histories.delete(id);
  }

  /** Must be called when this instance has written an event. */
  written(id: string, type: JobEventType): void {
    const cached = this.#histories.get(id);
    if (cached?.logs.has(archiveLogOf(id, type))) this.#histories.set(id, { ...cached, version: '' });
  }

  /** Reads what is missing of these histories, and forgets those without a scope. */
  async refresh(jobs: readonly (readonly [ArchivedJob, HistoryScope | undefined])[], now: number): Promise<void> {
    const reads = jobs.flatMap(([job, scope]) => {
      if (scope === undefined) this.delete(job.id);
      return (scope && this.#planRead(job, scope, now)) ?? [];
    });
    if (reads.length === 0) return;
    const found = await this.read(reads.flatMap(({ queries }) => queries));
    for (const { id, queries, history } of reads) {
      const logs = queries.map(({ log, type, since, count }) => {
        const earlier = (history.logs.get(log) ?? []).filter(({ at }) => at < since);
        const entries = (found.get(log) ?? []).toSorted();
        return [log, [...earlier, ...entries.flatMap((entry) => fromArchiveEntry(entry, type))].slice(-count)] as const;
      });
      this.#histories.set(id, { ...history, logs: new Map(logs) });
    }
  }

  #planRead(
    { id, record, recordIds, sharedEvents }: ArchivedJob,
    scope: HistoryScope,
    now: number,
  ): PlannedRead | undefined {
    // Events that leave the shared logs arrive in the archive with their old times.
    const source = JSON.stringify([scope, recordIds, sharedEvents.length, sharedEvents[0]?.at]);
    const { version, changedAt } = describeChanges(record, scope);
    const last = this.#histories.get(id);
    const isUsable = last?.source === source && (scope !== 'all' || now - last.fullReadAt < FULL_READ_MS);
    const cached = isUsable ? last : undefined;
    if (cached?.version === version && cached.readAt > changedAt + WRITE_DELAY_MS) return undefined;
    const counts = Object.entries(SCOPES[scope]) as [JobEventType, number][];
    const since = cached ? Math.max(0, cached.readAt - CLOCK_TOLERANCE_MS) : 0;
    const queries = recordIds.flatMap((each) =>
      counts.map(([type, count]) => ({ log: archiveLogOf(each, type), type, since, count })),
    );
    const history = {
      source,
      version,
      readAt: now,
      fullReadAt: cached?.fullReadAt ?? now,
      logs: cached?.logs ?? new Map(),
    };
    return { id, queries, history };
  }
}

interface PlannedRead {
  readonly id: string;
  readonly queries: readonly (ArchiveQuery & { readonly type: JobEventType })[];
  /** Has the events that are known before the read. */
  readonly history: CachedHistory;
}

/** Returns the facts of the record that come with an event of this scope, and the time of the latest one. */
function describeChanges(record: JobRecord, scope: HistoryScope): { version: string; changedAt: number } {
  const { label, schedules, forgottenAt, times, requests = [], decision } = record;
  const runs = [...times, ...requests];
  const registeredAt = Math.max(forgottenAt, ...schedules.map(({ since }) => since));
  if (scope === 'schedule')
    return { version: `${findCurrentSchedule(record)?.text} ${registeredAt}`, changedAt: registeredAt };
  // The calls of a running loop write events, and leave the record as it is.
  const isLooping = JOB_KINDS[label.kind].isLoop && runs.some(({ state }) => state === 'running');
  const changedAt = isLooping ? Infinity : Math.max(registeredAt, decision?.at ?? 0, ...runs.map(({ at }) => at));
  return { version: JSON.stringify(record), changedAt };
}

function fromArchiveEntry(entry: string, type: JobEventType): StoredEvent[] {
  return parseEvent(entry.slice(TIME_DIGITS)).flatMap((event) =>
    'name' in event && typeof event.name === 'string' ? { ...event, name: event.name, type } : [],
  );
}

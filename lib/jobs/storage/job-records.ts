import { LONGEST_MS } from '../../common/duration.js';
import type { JobLabel } from '../job-identity.js';
import { emptyRecord, isPaused, recordIdOf, type JobRecord } from '../record/job-record.js';
import { emptied, type Transition } from '../record/job-transitions.js';
import { merge } from '../record/record-merge.js';
import type { JobEvents, StoredEvent } from './job-events.js';
import { KEEP_OVERDUE_MS, type JobHistory } from './job-history.js';
import { encodeRecord, recordLogOf } from './record-format.js';
import { readJobs, readRecord, recordIdsOf, type ExpectedJob } from './stored-jobs.js';

/** What this instance knows about a job. */
export interface KnownJob {
  readonly id: string;
  /** Can have facts that the store lacks, because a write has failed or the store has lost them. */
  readonly record: JobRecord;
  /** As they were at the last `load`. */
  readonly events: JobEvents;
  /** The time of the store before the record was last read. */
  readonly readAt: number;
}

interface Slot {
  id: string;
  record: JobRecord;
  events: JobEvents;
  readAt: number;
  /** Includes former ids. */
  recordIds: readonly string[];
  /** The entries that the record in the store would be written as. Undefined if the store has none. */
  stored: string | undefined;
  /** Counts the writes that have ended. A read says nothing about those that end after it was sent. */
  writes: number;
  saving: Promise<void>;
  /** A record that is read every few seconds has rarely changed. */
  lastRead?: { readonly text: string; readonly record: JobRecord | undefined };
  lastEnd?: StoredEvent | undefined;
}

/** The records of all jobs. The methods that wait for the store throw `LockUnavailableError`. */
export class JobRecords {
  readonly #slots = new Map<string, Slot>();

  /** @param expectedJobs returns the jobs of this instance, whose records are kept if the store loses them */
  constructor(
    private readonly history: JobHistory,
    private readonly expectedJobs: () => readonly ExpectedJob[],
  ) {}

  get all(): KnownJob[] {
    return [...this.#slots.values()];
  }

  find(id: string): KnownJob | undefined {
    return this.#slots.get(id);
  }

  /** Returns the job, with an empty record if it is not known yet. */
  of(label: JobLabel): KnownJob {
    return this.#slotOf(label);
  }

  /** Changes only the copy of this instance. */
  change(label: JobLabel, transition: Transition): JobRecord {
    const slot = this.#slotOf(label);
    return (slot.record = transition(slot.record, this.history.now));
  }

  /** Reads the record, and writes it with the change. If the store fails, a later write has the change too. */
  async update(label: JobLabel, transition: Transition): Promise<void> {
    try {
      await this.read([this.#slotOf(label)]);
    } finally {
      this.change(label, transition);
    }
    await this.save(label);
  }

  /** Keeps the end of a run, so that the history shows it again if the store loses its data. */
  remember(label: JobLabel, end: StoredEvent): void {
    this.#slotOf(label).lastEnd = end;
  }

  /** Whether the store lacks a fact of this job. */
  isUnsaved(label: JobLabel): boolean {
    const { record, stored } = this.#slotOf(label);
    const isEmpty = record.schedules.length === 0 && record.forgottenAt === 0;
    return !isEmpty && encodeRecord(record).join('\n') !== stored;
  }

  /** Writes the record if it has changed. Changes during a write share the next one. */
  save(label: JobLabel): Promise<void> {
    const slot = this.#slotOf(label);
    const write = async (): Promise<void> => {
      if (!this.isUnsaved(label)) return;
      const entries = encodeRecord(slot.record);
      const keepForMs = lifetimeOf(slot.record, this.history.now);
      for (const entry of entries) await this.history.appendToLog(recordLogOf(slot.id), entry, keepForMs);
      slot.stored = entries.join('\n');
      slot.writes++;
    };
    return (slot.saving = slot.saving.then(write, write));
  }

  /** Reads these records with one request, without the history. */
  async read(jobs: readonly KnownJob[]): Promise<void> {
    const { now: readAt } = this.history;
    const slots = jobs.map(({ record }) => this.#slotOf(record.label));
    const writes = slots.map((slot) => slot.writes);
    const logs = await this.history.readLogs(slots.map(({ id }) => recordLogOf(id)));
    for (const [index, slot] of slots.entries()) {
      const entries = logs.get(recordLogOf(slot.id)) ?? [];
      const text = entries.join('\n');
      if (slot.lastRead?.text !== text) slot.lastRead = { text, record: readRecord(entries, this.history.now) };
      const stored = slot.lastRead.record;
      this.#absorb(slot, stored, stored, slot.writes === writes[index], readAt);
    }
  }

  /** Reads these jobs, or all, with their history and with what earlier releases have done. Takes one request. */
  async load(jobs?: readonly KnownJob[]): Promise<KnownJob[]> {
    const { now: readAt } = this.history;
    const writes = new Map([...this.#slots.values()].map((slot) => [slot, slot.writes]));
    const wanted = jobs?.map(({ record }) => this.#slotOf(record.label));
    const logs = await this.history.readLogs(wanted && [...new Set(wanted.flatMap((slot) => this.#logsOf(slot)))]);
    const found = new Set<Slot>();
    for (const job of readJobs(logs, this.expectedJobs(), this.history.now)) {
      const id = recordIdOf(job.record.label);
      if (job.record.label.hasChangingKey) this.#clearVariants(job.record.label.id);
      if (wanted && !wanted.some((slot) => slot.id === id)) continue;
      const slot = Object.assign(this.#slotOf(job.record.label), { events: job.events, recordIds: recordIdsOf(job) });
      const stored = job.copies.find(({ label }) => recordIdOf(label) === id);
      this.#absorb(slot, stored, job.record, slot.writes === (writes.get(slot) ?? 0), readAt);
      const end = job.events.findLast(({ run, type }) => run && type !== 'running');
      if (end && end.at > (slot.lastEnd?.at ?? 0)) slot.lastEnd = end;
      found.add(slot);
    }
    if (wanted) return wanted;
    for (const [slot, count] of writes) if (!found.has(slot) && slot.writes === count) this.#slots.delete(slot.id);
    const expectedIds = new Set(this.expectedJobs().map(({ label }) => recordIdOf(label)));
    const present = this.all.filter(({ id, record }) => record.schedules.length > 0 || expectedIds.has(id));
    const names = present.map(({ record }) => record.label.name).sort();
    this.history.sharedNames = new Set(names.filter((name, index) => name === names[index + 1]));
    return this.all;
  }

  #absorb(
    slot: Slot,
    stored: JobRecord | undefined,
    read: JobRecord | undefined,
    isCurrent: boolean,
    readAt: number,
  ): void {
    const isLost = isCurrent && !stored && slot.stored !== undefined;
    slot.record = merge(isLost ? emptied(slot.record) : slot.record, read ? [read] : [], this.history.now);
    if (isLost && slot.lastEnd) {
      const { name, type, ...event } = slot.lastEnd;
      // With `catchUpMs`, a reader of the id format would take the event as proof that no later time has run.
      void this.history.record(name, type, { ...event, catchUpMs: undefined });
    }
    slot.readAt = Math.max(slot.readAt, readAt);
    if (isCurrent) slot.stored = stored && encodeRecord(stored).join('\n');
  }

  /** The record without a variant has taken over from them. */
  #clearVariants(id: string): void {
    for (const slot of this.#slots.values()) {
      const { label } = slot.record;
      if (label.id === id && label.variant !== undefined) slot.record = emptyRecord(label);
    }
  }

  #logsOf({ record, events, recordIds }: Slot): string[] {
    const names = new Set([record.label.name, ...events.map(({ name }) => name)]);
    const ids = [...new Set([...recordIds, record.label.id])];
    return [...ids.map(recordLogOf), ...[...names].flatMap((name) => this.history.logsOf(name, ids))];
  }

  #slotOf(label: JobLabel): Slot {
    const id = recordIdOf(label);
    const slot = this.#slots.get(id) ?? {
      id,
      record: emptyRecord(label),
      events: [],
      readAt: 0,
      recordIds: [id],
      stored: undefined,
      writes: 0,
      saving: Promise.resolve(),
    };
    this.#slots.set(id, slot);
    return slot;
  }
}

/** As long as the history of the job. A pause must also last if no instance runs meanwhile. */
function lifetimeOf(record: JobRecord, now: number): number {
  if (isPaused(record)) return LONGEST_MS;
  const { schedules, success } = record;
  const times = schedules.flatMap(({ overdueAt = 0, nextAt = 0 }) => [overdueAt, nextAt]);
  return Math.max(now, success?.overdueAt ?? 0, ...times) - now + KEEP_OVERDUE_MS;
}

import { waitAtMost } from '../common/promises.js';
import { podName } from '../stores/owner.js';
import { findDueTime, START_GRACE_MS } from './incomplete-run.js';
import {
  announcesNextTime,
  hasSameSchedule,
  lastUnneeded,
  type JobEvent,
  type JobEvents,
  type JobEventType,
  type JobNote,
  type RecordedRun,
  type StoredEvent,
} from './job-events.js';
import type { JobHistory } from './job-history.js';
import type { Job, JobContext, JobLock, JobSchedule, Tick } from './job.js';
import { latestTime } from './scheduled-times.js';

/** Runs don't always take the same time, and a deployment can skip a few runs of a frequent job. */
export const OVERDUE_GRACE_MS = 60_000;
/** How long a run keeps its key until its end is recorded. A free key without an end looks like a crash. */
const LONGEST_WRITE_MS = 500;

/** An instance that still has another schedule after this time is not being replaced: the deployment was undone. */
const LONGEST_DEPLOYMENT_MS = 900_000;

export type RecordEnd = (result: 'done' | 'failed' | 'lost', error?: unknown) => Promise<void>;

/** Writes what this instance knows about its jobs into the history, and again if the store has lost it. */
export class JobRecorder {
  /** The latest run or decision of each job that this instance has written or read. */
  readonly #known = new Map<string, StoredEvent>();
  /** The latest `called` or `unneeded` note of each job, which the store may lack. */
  readonly #ticks = new Map<string, StoredEvent>();
  /** The schedule that this instance has last registered for each job. */
  readonly #registered = new Map<string, string>();

  constructor(
    private readonly context: JobContext,
    private readonly history: JobHistory,
  ) {}

  /**
   * Records the start of a run, and returns the function that records its end.
   * @throws LockUnavailableError if the start of a repeated run is not stored, because it would be repeated again
   */
  async started(
    job: Job,
    { schedule, time, repeat }: Tick,
    lock: JobLock,
    attempt: number | undefined,
  ): Promise<RecordEnd> {
    const { runtime } = this.context;
    const [startedAt, start] = [runtime.clock.wall(), runtime.clock.monotonic()];
    const run: RecordedRun = {
      token: lock.fencingToken,
      key: lock.key,
      pod: podName(),
      pid: process.pid,
      startedAt,
      scheduledAt: time,
      attempt,
    };
    const write = (type: JobEventType, event: JobEvent): Promise<void> => {
      this.#known.set(job.id, { ...event, type, name: job.name });
      return this.history.record(job.name, type, event);
    };
    const event = toEvent(job, schedule, startedAt, run);
    if (repeat) await this.history.append(job.name, 'running', event);
    else void write('running', event);
    return (result, error) => {
      const durationMs = Math.round(runtime.clock.monotonic() - start);
      // The message can contain data of customers.
      const ended = {
        ...run,
        durationMs,
        error: error?.constructor?.name,
        transferred: lock.isTransferred || undefined,
      };
      return waitAtMost(
        runtime,
        LONGEST_WRITE_MS,
        write(result, toEvent(job, schedule, startedAt + durationMs, ended)),
      );
    };
  }

  note(job: Job, schedule: JobSchedule, note: JobNote): Promise<void> {
    const isGap = note.kind === 'omitted' || note.kind === 'interrupted';
    return this.history.record(job.name, isGap ? 'gap' : 'note', {
      ...toEvent(job, schedule, this.context.runtime.clock.wall()),
      note,
    });
  }

  /** Keeps the note of a tick for `restore`. Returns false if it is not new, as in a loop over keys. */
  rememberTick(job: Job, schedule: JobSchedule, note: JobNote): boolean {
    if (covers(this.#ticks.get(job.id), note)) return false;
    const event = toEvent(job, schedule, this.context.runtime.clock.wall());
    this.#ticks.set(job.id, { ...event, note, type: 'note', name: job.name });
    return true;
  }

  /** Writes the last run and the last tick of a job if its events lack them. Returns the writes. */
  restore(job: Job, events: JobEvents, readAt: number): Promise<void>[] {
    const writes = [this.#restoreRun(job, events, readAt), this.#restoreTick(job, events, readAt)];
    return writes.filter((write) => write !== undefined);
  }

  /** Adds what the events of a job lack. `readAt` is the time before they were read. Returns the writes. */
  complete(job: Job, schedule: JobSchedule, events: JobEvents, readAt: number): Promise<void>[] {
    const writes = [
      ...this.restore(job, events, readAt),
      this.#noteDueTime(job, schedule, events),
      this.#register(job, schedule, events),
    ];
    return writes.filter((write) => write !== undefined);
  }

  hasRegistered({ id }: Job): boolean {
    return this.#registered.has(id);
  }

  #restoreRun(job: Job, events: JobEvents, readAt: number): Promise<void> | undefined {
    const known = this.#known.get(job.id);
    if (known && known.at >= readAt) return undefined;
    const stored = events.findLast(({ run, note }) => run ?? note?.kind === 'resolved');
    if (!known || (stored && stored.at >= known.at)) return void (stored && this.#known.set(job.id, stored));
    const { name, type, ...event } = known;
    // The store may also have lost a later run, so this event is no evidence for `catchUp`.
    return this.history.record(name, type, { ...event, catchUpMs: undefined });
  }

  #restoreTick({ id }: Job, events: JobEvents, readAt: number): Promise<void> | undefined {
    const stored = lastUnneeded(events);
    if (stored && !covers(this.#ticks.get(id), stored.note!)) this.#ticks.set(id, stored);
    const known = this.#ticks.get(id);
    if (!known || known.at >= readAt || events.some((event) => covers(event, known.note!))) return undefined;
    const { name, type, ...event } = known;
    return this.history.record(name, type, event);
  }

  #noteDueTime(job: Job, schedule: JobSchedule, events: JobEvents): Promise<void> | undefined {
    const { text, zone, timeAfter } = schedule;
    const { now } = this.history;
    const last = events.findLast(announcesNextTime);
    if (!timeAfter || job.mode === 'interval' || !last?.nextAt || last.nextAt > now - START_GRACE_MS) return undefined;
    const dueAt = hasSameSchedule(last, { schedule: text, zone }) ? findDueTime(events, now) : undefined;
    if (dueAt === undefined || timeAfter(dueAt) > now - START_GRACE_MS) return undefined;
    return this.note(job, schedule, { kind: 'due', scheduledAt: latestTime(timeAfter, now - START_GRACE_MS) });
  }

  /** A schedule that the history has already must not be recorded again: each restart would postpone `overdueAt`. */
  #register(job: Job, schedule: JobSchedule, events: JobEvents): Promise<void> | undefined {
    const own = { schedule: schedule.text, zone: schedule.zone };
    const last = events.findLast(({ note }) => !note);
    const deployed = events.findLast(({ type }) => type === 'scheduled') ?? last;
    const isSame = (event: JobEvent | undefined): boolean =>
      event?.id === job.id && hasSameSchedule(event, own) && event.catchUpMs === job.catchUpMs;
    // Later, an instance of another version may have registered its own schedule, which then counts.
    const isFirst = this.#registered.get(job.id) !== schedule.text;
    if (isSame(last) && isSame(deployed) && (!isFirst || last?.name === job.name))
      return void this.#registered.set(job.id, schedule.text);
    const lacksEvidence = job.catchUpMs !== undefined && (isSame(deployed) || deployed?.type !== 'scheduled');
    const isUndone =
      deployed && deployed.schedule !== schedule.text && this.history.now - deployed.at > LONGEST_DEPLOYMENT_MS;
    if (!isFirst && last && !lacksEvidence && !isUndone) return undefined;
    // The later of both clocks: a time that has passed for other instances must not look missed.
    const at = Math.max(this.context.runtime.clock.wall(), this.history.now);
    return this.history
      .append(job.name, 'scheduled', toEvent(job, schedule, at))
      .then(() => void this.#registered.set(job.id, schedule.text));
  }
}

/** Whether the note of a tick adds nothing to this event. */
function covers(event: JobEvent | undefined, { kind, scheduledAt }: JobNote): boolean {
  const { run, note } = event ?? {};
  const time = note?.kind === kind || note?.kind === 'unneeded' ? note.scheduledAt : run?.scheduledAt;
  return time !== undefined && time >= scheduledAt;
}

function toEvent(
  { id, key, catchUpMs, mode }: Job,
  { text, zone, timeAfter }: JobSchedule,
  at: number,
  run?: RecordedRun,
): JobEvent {
  const event = { at, schedule: text, id, zone, catchUpMs, mode, ...(run ? { run } : { key }) };
  if (!timeAfter) return event;
  // Timers can start a run slightly too early.
  const nextAt = timeAfter(Math.max(at, run?.scheduledAt ?? 0));
  // The next runs may take as long as this one.
  return { ...event, nextAt, overdueAt: timeAfter(nextAt) + OVERDUE_GRACE_MS + (run?.durationMs ?? 0) };
}

import { isPermanent, LockUnavailableError, toNodeFailures } from '../../common/errors.js';
import type { SharedLogs } from '../../stores/support/shared-logs.js';
import { OVERDUE_GRACE_MS } from '../job-periods.js';
import type { JobContext } from '../job.js';
import { recordIdOf } from '../record/job-record.js';
import type { ScheduledJob } from '../record/job-transitions.js';
import {
  EVENT_TYPES,
  LONGEST_ENTRY,
  type JobEvent,
  type JobEventType,
  type JobNote,
  type RecordedRun,
} from './job-events.js';

/** How long a run waits for each read or write of its record. It also runs while nothing can be recorded. */
export const LONGEST_REQUEST_MS = 500;
const DAY_MS = 86_400_000;
/** How long an overdue job is reported, for example if it was removed from the application. */
export const KEEP_OVERDUE_MS = 30 * DAY_MS;
/** Longer than any event that it hides. */
const KEEP_FORGOTTEN_MS = 1000 * DAY_MS;
/** How long nothing is recorded after an error that somebody has to fix, such as a missing table. */
const PAUSE_AFTER_ERROR_MS = 3_600_000;

/** Reads and writes the logs that all instances share. */
export class JobHistory {
  /** The names that several jobs have. */
  sharedNames: ReadonlySet<string> = new Set();
  #pausedUntil = Number.NEGATIVE_INFINITY;
  #hasWarned = false;

  constructor(private readonly context: JobContext) {}

  get isPaused(): boolean {
    return !this.context.capabilities.find('logs') || this.context.runtime.clock.monotonic() < this.#pausedUntil;
  }

  /** The time of the store. A wrong clock would report jobs of other instances. */
  get now(): number {
    return Math.round(this.context.runtime.clock.wall() + (this.context.store.clockCorrection?.() ?? 0));
  }

  /** Records an event. A shutdown waits for it. Never rejects. */
  record(job: string, type: JobEventType, event: JobEvent): Promise<void> {
    return this.inBackground(() => this.append(job, type, event));
  }

  note(own: ScheduledJob, note: JobNote, key = own.job.key): Promise<void> {
    const isGap = note.kind === 'omitted' || note.kind === 'interrupted';
    const event = toEvent(own, this.context.runtime.clock.wall());
    return this.record(own.job.name, isGap ? 'gap' : 'note', { ...event, key, note });
  }

  /** Starts writes that the work does not depend on. A shutdown waits for them. Never rejects. */
  inBackground(write: () => Promise<unknown>): Promise<void> {
    if (this.isPaused) return Promise.resolve();
    const written = write().then(
      () => undefined,
      (error: unknown) => this.#pauseIfPermanent(error),
    );
    this.context.shutdown.waitFor(written);
    return written;
  }

  /** @throws LockUnavailableError, as do the other methods that wait for the store */
  async append(job: string, type: JobEventType, event: JobEvent): Promise<void> {
    const { id, variant, run } = event;
    const shortened = { ...event, run: run && { ...run, error: run.error && '…' } };
    const withoutKey = { ...shortened, key: undefined, run: run && { ...shortened.run, key: '' } };
    const entries = [event, shortened, withoutKey].map((each) => JSON.stringify(each));
    const entry = entries.find(({ length }) => length <= LONGEST_ENTRY) ?? entries.at(-1)!;
    const untilOverdueMs = Math.max(0, (event.overdueAt ?? event.at) - event.at);
    const keepForMs = type === 'forgotten' ? KEEP_FORGOTTEN_MS : untilOverdueMs + KEEP_OVERDUE_MS;
    const log = id && this.sharedNames.has(job) ? `${job} #${recordIdOf({ id, variant })}` : job;
    await this.appendToLog(`${log} ${type}`, entry, keepForMs);
  }

  async appendToLog(log: string, entry: string, keepForMs: number): Promise<void> {
    await this.context.capabilities.require('logs').appendToLog(log, entry, keepForMs).catch(throwHistoryError);
  }

  /** Without `names`, returns all logs. A store can also do that with them. */
  async readLogs(names?: readonly string[]): Promise<SharedLogs> {
    return this.context.capabilities.require('logs').readLogs(names).catch(throwHistoryError);
  }

  /** Returns the logs that can have events of a job with this name and these ids. */
  logsOf(name: string, recordIds: readonly string[]): string[] {
    const prefixes = [name, ...(this.sharedNames.has(name) ? recordIds.map((id) => `${name} #${id}`) : [])];
    return prefixes.flatMap((prefix) => EVENT_TYPES.map((type) => `${prefix} ${type}`));
  }

  #pauseIfPermanent(error: unknown): void {
    if (!(error instanceof LockUnavailableError) || !isPermanent(error)) return;
    this.#pausedUntil = this.context.runtime.clock.monotonic() + PAUSE_AFTER_ERROR_MS;
    if (!this.#hasWarned) {
      this.context.log.warn(
        `The runs of scheduled jobs are not recorded. ${error.message} Jobs still run, but missed runs are neither reported nor caught up. ` +
          'Fix that cause, and then restart the application, or wait for an hour.',
      );
    }
    this.#hasWarned = true;
  }
}

/** Has all fields from which earlier releases infer the state of the job. */
export function toEvent({ job, schedule }: ScheduledJob, at: number, run?: RecordedRun): JobEvent {
  const { id, variant, key, catchUpMs, kind } = job;
  const { text, zone, timeAfter } = schedule;
  const mode = kind === 'cron' ? undefined : kind;
  const event: JobEvent = {
    at,
    schedule: text,
    id,
    variant,
    recorded: true,
    zone,
    catchUpMs,
    mode,
    ...(run ? { run } : { key }),
  };
  if (!timeAfter) return event;
  // Timers can start a run slightly too early.
  const nextAt = timeAfter(Math.max(at, run?.scheduledAt ?? 0));
  // The next runs may take as long as this one.
  return { ...event, nextAt, overdueAt: timeAfter(nextAt) + OVERDUE_GRACE_MS + (run?.durationMs ?? 0) };
}

function throwHistoryError(error: unknown): never {
  const causes = toNodeFailures(error);
  const reasons = causes.map(({ node, reason }) => `${node}: ${reason}`).join('; ');
  throw new LockUnavailableError('', causes, `The history of scheduled jobs is unavailable: ${reasons}.`);
}

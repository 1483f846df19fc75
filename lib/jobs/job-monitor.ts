import { podName } from '../stores/owner.js';
import {
  describeOverdue,
  GRACE_MS,
  type JobEvent,
  type JobEventType,
  type JobHistory,
  type RecordedRun,
} from './job-history.js';
import type { JobContext, JobLock, JobSchedule, Tick } from './job.js';

type Schedules = readonly (readonly [job: string, schedule: JobSchedule | undefined])[];

/** The scheduler adds its jobs only when the application has started. */
const FIRST_CHECK_MS = 1000;
const CHECK_INTERVAL_MS = 60_000;

/** Records the runs of scheduled jobs in the history that all instances share, and logs overdue jobs. */
export class JobMonitor {
  readonly #overdue = new Set<string>();
  #cancelTimer: (() => void) | undefined;

  constructor(
    private readonly context: JobContext,
    private readonly history: JobHistory,
    private readonly stopped: AbortSignal,
  ) {
    stopped.addEventListener('abort', () => this.#cancelTimer?.());
  }

  /** Records new schedules, and then checks once a minute whether a job is overdue. */
  start(findSchedules: () => Schedules): void {
    const checkLater = (delayMs: number, check: () => Promise<void>): void => {
      this.#cancelTimer = this.context.runtime.timers.start(() => {
        checkLater(CHECK_INTERVAL_MS, () => this.#logOverdueJobs());
        void check();
      }, delayMs);
    };
    checkLater(FIRST_CHECK_MS, () => this.#recordSchedules(findSchedules()));
  }

  /** Calls `work`, and records its run. */
  async record(
    job: string,
    { schedule, time: scheduledAt }: Tick,
    lock: JobLock,
    work: () => Promise<unknown>,
  ): Promise<unknown> {
    const { clock } = this.context.runtime;
    const startedAt = clock.wall();
    const start = clock.monotonic();
    const run: RecordedRun = {
      ...{ token: lock.fencingToken, key: lock.key, pod: podName(), pid: process.pid, startedAt },
      ...(scheduledAt === undefined ? {} : { scheduledAt }),
    };
    this.history.record(job, 'running', eventAt(startedAt, schedule, run));
    const end = (type: JobEventType, error?: string): void => {
      const durationMs = Math.round(clock.monotonic() - start);
      const ended = { ...run, durationMs, ...(error === undefined ? {} : { error }) };
      this.history.record(job, lock.held ? type : 'lost', eventAt(startedAt + durationMs, schedule, ended));
    };
    try {
      const result = await work();
      end('done');
      return result;
    } catch (error) {
      // The message can contain data of customers.
      end(this.stopped.aborted ? 'lost' : 'failed', (error as object | undefined)?.constructor?.name);
      throw error;
    }
  }

  /** A schedule that the history has already must not be recorded again: each restart would postpone `overdueAt`. */
  async #recordSchedules(schedules: Schedules): Promise<void> {
    const known = new Map((await this.history.recent()).map((job) => [job.name, job.schedule]));
    for (const [job, schedule] of schedules) {
      if (schedule && known.get(job) !== schedule.text)
        this.history.record(job, 'scheduled', eventAt(this.context.runtime.clock.wall(), schedule));
    }
  }

  async #logOverdueJobs(): Promise<void> {
    const jobs = await this.history.recent();
    for (const job of jobs) {
      if (job.overdue === this.#overdue.has(job.name)) continue;
      if (job.overdue) {
        this.#overdue.add(job.name);
        this.context.log.warn(describeOverdue(job));
      } else {
        this.#overdue.delete(job.name);
        this.context.log.warn(`The scheduled job ${job.name} runs again.`);
      }
    }
  }
}

function eventAt(at: number, { text: schedule, timeAfter }: JobSchedule, run?: RecordedRun): JobEvent {
  const event = { at, schedule, ...(run ? { run } : {}) };
  if (!timeAfter) return event;
  // Timers can start a run slightly too early.
  const nextAt = timeAfter(Math.max(at, run?.scheduledAt ?? 0));
  // The next runs may take as long as this one.
  const overdueAt = timeAfter(nextAt) + GRACE_MS + (run?.durationMs ?? 0);
  return { ...event, nextAt, overdueAt };
}

import { Logger } from '@nestjs/common';
import { formatDuration } from '../common/errors.js';
import { systemRuntime } from '../common/runtime.js';
import {
  describeOverdue,
  GRACE_MS,
  type JobEvent,
  type JobEventType,
  type JobHistory,
  type RecordedRun,
} from '../locks/job-history.js';
import type { Lock } from '../locks/lock.js';
import { podName } from '../locks/owner.js';

/** When a job runs. */
export interface JobSchedule {
  readonly text: string;
  /** Returns the first scheduled time after `time`, both in ms since 1970. Undefined for a job that runs only once. */
  readonly timeAfter?: (time: number) => number;
}

type Work = (lock: Lock) => Promise<unknown>;

/** The scheduler adds its jobs only when the application has started. */
const FIRST_CHECK_MS = 1000;
const CHECK_INTERVAL_MS = 60_000;
const logger = new Logger('WithLock');

export function intervalSchedule(intervalMs: number, startedAt: number): JobSchedule {
  return {
    text: `every ${formatDuration(intervalMs)}`,
    timeAfter: (time) => time + intervalMs - ((time - startedAt) % intervalMs),
  };
}

/** Records the runs of scheduled jobs in the history that all instances share, and logs overdue jobs. */
export class JobMonitor {
  readonly #overdue = new Set<string>();
  #isStopped = false;
  #cancelTimer: (() => void) | undefined;

  constructor(private readonly history: JobHistory) {}

  /** Records new schedules, and then checks once a minute whether a job is overdue. */
  start(findSchedules: () => ReadonlyMap<string, JobSchedule>): void {
    const checkLater = (delayMs: number, check: () => Promise<void>): void => {
      this.#cancelTimer = systemRuntime.timers.start(() => {
        checkLater(CHECK_INTERVAL_MS, () => this.#logOverdueJobs());
        void check();
      }, delayMs);
    };
    checkLater(FIRST_CHECK_MS, () => this.#recordSchedules(findSchedules()));
  }

  stop(): void {
    this.#isStopped = true;
    this.#cancelTimer?.();
  }

  /** Returns `work`, which then also records its run. */
  recorded(job: string, schedule: JobSchedule, scheduledAt: number | undefined, work: Work): Work {
    return async (lock) => {
      const { clock } = systemRuntime;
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
        const result = await work(lock);
        end('done');
        return result;
      } catch (error) {
        // The message can contain data of customers.
        end(this.#isStopped ? 'lost' : 'failed', (error as object | undefined)?.constructor?.name);
        throw error;
      }
    };
  }

  /** A schedule that the history has already must not be recorded again: each restart would postpone `overdueAt`. */
  async #recordSchedules(schedules: ReadonlyMap<string, JobSchedule>): Promise<void> {
    const known = new Map((await this.history.recent()).map((job) => [job.name, job.schedule]));
    for (const [job, schedule] of schedules) {
      if (known.get(job) !== schedule.text) this.history.record(job, 'scheduled', eventAt(Date.now(), schedule));
    }
  }

  async #logOverdueJobs(): Promise<void> {
    const jobs = await this.history.recent();
    for (const job of jobs) {
      if (job.overdue === this.#overdue.has(job.name)) continue;
      if (job.overdue) {
        this.#overdue.add(job.name);
        logger.warn(describeOverdue(job));
      } else {
        this.#overdue.delete(job.name);
        logger.warn(`The scheduled job ${job.name} runs again.`);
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

import { Module, type INestApplicationContext, type Type } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { Cron, ScheduleModule } from '@nestjs/schedule';
import { randomUUID } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import type { DistributedLockModuleOptions } from 'nestjs-fenced-lock';
import type { Build } from '../contenders/fenced-lock.js';
import { WORK_MS } from './loads.js';

/** The application starts and registers its jobs in this time, so that the sample has only the runs. */
const LEAD_MS = 6000;
/** The sample begins shortly before the jobs are due, because a timer can be early. */
const EARLY_MS = 20;
/** A job that has not ended by then counts as failed. */
const LONGEST_MS = 30_000;

export interface JobsOutcome {
  readonly completed: number;
  readonly failed: number;
  /** From the scheduled time to the last release. */
  readonly durationMs: number;
}

/** An application whose scheduled jobs are all due once, at the same second. */
export class DueJobs {
  #released = 0;

  private constructor(
    private readonly app: INestApplicationContext,
    private readonly count: number,
    private readonly dueAt: number,
  ) {}

  static async startUntilDue(build: Build, options: DistributedLockModuleOptions, count: number): Promise<DueJobs> {
    const due = new Date(Math.ceil((Date.now() + LEAD_MS) / 1000) * 1000);
    const schedule = `${due.getUTCSeconds()} ${due.getUTCMinutes()} ${due.getUTCHours()} * * *`;
    const providers = Array.from({ length: count }, (_, index) => jobClass(build, `Job${index}`, schedule));
    // Each sample has a namespace of its own, so that it doesn't read the jobs of earlier ones.
    const lockModule = build.DistributedLockModule.forRoot({
      ...options,
      namespace: `jobs-${randomUUID().slice(0, 8)}`,
    });
    @Module({ imports: [ScheduleModule.forRoot(), lockModule], providers })
    class ApplicationModule {}
    const app = await NestFactory.createApplicationContext(ApplicationModule, { logger: false });
    const jobs = new DueJobs(app, count, due.getTime());
    app.get(build.LockManager).on('released', () => jobs.#released++);
    await sleep(due.getTime() - Date.now() - EARLY_MS);
    return jobs;
  }

  async untilEnded(): Promise<JobsOutcome> {
    while (this.#released < this.count && Date.now() < this.dueAt + LONGEST_MS) await sleep(WORK_MS);
    return { completed: this.#released, failed: this.count - this.#released, durationMs: Date.now() - this.dueAt };
  }

  close(): Promise<void> {
    return this.app.close();
  }
}

function jobClass(build: Build, name: string, schedule: string): Type {
  class Job {
    @Cron(schedule, { timeZone: 'UTC' })
    @build.WithLock(`job:${name}`)
    run(): Promise<void> {
      return sleep(WORK_MS);
    }
  }
  return Object.defineProperty(Job, 'name', { value: name });
}

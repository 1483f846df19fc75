import type { ModulesContainer } from '@nestjs/core';
import { realTime, systemRuntime } from '../../common/runtime.js';
import { findQueueWorkers, type QueueWorker } from './internals/queue-workers.js';
import { lockedMethodsOf } from '../locked-method.js';

/** A request, a hook or locked work that awaits a job gets it after this time. */
const LONGEST_IDLE_MS = 1000;

/**
 * Keeps the workers of Bull and BullMQ from fetching jobs while a shutdown waits for locks. Each new job would delay it
 * again, or lose its database. Nest closes the workers, as it does without this package.
 */
export class QueuePauses {
  readonly #pauses = new Map<object, QueuePause>();
  #haveHooksBegun = false;

  constructor(private readonly modules: ModulesContainer) {}

  get isEmpty(): boolean {
    return this.#pauses.size === 0;
  }

  /**
   * @param isDelayed whether the shutdown waits for other work. Otherwise, this only pauses locked processors of BullMQ.
   * @param keepUntil no worker continues before it has settled
   */
  pause(isDelayed: boolean, keepUntil?: Promise<unknown>): void {
    for (const worker of findQueueWorkers(this.modules.values())) {
      const isNeeded = isDelayed || (worker.kind === 'bullmq' && lockedMethodsOf(worker.owner).length > 0);
      if (isNeeded && !this.#pauses.has(worker.owner))
        this.#pauses.set(worker.owner, new QueuePause(worker, () => !this.#haveHooksBegun || worker.mayBeAwaited()));
    }
    for (const pause of this.#pauses.values()) pause.start(keepUntil);
  }

  /** From now on, a job can find its database closed. So a worker continues only for code that awaits a job. */
  hooksBegin(): void {
    this.#haveHooksBegun = true;
  }

  /** Leaves out Bull, whose idle slots look like running jobs for seconds. */
  waitForJobs(): Promise<unknown> {
    const pauses = [...this.#pauses.values()].filter(({ worker }) => worker.kind === 'bullmq');
    return Promise.all(pauses.flatMap(({ jobsEnded }) => jobsEnded ?? []));
  }

  /** For a process that ends without Nest's hooks. Resolves when the queues know the results of their jobs. */
  async closeWorkers(): Promise<void> {
    this.end();
    await Promise.allSettled([...this.#pauses.values()].map(({ worker }) => worker.close()));
  }

  end(): void {
    for (const pause of this.#pauses.values()) pause.keep();
  }
}

class QueuePause {
  /** Undefined unless this object has paused the worker. A pause of the application is not ended. */
  jobsEnded: Promise<unknown> | undefined;
  #cancelResume: (() => void) | undefined;

  constructor(
    readonly worker: QueueWorker,
    private readonly mayResume: () => boolean,
  ) {}

  start(keepUntil: Promise<unknown> | undefined): void {
    this.keep();
    if (this.worker.isFetching()) this.jobsEnded = Promise.allSettled([this.worker.pause()]);
    if (!this.jobsEnded) return;
    let isCancelled = false;
    this.#cancelResume = () => (isCancelled = true);
    void Promise.allSettled([this.jobsEnded, keepUntil]).then(() => {
      if (!isCancelled) this.#resumeLater();
    });
  }

  keep(): void {
    this.#cancelResume?.();
  }

  #resumeLater(): void {
    const check = (): void => (this.mayResume() ? this.#resume() : this.#resumeLater());
    this.#cancelResume = realTime(systemRuntime).timers.start(check, LONGEST_IDLE_MS);
  }

  #resume(): void {
    this.jobsEnded = undefined;
    this.worker.resume();
  }
}

import { Backoff } from '../common/backoff.js';
import { LONGEST_MS } from '../common/duration.js';
import { LockBusyError, LockShutdownError, LockUnavailableError } from '../common/errors.js';
import { pause } from '../common/promises.js';
import type { JobMonitor } from './job-monitor.js';
import type { JobOutages } from './job-outages.js';
import type { JobCall, JobContext, JobLock, JobSchedule, RunSettings, Tick } from './job.js';
import { workName, type UnfinishedRuns } from './unfinished-runs.js';

const HOUR_MS = 3_600_000;
/** How long a run can wait for the store, or for the previous run. The option `retryFor` changes the first one. */
const LONGEST_WAIT_MS = 12 * HOUR_MS;
/** An instance that only finds out that the run is done holds the key for a shorter time. */
const HOLDER_BACKOFF = new Backoff(200, 200);
const OUTAGE_BACKOFF = new Backoff(250, 30_000);
const LONGEST_CRON_MIN_HOLD_MS = 60_000;
/** The `minHold` of a cron job, as a share of the time until its next run. Clocks may differ by this time. */
const CRON_SHARE = 0.5;
/** The `minHold` of an interval, as a share of its length: almost all, because instances start at different times. */
const INTERVAL_SHARE = 0.95;
const ACQUIRE_DELAY_MS = 50;

interface RunContext {
  readonly context: JobContext;
  readonly monitor: JobMonitor;
  readonly outages: JobOutages;
  readonly unfinishedRuns: UnfinishedRuns;
  readonly stopped: AbortSignal;
}

/**
 * The run of a job for one tick. All instances give it the same name, so only one of them runs it. If an instance
 * doesn't get the lock, it may try again.
 */
export class ScheduledRun {
  #waitMs: number;
  #holder: string | undefined = 'none';
  #failures = 0;
  #hasStarted = false;

  constructor(
    private readonly jobs: RunContext,
    private readonly call: JobCall,
    private readonly tick: Tick,
  ) {
    this.#waitMs = call.settings.waitMs ?? 0;
  }

  /** Resolves with undefined if the run is done. */
  async start(): Promise<unknown> {
    const { capabilities, runtime } = this.jobs.context;
    const { name, keys, settings } = this.call;
    const { time, nextTime } = this.tick;
    const { retryFor = LONGEST_WAIT_MS } = settings;
    const untilNextMs = nextTime - runtime.clock.wall();
    if (settings.oncePerTick === false || settings.once !== undefined) return this.#attempt({});
    if (time === undefined || !capabilities.find('marks')) {
      return this.#attempt({ minHoldMs: settings.minHoldMs ?? defaultMinHoldMs(this.tick.schedule, untilNextMs) });
    }
    // Other instances can try for this time. Their clocks may differ, so the run is remembered for twice as long.
    const attemptsMs = Math.min(Math.max(retryFor, LONGEST_WAIT_MS), nextTime - time);
    const { rememberForMs = Math.min(Math.max(2 * attemptsMs, HOUR_MS), LONGEST_MS) } = settings;
    const mark = { once: workName(name, time), usesFirstKeyOnly: keys.length === 1, rememberForMs, reentrant: false };
    const startedAt = runtime.clock.monotonic();
    const leftOf = (ms: number): number => startedAt + Math.min(ms, untilNextMs) - runtime.clock.monotonic();
    if (settings.onBusy === 'rerun') this.#waitMs = 0;
    for (;;) {
      try {
        return await this.#attempt(mark);
      } catch (error) {
        if (this.#hasStarted) throw error;
        const pauseMs =
          error instanceof LockBusyError
            ? this.#onBusy(error, leftOf(LONGEST_WAIT_MS))
            : this.#onFailure(error, leftOf(retryFor));
        await pause(runtime, pauseMs, this.jobs.stopped, true);
      }
    }
  }

  async #attempt(settings: RunSettings): Promise<unknown> {
    const { stopped } = this.jobs;
    const waitMs = this.#waitMs;
    try {
      stopped.throwIfAborted();
      // A single attempt is not aborted: other instances have seen its lock, and skip the run.
      const signal = waitMs > 0 ? stopped : undefined;
      return await this.call.withLock({ ...settings, waitMs, signal }, (lock, work) =>
        this.#run(lock, work, settings.once !== undefined),
      );
    } catch (error) {
      throw stopped.aborted && error === stopped.reason ? new LockShutdownError(this.call.keys[0]) : error;
    }
  }

  async #run(lock: JobLock, work: () => Promise<unknown>, hasMark: boolean): Promise<unknown> {
    const { monitor, unfinishedRuns, stopped } = this.jobs;
    const { name, settings } = this.call;
    const { time = 0, nextTime } = this.tick;
    this.#hasStarted = true;
    // The mark of the previous run must still exist.
    if (hasMark && settings.rememberForMs === undefined && nextTime - time <= LONGEST_WAIT_MS) {
      unfinishedRuns.checkPrevious(name, lock.key, 2 * time - nextTime).catch(() => undefined);
    }
    try {
      return await monitor.record(name, this.tick, lock, work);
    } catch (error) {
      // Otherwise, each instance would repeat a failing job. But a shutdown may have closed what the job needs.
      if (hasMark && !stopped.aborted) await lock.complete().catch(() => undefined);
      throw error;
    }
  }

  /** Returns the pause before the next attempt. Throws the error if there is none, as does `#onBusy`. */
  #onFailure(error: unknown, leftMs: number): number {
    const isOutage = error instanceof LockUnavailableError && !(error instanceof LockShutdownError);
    if (!isOutage || leftMs < OUTAGE_BACKOFF.firstMs) throw error;
    this.jobs.outages.delayed(this.call.name, error);
    return Math.min(OUTAGE_BACKOFF.pauseMs(this.#failures++, this.jobs.context.runtime.random), leftMs * 0.75);
  }

  #onBusy(error: LockBusyError, leftMs: number): number {
    if (this.#waitMs > 0) throw error;
    const lastHolder = this.#holder;
    this.#holder = JSON.stringify(error.holder);
    // The holder may only find out that its own run is done, for example of another job with this key.
    if (this.#holder !== lastHolder) return HOLDER_BACKOFF.pauseMs(0, this.jobs.context.runtime.random);
    if (this.call.settings.onBusy !== 'rerun' || leftMs < 1) throw error;
    // The next tick continues to wait, so a job runs only once for all the ticks that it has missed.
    this.#waitMs = Math.floor(leftMs);
    return 0;
  }
}

/** For intervals, and for cron jobs whose completed runs can't be remembered. */
function defaultMinHoldMs({ intervalMs }: JobSchedule, untilNextMs: number): number {
  if (intervalMs === undefined) return Math.min(untilNextMs * CRON_SHARE, LONGEST_CRON_MIN_HOLD_MS);
  return Math.max(intervalMs * CRON_SHARE, intervalMs * INTERVAL_SHARE - ACQUIRE_DELAY_MS);
}

import { LONGEST_MS, toMs } from '../common/duration.js';
import { LockBusyError, LockShutdownError, LockUnavailableError } from '../common/errors.js';
import { systemRuntime } from '../common/runtime.js';
import type { LockManager } from '../locks/lock-manager.js';
import type { Lock } from '../locks/lock.js';
import type { WithLockOptions } from '../locks/lock.options.js';
import type { JobSchedule } from './job-monitor.js';
import { jobOutages } from './job-outages.js';
import type { LockedMethod } from './locked-method.js';

const HOUR_MS = 3_600_000;
/** How long a run can wait for the store, or for the previous run. The option `retryFor` changes the first one. */
const LONGEST_WAIT_MS = 12 * HOUR_MS;
/** An instance that only finds out that the run is done holds the key for a shorter time. */
const LONGEST_CHECK_MS = 100;
const FIRST_RETRY_PAUSE_MS = 250;
const LONGEST_RETRY_PAUSE_MS = 30_000;

/** One scheduled time of a cron job, for which the scheduler has started a run. */
export interface Tick {
  /**
   * The scheduled time in ms since 1970. It is the same on all instances, whatever their clocks say. Undefined if this
   * version of `cron` has no methods that tell it.
   */
  readonly time: number | undefined;
  /** Infinity for a job with a date. */
  readonly nextTime: number;
  readonly schedule: JobSchedule;
}

/** A tick whose scheduled time is known. */
export type NamedTick = Tick & { readonly time: number };

/** Acquires the lock and runs `run`. */
export type LockAttempt = (options: WithLockOptions, run: (lock: Lock) => Promise<unknown>) => Promise<unknown>;

/** Returns the name that all instances give to the run of a job for this scheduled time. */
export function workName(job: string, time: number): string {
  return `${job} at ${new Date(time).toISOString()}`;
}

/** The functions that end the current pauses, each with its manager. */
const pauses = new Map<() => void, LockManager>();
const stoppedManagers = new WeakSet<LockManager>();

/** Ends the pauses of all runs of this manager, which then make no further attempt. */
export function stopRetries(manager: LockManager): void {
  stoppedManagers.add(manager);
  for (const [end, owner] of pauses) if (owner === manager) end();
}

/**
 * The run of a job for one scheduled time. All instances give it the same name, so only one of them runs it. If an
 * instance doesn't get the lock, it may try again.
 */
export class ScheduledRun {
  readonly #work: string;
  readonly #rememberForMs: number;
  readonly #retryUntil: number;
  readonly #rerunUntil: number;
  #waitMs = 0;
  #holder: string | undefined = 'none';
  #failures = 0;
  #hasStarted = false;

  constructor(
    private readonly manager: LockManager,
    private readonly method: LockedMethod,
    /** The class and the method. */
    private readonly name: string,
    { time, nextTime }: NamedTick,
  ) {
    const { retryForMs = LONGEST_WAIT_MS, onBusy, options } = method;
    this.#work = workName(name, time);
    const periodMs = nextTime - time;
    // Other instances can try for this time. Their clocks may differ, so the run is remembered for twice as long.
    const attemptsMs = Math.min(Math.max(retryForMs, LONGEST_WAIT_MS), periodMs);
    this.#rememberForMs = Math.min(Math.max(2 * attemptsMs, HOUR_MS), LONGEST_MS);
    const untilNextMs = nextTime - Date.now();
    this.#retryUntil = now() + Math.min(retryForMs, untilNextMs);
    this.#rerunUntil = now() + Math.min(LONGEST_WAIT_MS, untilNextMs);
    if (onBusy !== 'rerun') this.#waitMs = toMs('wait', options.wait ?? manager.defaults.wait ?? 0);
  }

  /** Resolves with undefined if the run is done. */
  async start(work: (lock: Lock) => Promise<unknown>, withLock: LockAttempt): Promise<unknown> {
    for (;;) {
      try {
        return await withLock(this.#options, (lock) => this.#run(work, lock));
      } catch (error) {
        if (this.#hasStarted || !(await this.#waitForRetry(error))) throw error;
      }
    }
  }

  get #options(): WithLockOptions {
    const { options } = this.method;
    const rememberFor = `${this.#rememberForMs}ms`;
    return { rememberFor, ...options, reentrant: false, once: this.#work, wait: `${this.#waitMs}ms` };
  }

  /** A run is done even if it throws. Otherwise, each instance would repeat a failing job. */
  async #run(work: (lock: Lock) => Promise<unknown>, lock: Lock): Promise<unknown> {
    this.#hasStarted = true;
    try {
      return await work(lock);
    } catch (error) {
      // During a shutdown, the likely cause is a closed connection, which another instance does not have.
      if (!stoppedManagers.has(this.manager)) await lock.complete().catch(() => undefined);
      throw error;
    }
  }

  /** Waits until another attempt makes sense. Resolves with false if there is none. */
  async #waitForRetry(error: unknown): Promise<boolean> {
    if (error instanceof LockBusyError) return this.#waitForHolder(error);
    if (!(error instanceof LockUnavailableError) || error instanceof LockShutdownError) return false;
    const leftMs = this.#retryUntil - now();
    if (leftMs < FIRST_RETRY_PAUSE_MS) return false;
    const pauseMs = Math.min(FIRST_RETRY_PAUSE_MS * 2 ** this.#failures++, LONGEST_RETRY_PAUSE_MS, leftMs);
    jobOutages.delayed(this.manager, this.name, error);
    return this.#pause(pauseMs);
  }

  async #waitForHolder({ holder }: LockBusyError): Promise<boolean> {
    if (this.#waitMs > 0) return false;
    const lastHolder = this.#holder;
    this.#holder = JSON.stringify(holder);
    // The holder may only find out that its own run is done, for example of another job with this key.
    if (this.#holder !== lastHolder) return this.#pause(2 * LONGEST_CHECK_MS);
    if (this.method.onBusy !== 'rerun') return false;
    // The next tick continues to wait, so a job runs only once for all the ticks that it has missed.
    this.#waitMs = Math.floor(this.#rerunUntil - now());
    return this.#waitMs > 0;
  }

  /** Pauses for a random time from half of `longestMs`, so that instances don't send their requests together. */
  async #pause(longestMs: number): Promise<boolean> {
    if (stoppedManagers.has(this.manager)) return false;
    await new Promise<void>((resolve) => {
      const end = (): void => {
        cancel();
        pauses.delete(end);
        resolve();
      };
      const cancel = systemRuntime.timers.start(end, (longestMs * (1 + systemRuntime.random.fraction())) / 2);
      pauses.set(end, this.manager);
    });
    return true;
  }
}

function now(): number {
  return systemRuntime.clock.monotonic();
}

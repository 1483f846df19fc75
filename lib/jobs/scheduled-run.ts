import { Backoff } from '../common/backoff.js';
import { LONGEST_MS } from '../common/duration.js';
import { LockBusyError, LockShutdownError, LockUnavailableError } from '../common/errors.js';
import { pause } from '../common/promises.js';
import { shortHash, markName } from './job-identity.js';
import type { JobOutages } from './job-outages.js';
import { recordIdOf, type MissCause } from './job-record.js';
import { ignoresMarks, JobRunner, type RunnerContext } from './job-runner.js';
import { foundDone, newEntry, withEntry, type ScheduledJob, type Transition } from './job-transitions.js';
import {
  currentTick,
  type Job,
  type JobCallback,
  type JobKeys,
  type JobSchedule,
  type RunSettings,
  type Tick,
} from './job.js';
import { executionOf } from './kinds/calling-jobs.js';
import type { SkippedCalls } from './skipped-calls.js';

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

interface RunContext extends RunnerContext {
  readonly outages: JobOutages;
  readonly skippedCalls: SkippedCalls;
}

/**
 * The run of a job for one tick. All instances give it the same name, so only one of them runs it. If an instance
 * doesn't get the lock, it may try again.
 */
export class ScheduledRun {
  readonly #scope = currentTick.getStore();
  readonly #own: ScheduledJob;
  readonly #runner: JobRunner;
  #waitMs: number;
  #holder: string | undefined = 'none';
  #wasRefused = false;
  #failures = 0;
  /** The marks that say that the run is done. Empty if it has none. */
  #marks: readonly string[] = [];

  constructor(
    private readonly jobs: RunContext,
    private readonly job: Job,
    private readonly tick: Tick,
    private readonly keys: JobKeys,
    private readonly settings: RunSettings,
    private readonly callback: JobCallback,
  ) {
    this.#own = { job, schedule: tick.schedule };
    this.#runner = new JobRunner(jobs, job, tick, settings.once, this.#scope);
    this.#waitMs = settings.waitMs ?? 0;
  }

  /** Resolves with undefined if the run is done. */
  async start(): Promise<unknown> {
    const { ownJobs, callers } = this.jobs;
    const { job } = this;
    const { time, repeat, isFalseStart } = this.tick;
    if (isFalseStart) return undefined;
    ownJobs.activityOf(job).pausedUntil = 0;
    if (job.kind === 'called' && time !== undefined && !(await callers.admits(this.#own, time, this.#scope!)))
      return undefined;
    try {
      const result = await this.#runAsConfigured();
      if (!this.#runner.hasStarted && !this.#runner.isPaused && time !== undefined) this.#onDone(time);
      return result;
    } catch (error) {
      if (this.#scope && job.kind !== 'called') this.#scope.retryTick = this.#runner.retryTick;
      if (this.#runner.hasStarted || time === undefined) throw error;
      if (!repeat) this.#onSkipped(time, error);
      else if (repeat.reason !== 'decorator' && error instanceof LockBusyError) return undefined;
      throw error;
    }
  }

  #runAsConfigured(): Promise<unknown> {
    const { context } = this.jobs;
    const { job, settings } = this;
    const { time, nextTime, schedule, repeat } = this.tick;
    if (settings.once !== undefined || job.options?.oncePerTick === false) return this.#runWithLock({});
    if (time === undefined || !context.capabilities.find('marks')) {
      const untilNextMs = nextTime - context.runtime.clock.wall();
      return this.#runWithLock(job.hasOwnMinHold ? {} : { minHoldMs: minHoldOf(settings, schedule, untilNextMs) });
    }
    if (job.options?.onBusy === 'rerun' || repeat) this.#waitMs = 0;
    // The monitor starts a repeated run again.
    const isFromMonitor = repeat !== undefined && repeat.reason !== 'decorator';
    return isFromMonitor ? this.#runWithLock(this.#nameRun(time)) : this.#runBeforeNextTick(this.#nameRun(time));
  }

  /** A mark or the record has shown that this instance has nothing to do. */
  #onDone(time: number): void {
    const { history, records, ownJobs, monitor, callers } = this.jobs;
    const { job, settings } = this;
    if (job.kind === 'called') return callers.foundDone(this.#own, time, this.#scope!, settings.once !== undefined);
    if (this.tick.repeat) return monitor.check(job);
    if (settings.once === undefined) {
      // A failed run leaves the mark too, and this instance may have to repeat it.
      if (!job.catchUpRules?.retriesError) ownJobs.activityOf(job).doneBefore = this.tick.nextTime;
      return monitor.changed(job);
    }
    // Other instances can't tell that from a missed time.
    void history.note(this.#own, { kind: 'unneeded', scheduledAt: time });
    const transition: Transition = (record, now) => foundDone(record, this.#own, time, now);
    void history.inBackground(() => records.update(job, transition)).then(() => monitor.changed(job));
  }

  /** Makes sure that the run is reported, unless another instance completes it. */
  #onSkipped(time: number, error: unknown): void {
    const { history, ownJobs, callers, skippedCalls } = this.jobs;
    const { job, keys, settings } = this;
    const { once: mark = this.#marks[0], minHoldMs = 0 } = settings;
    const call =
      mark === undefined ? undefined : { keys, mark, until: Math.max(this.tick.nextTime, time + (job.catchUpMs ?? 0)) };
    if (error instanceof LockShutdownError) return;
    if (job.kind === 'called') return callers.skipped(this.#own, time, this.#scope!, call);
    // The record shows the time as missed, unless the store has lost it during the outage.
    if (!(error instanceof LockBusyError)) return this.#recordMiss(time, job.catchUpMs, 'unavailable');
    ownJobs.activityOf(job).refusal = { time, cause: 'busy' };
    // The holder may be doing this work, for an earlier time or for a call of the application.
    if (call && settings.once !== undefined) void skippedCalls.follow({ ...call, onDone: () => this.#onDone(time) });
    // The first release relies on `minHold`, and records no runs.
    if (!job.catchUpMs || minHoldMs === 0 || Number(error.holder?.since ?? time) <= time - minHoldMs) return;
    void history.note(this.#own, { kind: 'unclear', scheduledAt: time });
    this.#recordMiss(time, undefined, 'busy');
  }

  /** Any run for this time replaces the entry. */
  #recordMiss(time: number, catchUpMs: number | undefined, cause: MissCause): void {
    const { history, records, monitor } = this.jobs;
    const { job, schedule } = this.#own;
    const own = { job: { ...job, catchUpMs }, schedule };
    records.change(job, (record, now) => withEntry(record, { ...newEntry(record, own, time, now), cause }, now));
    void history.inBackground(() => records.update(job, (record) => record));
    monitor.changed(job);
  }

  /** Earlier releases know only the mark with the name of the job. The one with its id survives a rename. */
  #nameRun(time: number): RunSettings {
    const { job, keys, settings } = this;
    const { nextTime, repeat } = this.tick;
    const id = keys.length === 1 ? job.id : shortHash([job.id, keys]);
    // A second call with the same key in one tick is other work.
    const calls = this.#scope?.calls;
    const count = (calls?.get(id + keys[0]) ?? 0) + 1;
    if (job.kind === 'called') calls?.set(id + keys[0], count);
    const formerNames = job.kind === 'cron' ? this.jobs.ownJobs.formerNames(recordIdOf(job)) : [];
    const names = new Set([job.name, id, ...formerNames]);
    this.#marks = [...names].map((name) => markName(name, time) + (count > 1 ? `, call ${count}` : ''));
    if (job.kind === 'called' && job.catchUpRules?.retriesError)
      this.#marks = [...this.#marks, `${this.#marks.at(-1)}, attempt ${executionOf(this.#scope!.tick)}`];
    const [once, ...aliases] = this.#marks;
    // Other instances can try for this time. Their clocks may differ, so the run is remembered for twice as long.
    const lasting = (tryingMs: number): number =>
      Math.min(Math.max(2 * Math.min(tryingMs, nextTime - time), HOUR_MS), LONGEST_MS);
    const usualMs = job.hasOwnRememberFor
      ? settings.rememberForMs!
      : lasting(Math.max(job.options?.retryFor ?? 0, LONGEST_WAIT_MS));
    const rememberForMs = Math.max(
      usualMs,
      job.catchUpMs ? lasting(job.catchUpMs) : 0,
      callMemoryOf(job, nextTime - time),
    );
    // A failed run has its marks already.
    const name = ignoresMarks(repeat) ? { once: `${aliases[0]} after ${repeat!.afterToken}` } : { once, aliases };
    return { ...name, usesFirstKeyOnly: keys.length === 1, rememberForMs, reentrant: false };
  }

  async #runBeforeNextTick(mark: RunSettings): Promise<unknown> {
    const { runtime } = this.jobs.context;
    const retryFor = this.job.options?.retryFor ?? LONGEST_WAIT_MS;
    const untilNextMs = this.tick.nextTime - runtime.clock.wall();
    const startedAt = runtime.clock.monotonic();
    const leftOf = (ms: number): number => startedAt + Math.min(ms, untilNextMs) - runtime.clock.monotonic();
    for (;;) {
      try {
        return await this.#runWithLock(mark);
      } catch (error) {
        if (this.#runner.hasStarted || this.jobs.stopped.aborted) throw error;
        const pauseMs =
          error instanceof LockBusyError
            ? this.#onBusy(error, leftOf(LONGEST_WAIT_MS))
            : this.#onFailure(error, leftOf(retryFor));
        await pause(runtime, pauseMs, this.jobs.stopped, true);
      }
    }
  }

  async #runWithLock(changes: RunSettings): Promise<unknown> {
    const { context, stopped } = this.jobs;
    const waitMs = this.#waitMs;
    try {
      const mayStop = !this.#scope?.hasWorked;
      if (mayStop) stopped.throwIfAborted();
      // A single request is not aborted: other instances have seen its lock, and skip the run.
      const signal = mayStop && waitMs > 0 ? stopped : undefined;
      const settings = { ...this.settings, ...changes, waitMs, signal, wasRefused: this.#wasRefused };
      return await context.withLock(this.keys, settings, (lock) => this.#runner.run(lock, this.callback, this.#marks));
    } catch (error) {
      throw stopped.aborted && error === stopped.reason ? new LockShutdownError(this.keys[0]) : error;
    }
  }

  /** Returns the pause before the next request. Throws the error if there is none, as does `#onBusy`. */
  #onFailure(error: unknown, leftMs: number): number {
    const isOutage = error instanceof LockUnavailableError && !(error instanceof LockShutdownError);
    if (!isOutage || leftMs < OUTAGE_BACKOFF.firstMs) throw error;
    // The time can count as missed while this instance still tries.
    this.jobs.ownJobs.activityOf(this.job).refusal = { time: this.tick.time!, cause: 'unavailable' };
    this.jobs.outages.delayed(this.job.name, error);
    return Math.min(OUTAGE_BACKOFF.pauseMs(this.#failures++, this.jobs.context.runtime.random), leftMs * 0.75);
  }

  #onBusy(error: LockBusyError, leftMs: number): number {
    if (this.#waitMs > 0) throw error;
    this.#wasRefused = true;
    const lastHolder = this.#holder;
    this.#holder = JSON.stringify(error.holder);
    // The holder may only find out that its own run is done, for example of another job with this key.
    if (this.#holder !== lastHolder) return HOLDER_BACKOFF.pauseMs(0, this.jobs.context.runtime.random);
    if (this.job.options?.onBusy !== 'rerun' || leftMs < 1) throw error;
    // The next tick continues to wait, so a job runs only once for all the ticks that it has missed.
    this.#waitMs = Math.floor(leftMs);
    return 0;
  }
}

/** Only its mark keeps a completed call from running again, for as long as `catchUp` can repeat the calling job. */
function callMemoryOf({ kind, catchUpMs = 0, catchUpRules }: Job, periodMs: number): number {
  if (kind !== 'called' || !catchUpRules) return 0;
  return Math.min(2 * Math.max(periodMs, catchUpRules.isForAllTimes ? catchUpMs : 0), LONGEST_MS);
}

/** For intervals, and for cron jobs whose completed runs can't be remembered. */
function minHoldOf({ minHoldMs = 0 }: RunSettings, { intervalMs }: JobSchedule, untilNextMs: number): number {
  if (intervalMs === undefined) return minHoldMs || Math.min(untilNextMs * CRON_SHARE, LONGEST_CRON_MIN_HOLD_MS);
  return Math.max(minHoldMs, intervalMs * CRON_SHARE, intervalMs * INTERVAL_SHARE - ACQUIRE_DELAY_MS);
}

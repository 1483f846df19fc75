import { Backoff } from '../common/backoff.js';
import { LONGEST_MS } from '../common/duration.js';
import { formatTime, LockBusyError, LockShutdownError, LockUnavailableError } from '../common/errors.js';
import { pause } from '../common/promises.js';
import type { CallingJobs } from './calling-jobs.js';
import { MOST_ATTEMPTS, START_GRACE_MS } from './incomplete-run.js';
import { shortHash, workName } from './job-identity.js';
import type { JobMonitor } from './job-monitor.js';
import type { JobOutages } from './job-outages.js';
import type { JobCall, JobLock, JobSchedule, RunSettings, Tick } from './job.js';
import { currentTick, isWorkDone } from './job.js';
import { claimAttempt, type AttemptContext } from './run-attempts.js';
import { type UnfinishedRuns } from './unfinished-runs.js';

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

interface RunContext extends AttemptContext {
  readonly monitor: JobMonitor;
  readonly callers: CallingJobs;
  readonly outages: JobOutages;
  readonly unfinishedRuns: UnfinishedRuns;
  readonly stopped: AbortSignal;
}

/**
 * The run of a job for one tick. All instances give it the same name, so only one of them runs it. If an instance
 * doesn't get the lock, it may try again.
 */
export class ScheduledRun {
  readonly #scope = currentTick.getStore();
  #waitMs: number;
  #holder: string | undefined = 'none';
  #failures = 0;
  #hasStarted = false;
  /** The marks that say that the run is done. Empty if it has none. */
  #marks: readonly string[] = [];

  constructor(
    private readonly jobs: RunContext,
    private readonly call: JobCall,
    private readonly tick: Tick,
  ) {
    this.#waitMs = call.settings.waitMs ?? 0;
  }

  /** Resolves with undefined if the run is done. */
  async start(): Promise<unknown> {
    const { context, monitor, callers } = this.jobs;
    const { job, settings } = this.call;
    const { time, nextTime, schedule, repeat, isFalseStart } = this.tick;
    if (isFalseStart) return undefined;
    monitor.ticked(job.id, this.tick);
    if (job.mode === 'called' && time !== undefined) callers.called(job, { ...this.tick, time }, this.#scope!);
    try {
      if (settings.once !== undefined) return await this.#attemptNamedWork(settings.once);
      if (settings.oncePerTick === false) return await this.#attempt({});
      if (time === undefined || !context.capabilities.find('marks')) {
        return await this.#attempt({
          minHoldMs: minHoldOf(this.call, schedule, nextTime - context.runtime.clock.wall()),
        });
      }
      if (settings.onBusy === 'rerun' || repeat) this.#waitMs = 0;
      // The monitor starts a repeated run again.
      return await (repeat ? this.#attempt(this.#nameRun(time)) : this.#attemptUntilNextTick(this.#nameRun(time)));
    } catch (error) {
      if (this.#hasStarted || time === undefined) throw error;
      if (repeat && error instanceof LockBusyError) return undefined;
      this.#followSkipped(time, error);
      throw error;
    }
  }

  /** Makes sure that the run is reported, unless another instance completes it. */
  #followSkipped(time: number, error: unknown): void {
    const { monitor, recorder, callers } = this.jobs;
    const { job, keys, settings } = this.call;
    const { once: mark = this.#marks[0], minHoldMs = 0 } = settings;
    const isCall = job.mode === 'called' && mark !== undefined && !(error instanceof LockShutdownError);
    if (isCall) callers.skipped({ job, keys, mark, tick: { ...this.tick, time } });
    if (!(error instanceof LockBusyError)) return monitor.checkWithin(START_GRACE_MS);
    const heldSince = Number(error.holder?.since ?? time);
    // That holder does other work, and may keep the key for long.
    if (heldSince < time) monitor.checkWithin(START_GRACE_MS);
    if (!isCall) void monitor.watch(keys[0], this.#marks[0]);
    // The first release relies on `minHold`, and records no runs.
    if (job.catchUpMs && minHoldMs > 0 && heldSince > time - minHoldMs)
      void recorder.note(job, this.tick.schedule, { kind: 'unclear', scheduledAt: time });
  }

  /** The job names its work with `once`, so a scheduled time needs no run if that work is done. */
  async #attemptNamedWork(work: string): Promise<unknown> {
    const { context, monitor, stopped } = this.jobs;
    const { job, keys } = this.call;
    const { time, schedule } = this.tick;
    if (time === undefined) return this.#attempt({});
    try {
      const result = await this.#attempt({});
      if (!this.#hasStarted) monitor.foundDone(job, schedule, time);
      return result;
    } catch (error) {
      if (this.#hasStarted || !(error instanceof LockBusyError)) throw error;
      // The holder may be doing this work, for an earlier time or for a call of the application.
      void monitor.watch(keys[0]).then(async () => {
        if (stopped.aborted || !monitor.isLastTick(job.id, time)) return;
        if (await isWorkDone(context, keys, work).catch(() => false)) monitor.foundDone(job, schedule, time);
      });
      throw error;
    }
  }

  /** Earlier releases know only the mark with the name of the job. The one with its id survives a rename. */
  #nameRun(time: number): RunSettings {
    const { job, keys, settings } = this.call;
    const { nextTime, repeat } = this.tick;
    const id = keys.length === 1 ? job.id : shortHash([job.id, keys]);
    // A second call with the same key in one tick is other work.
    const calls = this.#scope?.calls;
    const count = (calls?.get(id + keys[0]) ?? 0) + 1;
    calls?.set(id + keys[0], count);
    const names = new Set([job.name, id, ...(job.mode ? [] : this.jobs.monitor.formerNames(job.id))]);
    this.#marks = [...names].map((name) => workName(name, time) + (count > 1 ? `, call ${count}` : ''));
    const [once, ...aliases] = this.#marks;
    // Other instances can try for this time. Their clocks may differ, so the run is remembered for twice as long.
    const lasting = (attemptsMs: number): number =>
      Math.min(Math.max(2 * Math.min(attemptsMs, nextTime - time), HOUR_MS), LONGEST_MS);
    const usualMs = settings.rememberForMs ?? lasting(Math.max(settings.retryFor ?? 0, LONGEST_WAIT_MS));
    const rememberForMs = Math.max(usualMs, job.catchUpMs ? lasting(job.catchUpMs) : 0);
    // A failed run has its marks already.
    const name = this.#isRequested ? { once: `${aliases[0]} after ${repeat!.afterToken}` } : { once, aliases };
    return { ...name, usesFirstKeyOnly: keys.length === 1, rememberForMs, reentrant: false };
  }

  get #isRequested(): boolean {
    return (this.tick.repeat?.reason ?? 'catchUp') !== 'catchUp';
  }

  async #attemptUntilNextTick(mark: RunSettings): Promise<unknown> {
    const { runtime } = this.jobs.context;
    const { retryFor = LONGEST_WAIT_MS } = this.call.settings;
    const untilNextMs = this.tick.nextTime - runtime.clock.wall();
    const startedAt = runtime.clock.monotonic();
    const leftOf = (ms: number): number => startedAt + Math.min(ms, untilNextMs) - runtime.clock.monotonic();
    for (;;) {
      try {
        return await this.#attempt(mark);
      } catch (error) {
        if (this.#hasStarted || this.jobs.stopped.aborted) throw error;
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
      const mayStop = !this.#scope?.hasWorked;
      if (mayStop) stopped.throwIfAborted();
      // A single attempt is not aborted: other instances have seen its lock, and skip the run.
      const signal = mayStop && waitMs > 0 ? stopped : undefined;
      return await this.call.withLock({ ...settings, waitMs, signal }, (lock, work) => this.#run(lock, work));
    } catch (error) {
      throw stopped.aborted && error === stopped.reason ? new LockShutdownError(this.call.keys[0]) : error;
    }
  }

  async #run(lock: JobLock, work: () => Promise<unknown>): Promise<unknown> {
    const { monitor, recorder, callers, unfinishedRuns, stopped } = this.jobs;
    const { job, settings } = this.call;
    const { tick } = this;
    const { time = 0, nextTime, repeat } = tick;
    const hasMark = this.#marks.length > 0;
    const attempt =
      hasMark && (repeat || job.catchUpMs) ? await claimAttempt(this.jobs, job, { ...tick, time }, lock) : undefined;
    if (attempt === 0) return void (lock.awaitsMark = false);
    const recordEnd = await recorder.started(job, tick, lock, attempt);
    if (lock.loss) throw lock.loss;
    this.#hasStarted = true;
    if (this.#scope) this.#scope.hasWorked = true;
    if (job.mode === 'called') callers.working(job, { ...tick, time }, this.#scope!);
    // The mark of the previous run must still exist.
    if (hasMark && !repeat && settings.rememberForMs === undefined && nextTime - time <= LONGEST_WAIT_MS) {
      unfinishedRuns.checkPrevious(job.name, lock.key, 2 * time - nextTime).catch(() => undefined);
    }
    const onEnd = monitor.working(job.id);
    const end = async (result: 'done' | 'failed' | 'lost', error?: unknown): Promise<void> => {
      const recorded = recordEnd(result, error);
      // The mark of a success is more urgent, and also tells readers of the history that the run has ended.
      if (result !== 'done' || !hasMark || this.#isRequested) await recorded;
      onEnd(result === 'done');
      // At the level of the warning that it answers.
      if (repeat && repeat.reason !== 'test' && result === 'done')
        this.jobs.context.log.warn(`The run of ${job.name} for ${formatTime(new Date(time))} is now completed.`);
      if (result === 'lost' && stopped.aborted && job.catchUpMs && attempt! < MOST_ATTEMPTS)
        this.jobs.context.log.warn(
          `The shutdown has interrupted the run of ${job.name} for ${formatTime(new Date(time))}. Within \`catchUp\`, another instance starts it again.`,
        );
      if (result === 'lost' || !hasMark) return;
      if (this.#isRequested) await Promise.allSettled(this.#marks.map((mark) => lock.addMark(mark)));
      // Otherwise, each instance would repeat a failing job.
      if (result === 'failed') await lock.complete().catch(() => undefined);
    };
    try {
      const result = await (settings.oncePerTick === false
        ? work()
        : currentTick.run({ tick, calls: new Map(), isInRun: true, isRepeatable: job.mode === undefined }, work));
      await end(lock.loss ? 'lost' : 'done');
      return result;
    } catch (error) {
      // A shutdown may have closed what the job needs.
      await end(lock.loss || (stopped.aborted && !lock.isReleased) ? 'lost' : 'failed', error);
      throw error;
    }
  }

  /** Returns the pause before the next attempt. Throws the error if there is none, as does `#onBusy`. */
  #onFailure(error: unknown, leftMs: number): number {
    const isOutage = error instanceof LockUnavailableError && !(error instanceof LockShutdownError);
    if (!isOutage || leftMs < OUTAGE_BACKOFF.firstMs) throw error;
    this.jobs.outages.delayed(this.call.job.name, error);
    this.jobs.monitor.checkWithin(START_GRACE_MS);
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
function minHoldOf({ settings }: JobCall, { intervalMs }: JobSchedule, untilNextMs: number): number {
  const { minHoldMs = 0, hasOwnMinHold } = settings;
  if (hasOwnMinHold) return minHoldMs;
  if (intervalMs === undefined) return minHoldMs || Math.min(untilNextMs * CRON_SHARE, LONGEST_CRON_MIN_HOLD_MS);
  return Math.max(minHoldMs, intervalMs * CRON_SHARE, intervalMs * INTERVAL_SHARE - ACQUIRE_DELAY_MS);
}

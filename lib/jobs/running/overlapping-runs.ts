import type { LockBusyError, LockHolder } from '../../common/errors.js';
import { isFrequent, QUIET_MS } from '../schedule/job-periods.js';
import type { JobContext, Tick } from '../job.js';
import { describeOverlap } from './run-messages.js';
import type { RunObserver } from './run-observer.js';

/** The run that holds the key of a job. */
interface FoundRun {
  readonly holder: LockHolder;
  /** The earliest time at which it is known to have held the key, by the clock of this process. */
  readonly heldAt: number;
  isReported: boolean;
}

/** The clocks of two instances usually differ by less. */
const USUAL_CLOCK_DIFFERENCE_MS = 1000;

/** A run gets its key a little after its tick. */
const PERIOD_SHARE = 0.9;

/** Remembers which runs of scheduled jobs held the key when a run of this process was skipped. */
export class OverlappingRuns {
  /** The runs that were found, by job and key. */
  readonly #runs = new Map<string, FoundRun>();
  /** The last warning about each job, on the monotonic clock. */
  readonly #warnedAt = new Map<string, number>();

  constructor(
    private readonly context: JobContext,
    private readonly monitor: RunObserver,
  ) {}

  /** Must be called when this process has got the key. */
  ended(job: string, key: string): void {
    this.#runs.delete(`${job} ${key}`);
  }

  /**
   * Must be called for each skipped run whose key is taken. Warns if the run for an earlier time is the reason,
   * but at most once an hour for each job. Returns whether it did.
   */
  warnOf(job: string, tick: Tick, { key, holder, heldByThisProcess, released, situation }: LockBusyError): boolean {
    if (!holder || released) return false;
    const { clock } = this.context.runtime;
    const { intervalMs = 0 } = tick.schedule;
    // The tick of an interval counts from its start, however long the store takes to refuse it.
    const { time = intervalMs > 0 ? tick.nextTime - intervalMs : clock.wall() - USUAL_CLOCK_DIFFERENCE_MS } = tick;
    // If the job is not frequent, the monitor reports the skipped time, with advice.
    if (tick.time !== undefined && !isFrequent(time, tick.nextTime) && this.monitor.isRunning) return false;
    const name = `${job} ${key}`;
    let run = this.#runs.get(name);
    if (!run || !isSame(run.holder, holder)) {
      // Another process may have started its run for this same time, and its clock may differ.
      const since = holder.since.getTime();
      run = {
        holder,
        heldAt: heldByThisProcess ? since : Math.max(time, Math.min(since, clock.wall())),
        isReported: false,
      };
      this.#runs.set(name, run);
    }
    // A run that has started late is not too long, and an interval that is registered twice has ticks in between.
    const periodMs = isFrequent(time, tick.nextTime) ? tick.nextTime - time : intervalMs;
    const isEarlier = run.heldAt + periodMs * PERIOD_SHARE < time;
    const isQuiet = clock.monotonic() - (this.#warnedAt.get(job) ?? -Infinity) < QUIET_MS;
    if (!isEarlier || run.isReported || isQuiet) return false;
    this.#warnedAt.set(job, clock.monotonic());
    this.context.log.warn(describeOverlap(job, situation));
    return (run.isReported = true);
  }
}

function isSame(one: LockHolder, other: LockHolder): boolean {
  return one.pod === other.pod && one.pid === other.pid && one.since.getTime() === other.since.getTime();
}

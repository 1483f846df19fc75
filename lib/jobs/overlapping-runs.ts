import type { LockBusyError, LockHolder } from '../common/errors.js';
import { describeOverlap } from './job-messages.js';
import type { JobContext, Tick } from './job.js';

/** The run that holds the key of a job. */
interface FoundRun {
  readonly holder: LockHolder;
  readonly isOwn: boolean;
  /** The first scheduled time that was skipped because of it, in ms since 1970. */
  readonly firstSkipped: number;
  isReported: boolean;
}

/** The clocks of two instances usually differ by less. */
const CLOCK_TOLERANCE_MS = 1000;

/** Remembers which runs of scheduled jobs held the key when a run of this process was skipped. */
export class OverlappingRuns {
  /** By job and key. */
  readonly #runs = new Map<string, FoundRun>();

  constructor(private readonly context: JobContext) {}

  /** Must be called when this process has got the key. */
  ended(job: string, key: string): void {
    this.#runs.delete(`${job} ${key}`);
  }

  /**
   * Must be called for each skipped run whose key is taken. Warns if the run for an earlier time is the reason,
   * but only once for each such run. Returns whether it did.
   */
  warnOf(job: string, tick: Tick, { key, holder, heldByThisProcess, released, situation }: LockBusyError): boolean {
    if (!holder || released) return false;
    const { intervalMs } = tick.schedule;
    // The tick of an interval counts from its start, however long the store takes to refuse it.
    const startedAt = intervalMs === undefined ? this.context.runtime.clock.wall() : tick.nextTime - intervalMs;
    const { time = startedAt - CLOCK_TOLERANCE_MS } = tick;
    const name = `${job} ${key}`;
    let run = this.#runs.get(name);
    if (!run || !isSame(run.holder, holder)) {
      run = { holder, isOwn: heldByThisProcess, firstSkipped: time, isReported: false };
      this.#runs.set(name, run);
    }
    // Another process may have started its run for this same time, and its clock may differ.
    // An interval that is registered twice has two ticks at almost the same time.
    const sameTickMs = (intervalMs ?? 0) / 2;
    const isEarlier = run.firstSkipped + sameTickMs < time || (run.isOwn && holder.since.getTime() < time);
    if (!isEarlier || run.isReported) return false;
    this.context.log.warn(describeOverlap(job, situation));
    return (run.isReported = true);
  }
}

function isSame(one: LockHolder, other: LockHolder): boolean {
  return one.pod === other.pod && one.pid === other.pid && one.since.getTime() === other.since.getTime();
}

import { formatTime, type LockBusyError, type LockHolder } from '../common/errors.js';
import { quote } from '../common/redact.js';
import { workName } from './job-identity.js';
import type { JobContext, Tick } from './job.js';

/** The run that holds the key of a job. */
interface FoundRun {
  readonly holder: LockHolder;
  readonly isOwn: boolean;
  /** The first and the last scheduled time that was skipped because of it, in ms since 1970. */
  readonly firstSkipped: number;
  lastSkipped: number;
  isReported: boolean;
}

/** The clocks of two instances usually differ by less. */
const CLOCK_TOLERANCE_MS = 1000;

/** Remembers which runs of scheduled jobs held the key when a run of this process was skipped. */
export class UnfinishedRuns {
  /** By job and key. */
  readonly #runs = new Map<string, FoundRun>();

  constructor(private readonly context: JobContext) {}

  /**
   * Must be called for each skipped run whose key is taken. Warns if the run for an earlier time is the reason,
   * but only once for each such run. Returns whether it did.
   */
  warnOf(job: string, tick: Tick, { key, holder, heldByThisProcess, released, situation }: LockBusyError): boolean {
    if (!holder || released) return false;
    const { time = this.context.runtime.clock.wall() - CLOCK_TOLERANCE_MS } = tick;
    const name = `${job} ${key}`;
    let run = this.#runs.get(name);
    if (!run || !isSame(run.holder, holder)) {
      run = { holder, isOwn: heldByThisProcess, firstSkipped: time, lastSkipped: time, isReported: false };
      this.#runs.set(name, run);
    }
    run.lastSkipped = time;
    // Another process may have started its run for this same time, and its clock may differ.
    const isEarlier = run.firstSkipped < time || (run.isOwn && holder.since.getTime() < time);
    if (!isEarlier || run.isReported) return false;
    this.context.log.warn(
      `Skipped ${job}, because an earlier run has not ended, or other work has the same key. ${situation} ` +
        'If that run hangs, restart its process, and set `maxHold` to limit such runs. Further runs that it delays are logged at debug level.',
    );
    return (run.isReported = true);
  }

  /**
   * Must be called when this process has got the key. Warns if another process still held it at `lastTime` or later, and
   * did not complete its run. That process may be frozen or dead, so it can't log that itself.
   */
  async checkPrevious(job: string, key: string, lastTime: number): Promise<void> {
    const name = `${job} ${key}`;
    const run = this.#runs.get(name);
    this.#runs.delete(name);
    if (!run || run.isOwn || run.lastSkipped < lastTime) return;
    const { holder, firstSkipped: time } = run;
    if (holder.since.getTime() < time - CLOCK_TOLERANCE_MS) return;
    if (await this.context.capabilities.require('marks').isDone(key, workName(job, time))) return;
    this.context.log.warn(
      `The run of ${job} at ${formatTime(new Date(time))} was not completed. ${holder.pod} (pid ${holder.pid}) had its lock ${quote(key)} since ${formatTime(holder.since)}. ` +
        'Check whether that process has crashed, is frozen, or has lost the lock.',
    );
  }
}

function isSame(one: LockHolder, other: LockHolder): boolean {
  return one.pod === other.pod && one.pid === other.pid && one.since.getTime() === other.since.getTime();
}

import { formatDuration, type LockUnavailableError, type NodeFailure } from '../common/errors.js';
import type { JobContext } from './job.js';

interface Outage {
  readonly startedAt: number;
  readonly loggedReasons: Set<string>;
  /** The number of skipped runs of each method. */
  readonly skippedRuns: Map<string, number>;
}

/**
 * Logs each outage of the lock store and each new reason once, and when scheduled methods can run again. Otherwise, the
 * scheduler would log a stack trace for every run of every method.
 */
export class JobOutages {
  #outage: Outage | undefined;

  constructor(private readonly context: Pick<JobContext, 'runtime' | 'log'>) {}

  skipped(method: string, error: LockUnavailableError): void {
    const { skippedRuns } = this.#report(`Skipped ${method}.`, error);
    skippedRuns.set(method, (skippedRuns.get(method) ?? 0) + 1);
  }

  /** The run may still happen, if the store responds soon enough. */
  delayed(method: string, error: LockUnavailableError): void {
    this.#report(`Delayed ${method}.`, error);
  }

  #report(event: string, { causes, message }: LockUnavailableError): Outage {
    const current = this.#outage;
    const startedAt = this.context.runtime.clock.monotonic();
    const outage = current ?? { startedAt, loggedReasons: new Set(), skippedRuns: new Map<string, number>() };
    this.#outage = outage;

    const newReasons = causes.map(reasonOf).filter((reason) => !outage.loggedReasons.has(reason));
    if (current && newReasons.length === 0) {
      this.context.log.debug(`${event} ${message}`);
      return outage;
    }
    for (const reason of newReasons) outage.loggedReasons.add(reason);
    const line = `${event} ${message} Scheduled jobs can't run until the store responds again. Further delayed and skipped runs are logged at debug level.`;
    // A quarantine ends without any action, so it is not an error.
    if (causes.every(({ untilMs }) => untilMs !== undefined)) this.context.log.warn(line);
    else this.context.log.error(line);
    return outage;
  }

  /** Ends the outage. Must be called when the manager has acquired a lock, or has found it taken. */
  responded(): void {
    const outage = this.#outage;
    if (!outage) return;
    this.#outage = undefined;
    const methods = [...outage.skippedRuns].map(([method, runs]) => `${method} (${runs})`);
    this.context.log.warn(
      `Scheduled jobs can run again. Runs that this instance skipped in ${formatDuration(this.context.runtime.clock.monotonic() - outage.startedAt)}: ${methods.join(', ') || 'none'}.`,
    );
  }
}

/** Returns the error code of the server, such as `LOADING`. All connection errors count as one reason. */
function reasonOf({ reason, untilMs }: NodeFailure): string {
  if (untilMs !== undefined) return 'quarantine';
  return /^(?:not connected \()?([A-Z]+) /.exec(reason)?.[1] ?? 'no response';
}

import { isOverload, type LockUnavailableError, type NodeFailure } from '../../common/errors.js';
import { formatDuration } from '../../common/format-duration.js';
import { failureBehind } from '../../common/node-failure.js';
import { pause } from '../../common/promises.js';
import type { JobContext } from '../job.js';

const NO_RESPONSE = 'no response';
const OVERLOAD = 'overload';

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
  readonly #delayedRuns = new Set<() => void>();

  constructor(private readonly context: Pick<JobContext, 'runtime' | 'log'>) {}

  skipped(method: string, error: LockUnavailableError): void {
    const { skippedRuns } = this.#report(`Skipped ${method}.`, error);
    skippedRuns.set(method, (skippedRuns.get(method) ?? 0) + 1);
  }

  /** The run may still happen, if the store responds soon enough. */
  delayed(method: string, error: LockUnavailableError): void {
    this.#report(`Delayed ${method}.`, error);
  }

  /** Resolves after `ms`, when `stopped` aborts, or with `wakeRuns`. */
  async backOff(ms: number, stopped: AbortSignal): Promise<void> {
    if (stopped.aborted) return;
    const woken = new AbortController();
    const wake = (): void => woken.abort();
    this.#delayedRuns.add(wake);
    stopped.addEventListener('abort', wake);
    await pause(this.context.runtime, ms, woken.signal, true);
    stopped.removeEventListener('abort', wake);
    this.#delayedRuns.delete(wake);
  }

  /** Lets the runs ask for their locks now, because their backoff can be much longer than the rest of a pause. */
  wakeRuns(): void {
    for (const wake of this.#delayedRuns) wake();
  }

  #report(event: string, error: LockUnavailableError): Outage {
    const { causes, fullMessage } = error;
    const startedAt = this.context.runtime.clock.monotonic();
    const outage = this.#outage ?? { startedAt, loggedReasons: new Set(), skippedRuns: new Map<string, number>() };
    this.#outage = outage;

    // The store announces a quarantine itself, and it ends without any action.
    const reasons =
      causes.length === 0 ? [NO_RESPONSE] : causes.filter(({ untilMs }) => untilMs === undefined).map(reasonOf);
    const isNews = reasons.some((reason) => !outage.loggedReasons.has(reason));
    if (!isNews) {
      this.context.log.debug(`${event} ${fullMessage}`);
      return outage;
    }
    for (const reason of reasons) outage.loggedReasons.add(reason);
    const end = isOverload(error)
      ? 'the requests before them are sent'
      : 'the store responds again, or a configured `fallback` takes over';
    this.context.log.error(
      `${event} ${fullMessage} Scheduled jobs can't run until ${end}. Further delayed and skipped runs are logged at debug level.`,
    );
    return outage;
  }

  /** Ends the outage. Must be called when the manager has acquired a lock, or has found it taken. */
  responded(): void {
    const outage = this.#outage;
    if (!outage) return;
    this.#outage = undefined;
    const methods = [...outage.skippedRuns].map(([method, runs]) => `${method} (${runs})`);
    this.context.log[outage.loggedReasons.size > 0 ? 'warn' : 'debug'](
      `Scheduled jobs can run again. Runs that this instance skipped in ${formatDuration(this.context.runtime.clock.monotonic() - outage.startedAt)}: ${methods.join(', ') || 'none'}.`,
    );
  }
}

/** Returns the error code of the server, such as `LOADING`. All connection errors count as one reason. */
function reasonOf(cause: NodeFailure): string {
  if (cause.backlogMs !== undefined) return OVERLOAD;
  return failureBehind(cause).serverCode ?? NO_RESPONSE;
}

import { isPermanent, LockUnavailableError } from '../../common/errors.js';
import type { JobContext } from '../job.js';

/** How long nothing is recorded after an error that somebody has to fix, such as a missing table. */
const PAUSE_MS = 60_000;
/** After any other error, a warning needs so many failed writes in a row, over at least this time. */
const [LEAST_FAILURES, LEAST_FAILING_MS] = [3, 10_000];

/** The events of all jobs, or the record with this id. A store can refuse one of them, and accept the others. */
export type WriteTarget = 'events' | `record ${string}`;

interface FailingWrites {
  readonly since: number;
  readonly count: number;
  /** The number of answers that the store had given at the last failure. */
  readonly answers: number;
}

/** Logs when the history stops taking writes, and when it takes them again. An outage of the whole store has its own report. */
export class HistoryFailures {
  readonly #failing = new Map<WriteTarget, FailingWrites>();
  /** What has failed, from the warning until it works again. */
  #reported: WriteTarget | 'read' | undefined;
  #answers = 0;
  #pausedUntil = Number.NEGATIVE_INFINITY;

  constructor(private readonly context: Pick<JobContext, 'runtime' | 'log'>) {}

  get isPaused(): boolean {
    return this.#now < this.#pausedUntil;
  }

  endPause(): void {
    this.#pausedUntil = Number.NEGATIVE_INFINITY;
  }

  /** Must be called when the store has answered a read, or a request for a lock. */
  storeResponded(): void {
    this.#answers++;
  }

  /** Settles as the write does. */
  async watch(target: WriteTarget, write: Promise<unknown>): Promise<void> {
    try {
      await write;
    } catch (error) {
      this.#writeFailed(target, error);
      throw error;
    }
    this.#written(target);
  }

  /** For the requests that a run or a check makes by itself. An operator gets the error instead. */
  pauseIfPermanent(error: unknown): void {
    if (!(error instanceof LockUnavailableError) || !isPermanent(error)) return;
    this.#pausedUntil = this.#now + PAUSE_MS;
    this.#report([...this.#failing.keys()].at(-1) ?? 'read', error);
  }

  get #now(): number {
    return this.context.runtime.clock.monotonic();
  }

  #writeFailed(target: WriteTarget, error: unknown): void {
    // Only an unsaved record is written again at once, so the next event can be a day away.
    if (this.#reported === 'events') this.#reported = target;
    const last = this.#failing.get(target);
    if (last?.answers === this.#answers || !(error instanceof LockUnavailableError)) return;
    const { since = this.#now, count = 0 } = last ?? {};
    this.#failing.set(target, { since, count: count + 1, answers: this.#answers });
    if (count + 1 >= LEAST_FAILURES && this.#now - since >= LEAST_FAILING_MS) this.#report(target, error);
  }

  #written(target: WriteTarget): void {
    // The events have failed together with this record, so their count ends too.
    if (this.#failing.delete(target)) this.#failing.delete('events');
    if (this.#reported !== target && (this.#reported !== 'read' || target === 'events')) return;
    this.#reported = undefined;
    this.#failing.clear();
    this.context.log.warn('The runs of scheduled jobs are recorded again.');
  }

  #report(failed: WriteTarget | 'read', { fullMessage }: LockUnavailableError): void {
    if (this.#reported !== undefined) return;
    this.#reported = failed;
    this.context.log.warn(
      `The runs of scheduled jobs are not recorded. ${fullMessage} Jobs still run as long as their locks work, but missed runs may be neither reported nor caught up. ` +
        'Fix that cause, and keep this instance running until it logs that runs are recorded again, because only its memory has their results.',
    );
  }
}

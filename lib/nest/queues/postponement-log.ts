import { BoundedMap } from '../../common/bounded-map.js';
import { systemRuntime } from '../../common/runtime.js';
import { logger } from '../call-logger.js';
import { describeQueueJob, LONGEST_DELAY_MS, type QueueJob } from './postponement.js';

/** A key that is forgotten only causes one more line. */
const MOST_KEYS = 1024;
/** A job that still waits is postponed again within this time. */
const END_OF_BURST_MS = 2 * LONGEST_DELAY_MS;
/** No lock has this key. */
const OUTAGE = '';

/** Logs the first postponed job of each burst: for each busy key, and for all keys together in an outage. */
export class PostponementLog {
  /** When a job was last postponed, on the monotonic clock. */
  readonly #lastTimes = new BoundedMap<string, number>(MOST_KEYS);

  /**
   * @param busyKey undefined in an outage
   * @param reason complete sentences that name the key
   */
  report(job: QueueJob, busyKey: string | undefined, reason: string): void {
    const now = systemRuntime.clock.monotonic();
    const lastTime = this.#lastTimes.get(busyKey ?? OUTAGE);
    this.#lastTimes.set(busyKey ?? OUTAGE, now);
    if (lastTime !== undefined && now - lastTime < END_OF_BURST_MS) return;
    const further = busyKey === undefined ? 'in this outage' : 'for this key';
    logger.debug(
      `Postponed ${describeQueueJob(job)}. ${reason} Jobs that follow soon ${further} get no line of their own.`,
    );
  }
}

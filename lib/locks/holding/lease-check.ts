import { toUnavailableError, type LockUnavailableError, type LossReason } from '../../common/errors.js';
import { FailureError, withBlock } from '../../common/failure.js';
import { withTimeout } from '../../common/promises.js';
import type { Timers } from '../../common/runtime.js';
import type { HeldLock } from './held-lock.js';
import type { Watchdog } from './watchdog.js';

/** Work waits for a renewal for this share of its ttl. A longer wait would use up the lease that is left. */
const WAIT_SHARE = 0.1;
const LONGEST_WAIT_MS = 1000;
/** A process that is blocked again and again never gets a fresh lease, and its work must still begin. */
const MOST_USELESS_RENEWALS = 3;

const TOO_LATE: Partial<Record<LossReason, string>> = {
  expired: 'the work could only have begun after the lease had expired',
  'max-hold': 'the work could only have begun after the end of `maxHold`',
};

/**
 * Looks at the lease of a lock just before its work begins. One answer of the store continues many calls. While the
 * first ones compute, the leases of the others run out, and no timer can renew them.
 */
export class LeaseCheck {
  /** How many calls have begun with a fresh lease after they had waited for a renewal. */
  #refreshedCalls = 0;

  constructor(
    private readonly timers: Timers,
    private readonly watchdog: Pick<Watchdog, 'blockedMs' | 'handleOverdue'>,
  ) {}

  /**
   * Yields the renewals that the work must await: none for a fresh lease, and usually one for a stale lease. This is no
   * async function, because other work can compute between the end of such a function and the code that awaits it.
   */
  *renewals(lock: HeldLock, isStopped: () => boolean): Generator<Promise<unknown>, void> {
    let uselessRenewals = 0;
    while (lock.isStale && uselessRenewals < MOST_USELESS_RENEWALS && !isStopped()) {
      const refreshedBefore = this.#refreshedCalls;
      let isAnswered = false;
      // Work that has begun needs its renewals too. They must be sent before this work can block the event loop again.
      this.watchdog.handleOverdue();
      yield this.#renewBriefly(lock).then((result) => (isAnswered = result));
      this.watchdog.handleOverdue();
      if (!isAnswered || lock.loss) return;
      if (!lock.isStale) return void this.#refreshedCalls++;
      // If the same answer has let another call begin, this call is one step closer to its own turn.
      if (this.#refreshedCalls === refreshedBefore) uselessRenewals++;
    }
  }

  /** Returns the error for a call that gives up, because this lock was lost before its work began. */
  toRefusal({ key, loss }: HeldLock): LockUnavailableError {
    const problem = (loss && TOO_LATE[loss.reason]) ?? 'the lock was lost before the work could begin';
    const failure = withBlock(`it granted the lock, but ${problem}`, this.watchdog.blockedMs);
    return toUnavailableError(key, new FailureError(failure));
  }

  /** Resolves with whether the store has answered in time. Time in which the event loop is blocked doesn't count. */
  #renewBriefly(lock: HeldLock): Promise<boolean> {
    const limitMs = Math.min(lock.ttlMs * WAIT_SHARE, LONGEST_WAIT_MS);
    return withTimeout(lock.requestRenewal(), limitMs, this.timers).catch(() => false);
  }
}

import { now, type Timestamp } from '../../common/deadline.js';
import type { HoldingContext } from './holding-context.js';
import type { Lease } from './lease.js';
import type { StoredLock } from './store-client.js';
import { Timeout } from './watchdog.js';

/**
 * Keeps renewing the key of a lock that a shutdown has ended. Its work may not stop, and any hook of the application can
 * keep the process alive for longer than the ttl. Another instance would then do the same work at the same time.
 */
export class KeyRetention {
  #timeout: Timeout | undefined;
  #isStopped = false;

  constructor(
    private readonly lock: StoredLock,
    private readonly lease: Lease,
    private readonly context: Pick<HoldingContext<never>, 'client' | 'clock' | 'watchdog'>,
  ) {
    this.#schedule();
  }

  stop(): void {
    this.#isStopped = true;
    this.#timeout?.cancel();
  }

  #schedule(): void {
    if (this.#isStopped) return;
    const { clock, watchdog } = this.context;
    const at = now(clock);
    this.#timeout = new Timeout(watchdog, this.lease.renewalDueAt(at), () => void this.#renew(now(clock)), at);
  }

  /** The loss is reported already, so the end of the lease or of `maxHold` needs no further report. */
  async #renew(sentAt: Timestamp): Promise<void> {
    const { lease, context } = this;
    if (lease.endReason(sentAt)) return;
    try {
      if (!(await context.client.renewAlone(this.lock))) return;
      lease.extend(sentAt);
    } catch {
      lease.scheduleRetry(now(context.clock));
    }
    this.#schedule();
  }
}

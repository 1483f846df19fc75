import type { LockLostError } from '../../common/errors.js';
import type { Clock } from '../../common/runtime.js';
import type { LockClient } from './store-client.js';
import type { Watchdog } from './watchdog.js';

/** Is notified about what happens to held locks. */
export interface HeldLockListener<Held> {
  onGranted(lock: Held): void;
  /** @param isLate whether an earlier renewal was missing */
  onRenewed(lock: Held, isLate: boolean): void;
  /** Called once, when the lock is released or lost. */
  onEnded(lock: Held, loss: LockLostError | undefined): void;
  /** Called when a renewal or a release failed, unless a caller of `renew()` gets the error or the lock is lost. */
  onRequestFailed(lock: Held, request: 'renew' | 'release', error: unknown): void;
  /** Called when work with `once` releases its lock before it is done. */
  onEarlyRelease(lock: Held): void;
  /** Called once, if re-entered calls still hold the lock a whole ttl after the outer call has released it. */
  onOutlived(lock: Held): void;
  /** Called once, if the lock is renewed for longer than its options suggest. */
  onLongHold(lock: Held): void;
}

/** What the parts of all held locks of a manager share. */
export interface HoldingContext<Held> {
  readonly client: LockClient;
  readonly watchdog: Watchdog;
  readonly clock: Clock;
  readonly listener: HeldLockListener<Held>;
}

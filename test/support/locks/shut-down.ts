import type { LockManager } from '../../../lib/manager/lock-manager.js';

/** Ends a manager after a test. A shutdown alone keeps the keys that the test has not released, as if their work ran. */
export function releaseAndShutDown(locks: LockManager, timeoutMs = 1000): Promise<void> {
  const ended = locks.shutdown(timeoutMs);
  for (const lock of [...locks.context.shutdown.heldLocks]) void lock.release();
  return ended;
}

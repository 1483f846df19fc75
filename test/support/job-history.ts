import { JobHistory } from '../../lib/jobs/storage/job-history.js';
import type { LockManager } from '../../lib/locks/lock-manager.js';

/** Returns a history on the store of this manager, to write events as another instance would. */
export function historyOf({ context }: LockManager): JobHistory {
  const { warn } = context.log;
  const withLock = () => Promise.reject(new Error('A history takes no locks.'));
  return new JobHistory({ ...context, log: { warn, error: warn, debug: () => undefined }, withLock });
}

import { toJobContext } from '../../../lib/jobs/job.js';
import { JobHistory } from '../../../lib/jobs/storage/job-history.js';
import type { LockManager } from '../../../lib/manager/lock-manager.js';

/** Returns a history on the store of this manager, to write events as another instance would. */
export function historyOf({ context }: LockManager): JobHistory {
  return new JobHistory(toJobContext(context));
}

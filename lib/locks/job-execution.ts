import type { JobExecution } from '../jobs/job.js';
import { leaveUndone, type HeldLock } from './holding/held-lock.js';

/** Runs an execution of a job as the callback of `withLock`, and settles as the method of the job has. */
export async function runJobExecution(lock: HeldLock, execution: JobExecution): Promise<unknown> {
  const { result, settled } = await execution(lock);
  if (result !== 'done') leaveUndone(lock);
  if (settled?.status === 'rejected') throw settled.reason;
  return settled?.value;
}

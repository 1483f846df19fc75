import type { JobAttempt } from '../jobs/job.js';
import { leaveUndone, type HeldLock } from './holding/held-lock.js';

/** Runs an attempt of a job as the callback of `withLock`, and settles as the method of the job has. */
export async function runAttempt(lock: HeldLock, attempt: JobAttempt): Promise<unknown> {
  const { result, settled } = await attempt(lock);
  if (result !== 'done') leaveUndone(lock);
  if (settled?.status === 'rejected') throw settled.reason;
  return settled?.value;
}

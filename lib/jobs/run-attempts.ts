import { toUnavailableError } from '../common/errors.js';
import { MOST_ATTEMPTS } from './incomplete-run.js';
import type { JobHistory } from './job-history.js';
import { workName } from './job-identity.js';
import type { JobRecorder } from './job-recorder.js';
import { hasMark, type Job, type JobContext, type JobLock, type TimedTick } from './job.js';

export interface AttemptContext {
  readonly context: JobContext;
  readonly history: JobHistory;
  readonly recorder: JobRecorder;
}

/**
 * Decides under the lock whether a run can start, because another instance or an operator may have acted since the last
 * look at the history. Counts the attempt in the store first, so that a job that ends its process is counted too.
 * @returns the number of the attempt, or 0 if it must not start
 * @throws LockUnavailableError
 */
export async function claimAttempt(
  { context, history, recorder }: AttemptContext,
  job: Job,
  { time, schedule, repeat }: TimedTick,
  lock: JobLock,
): Promise<number> {
  const markOf = (attempt: number): string => `attempt ${attempt} of ${workName(job.id, time)}`;
  let used = 0;
  while (used < MOST_ATTEMPTS && (await hasMark(context, lock.key, markOf(used + 1)))) used++;
  if (repeat?.reason === 'test') return used + 1;
  let attempt = used + 1;
  if (repeat || used > 0) {
    const incomplete = await history.readUnderLock(job.id, time);
    if (!incomplete || (repeat ? incomplete.retry !== repeat.reason : incomplete.result === 'failed')) return 0;
    attempt = Math.max(used, incomplete.attempts) + 1;
  }
  if (attempt > MOST_ATTEMPTS && repeat?.reason !== 'requested') {
    await recorder.note(job, schedule, { kind: 'exhausted', scheduledAt: time });
    return 0;
  }
  if (await lock.addMark(markOf(used + 1))) return attempt;
  throw toUnavailableError(lock.key, 'the lock was lost before the attempt was counted');
}

import { isTemporary, LockBusyError, LockLostError } from '../../common/errors.js';
import type { Job } from '../job.js';
import { describeBrokenRetryRule } from './run-messages.js';
import type { RunContext } from './run-steps.js';

/** The pauses before `catchUp` repeats an error. A few executions outlast the restart of a database. */
const FIRST_RETRY_MS = 5000;
const RETRY_FACTOR = 4;
const LONGEST_RETRY_MS = 3_600_000;

/**
 * Returns when `catchUp` repeats a run that has thrown. Undefined if the error is final.
 * @param attempt counts from 1
 */
export function findRetryTime(
  { context, history }: RunContext,
  job: Job,
  error: unknown,
  attempt: number,
): number | undefined {
  const isPassing = job.catchUpMs !== undefined && isPassingLockError(error);
  try {
    const answer = isPassing || (job.catchUpRules?.retriesError?.(error) ?? false);
    if (typeof answer !== 'boolean') throw new TypeError('It must return true or false, and not a promise.');
    if (!answer) return undefined;
  } catch (failure) {
    context.log.error(describeBrokenRetryRule(job.name, failure));
    return undefined;
  }
  return history.now + Math.min(FIRST_RETRY_MS * RETRY_FACTOR ** (attempt - 1), LONGEST_RETRY_MS);
}

/** The refusal or the loss of an inner lock says nothing about the work, and its cause ends by itself. */
function isPassingLockError(error: unknown): boolean {
  if (error instanceof LockLostError) return ['expired', 'taken', 'disconnected'].includes(error.reason);
  return error instanceof LockBusyError || isTemporary(error);
}

import { Backoff } from '../../common/backoff.js';
import { isTemporary, LockBusyError, LockLostError } from '../../common/errors.js';
import type { Job, Tick } from '../job.js';
import { describeBrokenRetryRule } from './run-messages.js';
import type { RunContext } from './run-steps.js';

/** The pauses before `catchUp` repeats an error. A few executions outlast the restart of a database. */
const RETRY_BACKOFF = new Backoff(5000, 3_600_000);
/** Stores round the time that a lock has left, and remove it a little late. */
const EXPIRY_MARGIN_MS = 2000;

/**
 * Returns when `catchUp` repeats a run that has thrown. Undefined if the error is final.
 * @param attempt counts from 1
 */
export function findRetryTime(
  { context, history }: RunContext,
  { job, tick }: { readonly job: Job; readonly tick: Tick },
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
  // Each pause is four times as long as the one before.
  const retryAt = history.now + RETRY_BACKOFF.pauseMs(2 * (attempt - 1));
  if (!(error instanceof LockBusyError) || attempt === 1) return retryAt;
  // The holder can be an earlier attempt that has crashed. Its key would refuse each further one until it expires.
  const freeAt = history.now + Math.ceil(error.retryAfterMs ?? 0) + EXPIRY_MARGIN_MS;
  return freeAt < lastRepeatOf(job, tick) ? Math.max(retryAt, freeAt) : retryAt;
}

/** Returns until when `catchUp` repeats a run that has begun. A living holder can free its key before that. */
export function lastRepeatOf({ catchUpMs = 0, catchUpRules }: Job, { time = 0, nextTime }: Tick): number {
  if (catchUpRules) return catchUpRules.isForAllTimes ? Infinity : nextTime;
  return Math.min(nextTime, time + catchUpMs);
}

/** The refusal or the loss of an inner lock says nothing about the work, and its cause ends by itself. */
function isPassingLockError(error: unknown): boolean {
  if (error instanceof LockLostError) return ['expired', 'taken', 'disconnected'].includes(error.reason);
  return error instanceof LockBusyError || isTemporary(error);
}

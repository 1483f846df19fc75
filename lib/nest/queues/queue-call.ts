import { LockBusyError, LockUnavailableError } from '../../common/errors.js';
import { logger } from '../call-logger.js';
import type { MethodCall } from '../calls/method-call.js';
import { findQueueJob } from './queue-job-unit.js';

/* What the callers of Bull and BullMQ have in common. */

export type Refusal = LockBusyError | LockUnavailableError;

/** A queue passes its job, and other code that calls a processor often passes nothing. */
export function hasQueueJob({ args: [first] }: MethodCall): boolean {
  return typeof first === 'object' && first !== null;
}

/** Queues log nothing about a failed job, and by default don't repeat it. */
export function failQueueJob({ method, instanceName }: MethodCall, error: unknown): never {
  if (isRefusal(error) && method.onBusy !== 'throw' && !findQueueJob()?.returnsToQueue)
    logger.error(`A job of ${instanceName} has failed, because it has not got its lock. ${error.fullMessage}`);
  throw error;
}

export function isRefusal(error: unknown): error is Refusal {
  return error instanceof LockBusyError || error instanceof LockUnavailableError;
}

import type { JobRun } from '../job-status.js';

/** Returns the message of the error of a run, with its cause. Undefined if it has neither. */
export function describeErrorOf({
  errorMessage,
  errorCause,
}: Pick<JobRun, 'errorMessage' | 'errorCause'>): string | undefined {
  return [errorMessage, errorCause && `(cause: ${errorCause})`].filter(Boolean).join(' ') || undefined;
}

import type { LockOptionsError } from '../common/errors.js';
import { quote } from '../common/redact.js';
import { commandFor } from '../jobs/reporting/texts/advice.js';
import type { RunJobResult } from '../jobs/reporting/job-status.js';
import type { LockManager } from '../manager/lock-manager.js';
import type { JobRequest } from './protocol.js';
import { outcomeOf } from '../jobs/record/past-runs.js';

/** Stores what an operator wants. Returns false if the request no longer applies to the job, or the result of `runJob`. */
export function recordRequest(
  locks: LockManager,
  request: JobRequest,
  client: string,
): Promise<boolean | RunJobResult> {
  const { name } = request;
  if ('at' in request) return locks.retryJob(name, { at: new Date(request.at), ifIncomplete: true });
  if ('first' in request && request.action === 'retry')
    return locks.retryJob(name, { at: new Date(request.first), until: new Date(request.last), ifIncomplete: true });
  if ('first' in request)
    return locks.scheduledJobs.commands.resolve(name, { first: request.first, last: request.last });
  switch (request.action) {
    case 'retry':
      return locks.retryJob(name, new Date(request.scheduledAt));
    case 'resolve':
      return locks.resolveJob(name, new Date(request.scheduledAt));
    case 'run':
      return locks.runJob(name, { evenIfPaused: request.evenIfPaused === true });
    case 'forget':
      return locks.forgetJob(name);
    case 'pause':
      return locks.pauseJob(name, `the dashboard, for ${client}`);
    case 'resume':
      return locks.resumeJob(name);
  }
}

/** For an unknown time, the error advises to leave out an option that the page doesn't have. */
export async function explainRefusedRetry(
  locks: LockManager,
  { name, at }: Extract<JobRequest, { at: number }>,
  error: LockOptionsError,
): Promise<string> {
  const job = (await locks.recentJobs()).find((each) => each.name === name);
  if (!job?.canRetry || outcomeOf(job.record, at) !== 'unknown') return error.message;
  const command = `${commandFor(name, locks.context.warnings.commandFlags)} --retry --at ${toIsoTime(at)}`;
  return `It is unknown whether a run has completed this time. Look at your own data. If the work is not done, run \`${command}\`.`;
}

/** Returns the request in words, for the log. */
export function describeRequest(request: JobRequest): string {
  const { action } = request;
  const name = quote(request.name);
  if ('first' in request)
    return `${action} the runs of ${name} from ${toIsoTime(request.first)} to ${toIsoTime(request.last)}`;
  if ('at' in request) return `${action} the run of ${name} for ${toIsoTime(request.at)}`;
  if ('scheduledAt' in request) return `${action} the run of ${name} for ${toIsoTime(request.scheduledAt)}`;
  return `${action} the job ${name}`;
}

function toIsoTime(time: number): string {
  return new Date(time).toISOString();
}

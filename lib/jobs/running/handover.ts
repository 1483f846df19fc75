import { DATE_SCHEDULE } from '../job.js';
import { lastRepeatOf } from './retry-time.js';
import { describeHandover } from './run-messages.js';
import type { JobInvocation, RunContext } from './run-steps.js';

/* A deploy that interrupts a run with `catchUp` is normal operation. One line says so, in place of all other reports. */

type Run = Pick<JobInvocation, 'job' | 'tick' | 'scope'>;

/** Whether `catchUp` can start the run again if a shutdown interrupts it now. */
export function canHandOver({ history }: RunContext, { job, tick, scope }: Run): boolean {
  // The tick of a call in a loop doesn't show that an operator has asked for the loop.
  const isRequested = (scope?.tick ?? tick).repeat?.requestedAt !== undefined;
  if (!job.catchUpMs || isRequested || tick.schedule.text === DATE_SCHEDULE) return false;
  return history.now < lastRepeatOf(job, tick);
}

/** Logs once for each tick, however many of its calls the shutdown interrupts. */
export function announceHandover({ context }: RunContext, { job, tick, scope }: Run): void {
  if (scope?.isHandedOver) return;
  if (scope) scope.isHandedOver = true;
  context.log.warn(describeHandover(job.name, tick.time ?? 0, lastRepeatOf(job, tick)));
}

import { findTickScope } from '../../jobs/job.js';
import { enterUnit, type Unit } from '../../locks/units/unit.js';
import type { Caller } from '../calls/method-call.js';
import type { Feature } from '../feature.js';
import type { LockedMethod } from '../locked-method.js';
import { allMethodsOf } from '../provided-methods.js';
import { requirements } from './internals/requirements.js';
import { JobCall } from './job-call.js';
import { checkJob } from './job-checks.js';
import { roleOf } from './method-role.js';
import { observeRequests } from './requested-call.js';

const SCHEDULED_METHOD: Unit = { isOpen: false, endsByItself: true };

const scheduleCaller: Caller = {
  hooksFor: (call) => (dependsOnScheduler(call.method) ? new JobCall(call) : undefined),
  // Node reports an unhandled rejection in the context that has rejected the promise. If it is this promise, no loop has
  // died of the error, and the schedule goes on. Code that awaits the call rejects a promise of its own.
  beforeRejection({ method }) {
    if (roleOf(method).isScheduled) enterUnit(SCHEDULED_METHOD);
  },
};

/** Methods with `@Cron`, `@Interval` or `@Timeout`, and those that they call. The start calls `startJobs` by name. */
export const schedule: Feature = {
  prepare(module) {
    for (const method of allMethodsOf([module])) if (roleOf(method).isScheduled) observeRequests(method);
  },
  checkMethod: checkJob,
  requirements,
  // A job can subscribe to an Observable that other code has created.
  findCaller: (method) => (method.returnsObservable || dependsOnScheduler(method) ? scheduleCaller : undefined),
};

/** Whether the method has a schedule, or a scheduled job makes the call. */
function dependsOnScheduler(method: LockedMethod): boolean {
  return roleOf(method).isScheduled || findTickScope() !== undefined;
}

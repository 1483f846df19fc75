import { findTickScope } from '../../jobs/job.js';
import type { Caller } from '../calls/method-call.js';
import type { Feature } from '../feature.js';
import type { LockedMethod } from '../locked-method.js';
import { allMethodsOf } from '../provided-methods.js';
import { requirements } from './internals/requirements.js';
import { JobCall } from './job-call.js';
import { checkJob } from './job-checks.js';
import { roleOf } from './method-role.js';
import { observeRequests } from './requested-call.js';

const scheduleCaller: Caller = {
  hooksFor: (call) => (dependsOnScheduler(call.method) ? new JobCall(call) : undefined),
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

import type { RegisteredJob } from '../../jobs/job.js';
import type { ScheduledJobs } from '../../jobs/scheduled-jobs.js';
import { describeJob, toJob } from './method-job.js';
import { instancesOf, type NestModule } from '../internals/container.js';
import type { ScheduledMethod } from '../internals/scheduler.js';
import { lockedMethodsOf } from '../lock-explorer.js';
import type { LockedMethod } from '../locked-method.js';
import { roleOf } from '../method-role.js';

/** Returns the scheduled methods with a lock of this manager. */
export function findJobs(
  jobs: ScheduledJobs,
  modules: Iterable<NestModule>,
  scheduled: readonly ScheduledMethod[],
  manager: string | undefined,
): RegisteredJob[] {
  const methodsOf = (instance: object): LockedMethod[] =>
    lockedMethodsOf(instance).filter((method) => method.manager === manager);
  const instances = [...instancesOf(modules), ...scheduled.map((each) => each.instance)];
  // The id of a job depends on the other jobs with its key, also on those that this instance does not run.
  for (const instance of instances) {
    for (const method of methodsOf(instance)) if (roleOf(method).kind) jobs.identify(describeJob(method, instance));
  }
  for (const instance of instances) {
    for (const method of methodsOf(instance))
      if (roleOf(method).isCalledByLoop) jobs.addCalledMethod(toJob(jobs, method, instance));
  }
  return scheduled.flatMap(({ instance, method: name, trigger }) => {
    const method = methodsOf(instance).find((each) => each.name === name);
    if (!method || !roleOf(method).kind) return [];
    return { describe: () => toJob(jobs, method, instance), trigger, hasOwnZone: roleOf(method).hasOwnZone };
  });
}

import { LockOptionsError } from '../../common/errors.js';
import type { JobDescription } from '../../jobs/job-identity.js';
import type { RegisteredJob } from '../../jobs/job.js';
import type { ScheduledJobs } from '../../jobs/scheduled-jobs.js';
import { describeJob, toJob } from './method-job.js';
import { instancesOf, type NestModule } from '../internals/container.js';
import { withoutRandomClass } from './internals/mixins.js';
import type { ScheduledMethod } from './internals/scheduler.js';
import { lockedMethodsOf, type LockedMethod } from '../locked-method.js';
import { roleOf } from './method-role.js';

/**
 * Returns the scheduled methods with a lock of this manager.
 * @throws LockOptionsError for a job that would have another id in each process
 */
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
  const descriptions = instances.flatMap((instance) =>
    methodsOf(instance).flatMap((method) => (roleOf(method).kind ? describeJob(method, instance) : [])),
  );
  refuseRandomIds(descriptions);
  for (const description of descriptions) jobs.identities.identify(description);
  for (const instance of instances) {
    const called = methodsOf(instance).filter((method) => roleOf(method).isCalledByLoop);
    for (const job of called.map((method) => toJob(jobs, method, instance)))
      jobs.ownJobs.calledMethods.set(job.id, job);
  }
  return scheduled.flatMap(({ instance, method: name, trigger }) => {
    const method = methodsOf(instance).find((each) => each.name === name);
    if (!method || !roleOf(method).kind) return [];
    return { describe: () => toJob(jobs, method, instance), trigger, hasOwnZone: roleOf(method).hasOwnZone };
  });
}

/** Only their classes tell jobs apart that have the same key or key function, and no `name`. */
function refuseRandomIds(jobs: readonly JobDescription[]): void {
  const idOf = ({ keys, givenName }: JobDescription): string => JSON.stringify([keys, givenName]);
  for (const job of jobs.filter(({ method }) => withoutRandomClass(method) !== method)) {
    if (!jobs.some((other) => other.method !== job.method && idOf(other) === idOf(job))) continue;
    const remedy =
      'another job has the same key or key function, and `mixin()` gives its class another name in each process, so each instance would run it. ' +
      "Give each job a `name` in @Cron or @Interval, or provide a class with its own name, as in `class EuSync extends createSync('eu') {}`.";
    throw new LockOptionsError('use of @WithLock on', withoutRandomClass(job.method), remedy);
  }
}

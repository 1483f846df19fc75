import { formatTime } from '../../common/errors.js';
import { summaryOf, quote } from '../../common/redact.js';
import { DATE_SCHEDULE, type Job, type JobSchedule } from '../job.js';
import { HANGING_ADVICE } from '../hanging-advice.js';

/* What an instance logs about its own runs. */

export function describeCompletion(name: string, time: number): string {
  return `The run of ${name} for ${formatTime(new Date(time))} is now completed.`;
}

export function describeBrokenRetryRule(name: string, error: unknown): string {
  return `The function \`retryErrors\` of ${name} has failed, so the run is not repeated. Correct it, so that it returns true or false for each error. Its own error: ${summaryOf(error)}`;
}

export function describeHandover(name: string, time: number, until: number): string {
  const limit = until === Infinity ? '' : `, unless that is after ${formatTime(new Date(until))}`;
  return `The shutdown has interrupted the run of ${name} for ${formatTime(new Date(time))}. \`catchUp\` starts it again as soon as an instance with this job is running and its key is free${limit}.`;
}

export function describeOverlap(name: string, situation: string): string {
  return (
    `Skipped ${name}, because an earlier run has not ended or could not release its key, or other work has the same key. ${situation} ` +
    `${HANGING_ADVICE} If any call of the method may be skipped like this, set \`onBusy: 'skip'\`. For an hour, further skipped runs of this job are logged at debug level.`
  );
}

export function describeSharedState(name: string, key: string, otherKey: string): string {
  return (
    `${name} runs for one scheduled time with the keys ${quote(otherKey)} and ${quote(key)}. Because its key changes over time, both runs belong to one job. So a time that is missed for only one key is not reported, and a run is not repeated after its key has changed. ` +
    'If the keys stand for different work, such as regions, give @Cron a different `name` for each. The old job is then reported as missed, and that report says how to remove it. If they stand for the same work, remove the changing part, such as a date, from the key.'
  );
}

export function describeDoubleRegistration(names: readonly string[]): string {
  return (
    `The scheduler has registered these jobs more than once: ${names.join(', ')}. Their locks skip the additional calls, but scheduled methods without a lock run several times. ` +
    'Import ScheduleModule.forRoot() only in the root module, and list each class in the `providers` of only one module.'
  );
}

export function describeSharedCaller(method: string, caller: string): string {
  return (
    `The cron job ${caller} calls ${method}, and another cron job has the same class name and method name. They count as one job, so runs can be left out, and \`catchUp\` can start the wrong one. ` +
    'Give the other job a `name` in @Cron. If both call a `oncePerTick` method, give each its own `name`, and deploy that while no run is incomplete. ' +
    'If both come from one class, provide it only once, or provide a subclass for each configuration.'
  );
}

export function describeEveryInstance(method: string): string {
  return (
    `A scheduled job without a lock calls ${method}, so each instance runs it, one after the other. ` +
    'To run the job on only one instance, put @WithLock on the job itself. If the instances should share its calls instead, add `oncePerTick: true` to the @WithLock of the called method. If each instance should run it, add `oncePerTick: false`.'
  );
}

export function describeClaimedKey(job: string): string {
  return (
    `For each scheduled time, only one instance gets this key in the cron job ${quote(job)}. ` +
    'If each instance must run this code, give the lock a positive `wait`, or `oncePerTick: false`.'
  );
}

export function describeSecondCall(method: string, key: string): string {
  return (
    `A loop calls ${method} a second time with the same key ${quote(key)}. \`oncePerTick\` tells such calls apart only by their order, so if the instances or attempts make different calls, one is skipped and another runs twice. ` +
    'Give each piece of work its own key. Or put @WithLock and any `catchUp` on the job itself, and name the work of each call with `once` instead of `oncePerTick`.'
  );
}

export function describeRepeatedCall(method: string): string {
  return (
    `\`oncePerTick\` has no effect on ${method} in a job that has a lock. If \`catchUp\` or a retry repeats the job, its completed calls run again. ` +
    'To skip them, pass the @ScheduledTime() of the job to the method, and name its work with `once` and that time, instead of `oncePerTick`. Set a `rememberFor` that lasts until the next scheduled time.'
  );
}

export function describeInterruptedCaller(name: string, time: number): string {
  return (
    `The shutdown interrupts the job that calls ${name} for ${formatTime(new Date(time))}. ` +
    'If no other instance makes its remaining calls, the run is reported. A longer `shutdownTimeout` lets it finish.'
  );
}

export function describeOmittedCall(
  { name, catchUpMs }: Job,
  schedule: JobSchedule,
  key: string,
  time: number,
): string {
  const fact = `The call of ${name} with the key ${quote(key)} for ${formatTime(new Date(time))} was skipped here because its key was taken, and no other instance has completed it so far. `;
  if (schedule.text === DATE_SCHEDULE)
    return `${fact}Its cron job has a date, so nothing repeats it. Check what was done. If work is left, call the method yourself.`;
  if (catchUpMs)
    return `${fact}\`catchUp\` repeats it if the job has attempts left. Without \`times: 'all'\`, it does so only until the next scheduled time.`;
  return (
    fact +
    'If other work holds this key for more than a minute, give the @WithLock of the method a longer `wait`. If an instance has crashed during the call, only `catchUp` starts it again.'
  );
}

export function describeInterruptedCall(name: string, key: string, time: number): string {
  return (
    `The call of ${name} with the key ${quote(key)} for ${formatTime(new Date(time))} has started before, and was interrupted. Without \`catchUp\`, it does not start again. ` +
    'Check what was done. If work is left, call the method yourself with that time.'
  );
}

export function describeUnreadRecord(name: string): string {
  return `${name} has started although the lock store has not returned the state of the job. So this instance can have missed a recent pause. Check the health of the store.`;
}

export function describeMissingPromise(name: string): string {
  return (
    `The scheduled job that calls ${name} does not wait for these calls. So it counts as done too early, and after a crash or an error, its remaining calls are neither reported nor caught up. ` +
    'Let the @Cron method or `onTick` return the promise of its work, as in `onTick: () => this.billAll()`, and await each call.'
  );
}

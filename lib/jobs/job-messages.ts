import { formatTime } from '../common/errors.js';
import { quote } from '../common/redact.js';
import { MOST_ATTEMPTS, type IncompleteRun } from './incomplete-run.js';
import type { JobRun, JobStatus } from './job-status.js';

/* What operators read about jobs, in the log, on the command line and on the dashboard. */

/** Returns a sentence that names the incomplete run of a job, and others with the cause and what to do. */
export function describeIncomplete(job: JobStatus, flags: string): string {
  const { scheduledAt, retry, resolveOnly } = job.incomplete!;
  const command = commandFor(job.name, flags);
  const action = resolveOnly
    ? `do the rest in another way, and run \`${command} --resolve\``
    : `run \`${command} --retry\` to start it again from the beginning, or \`--resolve\` if nothing is left to do`;
  const advice = retry ? '' : ` Check what was done. Then ${action}.`;
  return `No run of ${job.name} (${job.schedule}) is completed for ${formatTime(scheduledAt)}: ${explainIncomplete(job)}${advice}`;
}

/** Returns why the run is incomplete, and whether it will be repeated. */
export function explainIncomplete({ incomplete, runs }: JobStatus): string {
  const { attempts, retry } = incomplete!;
  const cause = explainCause(runs, incomplete!);
  if (retry)
    return `${cause} An instance that has the job starts it when its key is free (${retry === 'catchUp' ? '`catchUp`' : 'on request'}).`;
  return attempts >= MOST_ATTEMPTS ? `${cause} It is not repeated after ${attempts} attempts.` : cause;
}

function explainCause(runs: readonly JobRun[], incomplete: IncompleteRun): string {
  const { result, attempts, resolveOnly } = incomplete;
  if (result === 'missed' && resolveOnly && attempts > 0)
    return 'only some of its calls have run. A crash or a shutdown has interrupted the job that calls it, or the log of the instances names skipped keys.';
  const { pod, pid, error, key } = findRun(runs, incomplete) ?? {};
  const subject = key === undefined ? 'it' : `its call with the key ${quote(key)}`;
  const place = pod === undefined ? '' : ` on ${pod} (pid ${pid})`;
  return {
    failed: `${subject} has failed${place}${error ? ` with ${error}` : ''}. The log of that process has the error.`,
    lost: `${subject} was interrupted${place}, by a crash, a shutdown or the loss of its lock.`,
    skipped: 'it was skipped, because the previous run had not ended.',
    missed:
      'it was missed. No instance had the job, its key was taken, or the lock store was unavailable or has lost its data.',
  }[result];
}

/** The history may lack the run. */
function findRun(runs: readonly JobRun[], { scheduledAt, result }: IncompleteRun): JobRun | undefined {
  return runs.find((run) => run.result === result && Number(run.scheduledAt ?? scheduledAt) === Number(scheduledAt));
}

/** Returns a sentence that names the overdue job, and others with its last run and what to do. */
export function describeOverdue(job: JobStatus, flags: string): string {
  return `The scheduled job ${job.name} (${job.schedule}) is overdue: ${explainOverdue(job, flags)}`;
}

/** Returns why a job is overdue, without its name. */
export function explainOverdue({ name, lastSuccess, runs: [last] }: JobStatus, flags: string): string {
  const success = lastSuccess ? `since ${formatTime(lastSuccess)}` : 'yet';
  return `no run has succeeded ${success}. ${describeLastRun(commandFor(name, flags), last)}`;
}

function commandFor(job: string, flags: string): string {
  return `npx nestjs-fenced-lock jobs ${JSON.stringify(job)}${flags}`;
}

function describeLastRun(command: string, run: JobRun | undefined): string {
  const removal = `If the job was removed on purpose, run \`${command} --forget\`.`;
  const cause = 'the application has no such schedule any more, or no instance is running';
  if (!run) return `It has never started: ${cause}. ${removal}`;
  const { result, startedAt, pod, pid, error } = run;
  const start = `The last run started at ${formatTime(startedAt)} on ${pod} (pid ${pid})`;
  switch (result) {
    case 'running':
      return `${start}, and has not ended. If that process still responds, the run hangs: find out what it waits for, and limit it with \`maxHold\`. Otherwise restart the process.`;
    case 'failed':
      return `${start}, and failed${error === undefined ? '' : ` (${error})`}. The log of that process has the error.`;
    case 'lost':
      return `${start}. That process has crashed, was frozen, or has lost the lock. Its log says more.`;
    case 'done':
      return `${start}. Since then, no instance starts it: ${cause}. ${removal}`;
  }
}

export function describeRecovery(name: string): string {
  return `The scheduled job ${name} runs again.`;
}

/** For a time that is not the latest one any more, so that neither `catchUp` nor a retry starts it. */
export function describeEarlierRun({ name, runs }: JobStatus, incomplete: IncompleteRun): string {
  const { scheduledAt, retry, result } = incomplete;
  const advice = 'If later runs do not cover its work, call the method yourself with that time.';
  if (retry === 'requested')
    return `The retry of ${name} for ${formatTime(scheduledAt)} was dropped, because the next scheduled time came first. ${advice}`;
  const run = findRun(runs, incomplete);
  const cause =
    result === 'lost' && run
      ? `${run.pod} (pid ${run.pid}) had its lock since ${formatTime(run.startedAt)}, and has crashed, was frozen or stopped, or has lost the lock.`
      : `The reason: ${explainCause(runs, incomplete)}`;
  return `The run of ${name} at ${formatTime(scheduledAt)} was not completed. ${cause} A later time has come since. ${advice}`;
}

export function describeCompletion(name: string, time: number): string {
  return `The run of ${name} for ${formatTime(new Date(time))} is now completed.`;
}

export function describeHandover(name: string, time: number): string {
  return `The shutdown has interrupted the run of ${name} for ${formatTime(new Date(time))}. Within \`catchUp\`, another instance starts it again.`;
}

export function describeOverlap(name: string, situation: string): string {
  return (
    `Skipped ${name}, because an earlier run has not ended, or other work has the same key. ${situation} ` +
    'If that run hangs, restart its process, and set `maxHold` to limit such runs. Further runs that it delays are logged at debug level.'
  );
}

export function describeZones(name: string, text: string, zone: string, otherZone: string): string {
  return (
    `This instance schedules ${name} (${text}) in the time zone ${zone}, and another process has done so in ${otherZone}. ` +
    'If that process keeps running, the job runs once for each zone. Add the `timeZone` in which it is meant to run to its @Cron.'
  );
}

export function describeDoubleRegistration(names: readonly string[]): string {
  return (
    `The scheduler has registered these jobs more than once: ${names.join(', ')}. Their locks skip the additional calls, but scheduled methods without a lock run several times. ` +
    'Import ScheduleModule.forRoot() only in the root module, and list each class in the `providers` of only one module.'
  );
}

export function describeEveryInstance(method: string): string {
  return (
    `A scheduled job without a lock calls ${method}, so each instance runs it, one after the other. ` +
    'To run it on only one, add `oncePerTick: true` to its @WithLock. If each instance should run it, add `oncePerTick: false`.'
  );
}

export function describeRepeatedCall(method: string): string {
  return (
    `\`oncePerTick\` has no effect on ${method} in a job that has a lock: \`catchUp\` or a retry makes completed calls again. ` +
    'Pass the @ScheduledTime() of the job to the method, and name its work with `once` instead, with a `rememberFor` that lasts until the next scheduled time.'
  );
}

export function describeInterruptedCaller(name: string, time: number): string {
  return (
    `The shutdown interrupts the job that calls ${name} for ${formatTime(new Date(time))}. ` +
    'If no other instance makes its remaining calls, the run is reported. A longer `shutdownTimeout` lets it finish.'
  );
}

export function describeOmittedCall(name: string, key: string, time: number): string {
  return (
    `The call of ${name} with the key ${quote(key)} for ${formatTime(new Date(time))} was skipped, and no other instance has completed it so far. ` +
    'To outlast other work with this key, or a crashed holder, give its @WithLock a `wait` longer than that work and the `ttl`. A call that has crashed then starts again.'
  );
}

export function describeUnrecorded({ message }: Error): string {
  return `The runs of scheduled jobs are not recorded. ${message}`;
}

export const RETRY_REMEDY =
  'only a `@Cron` method without its own `once` or `oncePerTick` can be repeated. Do the work in another way, and mark the run as resolved.';

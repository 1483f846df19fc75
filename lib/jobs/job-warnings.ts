import { formatTime } from '../common/errors.js';
import { quote } from '../common/redact.js';
import { findDroppedRetry, MOST_ATTEMPTS } from './incomplete-run.js';
import type { JobEvents } from './job-events.js';
import type { JobRun, JobStatus } from './job-status.js';
import type { JobContext, JobSchedule, RegisteredJob } from './job.js';

/** A frequent job that keeps failing is logged only this often. */
export const QUIET_MS = 3_600_000;

/** Logs each problem of a job once. */
export class JobWarnings {
  readonly #overdue = new Set<string>();
  readonly #incomplete = new Map<string, { time: number; state: string; at: number }>();
  /** By the name of the job: the time of the last request that was logged as dropped. */
  readonly #droppedRetries = new Map<string, number>();
  readonly #otherZones = new Set<string>();
  readonly #startedAt: number;

  constructor(private readonly context: JobContext) {
    this.#startedAt = context.runtime.clock.wall();
  }

  report(job: JobStatus): void {
    const { log, runtime, warnings } = this.context;
    const { name, overdue, incomplete } = job;
    if (overdue && !this.#overdue.has(name)) log.warn(describeOverdue(job, warnings.commandFlags));
    if (overdue) this.#overdue.add(name);
    else if (this.#overdue.delete(name)) log.warn(`The scheduled job ${name} runs again.`);
    if (!incomplete || incomplete.retry === 'requested') return;
    const last = this.#incomplete.get(name);
    const next = {
      time: incomplete.scheduledAt.getTime(),
      state: JSON.stringify(incomplete),
      at: runtime.clock.monotonic(),
    };
    if (last && (last.time === next.time ? last.state === next.state : next.at - last.at < QUIET_MS)) return;
    this.#incomplete.set(name, next);
    log.warn(describeIncomplete(job, warnings.commandFlags));
  }

  reportDroppedRetry(name: string, events: JobEvents, now: number): void {
    const request = findDroppedRetry(events, now);
    if (!request || request.at <= (this.#droppedRetries.get(name) ?? this.#startedAt - QUIET_MS)) return;
    this.#droppedRetries.set(name, request.at);
    this.context.log.warn(
      `The retry of ${name} for ${formatTime(new Date(request.note!.scheduledAt))} was dropped, because the next scheduled time came first. ` +
        'If later runs do not cover its work, call the method yourself with that time.',
    );
  }

  /** Warns if an instance in another time zone has scheduled the job for other times. */
  compareZones({ name, hasOwnZone }: RegisteredJob, { text, zone, timeAfter }: JobSchedule, events: JobEvents): void {
    if (hasOwnZone || this.#otherZones.has(name)) return;
    const recent = events.slice(
      Math.max(
        0,
        events.findLastIndex(({ at }) => at < this.#startedAt),
      ),
    );
    const other = recent.find(
      (event) =>
        event.schedule === text &&
        (event.zone ?? zone) !== zone &&
        !event.note &&
        event.nextAt !== timeAfter?.(event.at),
    );
    if (!other) return;
    this.#otherZones.add(name);
    this.context.log.warn(
      `This instance schedules ${name} (${text}) in the time zone ${zone}, and another one in ${other.zone}, so the job runs once for each zone. ` +
        `Add \`{ timeZone: '${other.zone}' }\` to its @Cron, or give all instances the same TZ.`,
    );
  }
}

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
  const { result, attempts, retry, resolveOnly } = incomplete!;
  if (result === 'missed' && resolveOnly && attempts > 0)
    return 'only some of its calls have run. A crash or a shutdown has interrupted the job that calls it, or the log of the instances names skipped keys.';
  const { pod, pid, error, key } = runs.find((run) => run.result === result) ?? {};
  const subject = key === undefined ? 'it' : `its call with the key ${quote(key)}`;
  const cause = {
    failed: `${subject} has failed on ${pod} (pid ${pid})${error ? ` with ${error}` : ''}. The log of that process has the error.`,
    lost: `${subject} was interrupted on ${pod} (pid ${pid}), by a crash, a shutdown or the loss of its lock.`,
    skipped: 'it was skipped, because the previous run had not ended.',
    missed:
      'it was missed. No instance had the job, its key was taken, or the lock store was unavailable or has lost its data.',
  }[result];
  if (retry)
    return `${cause} An instance that has the job starts it when its key is free (${retry === 'catchUp' ? '`catchUp`' : 'on request'}).`;
  return attempts >= MOST_ATTEMPTS ? `${cause} It is not repeated after ${attempts} attempts.` : cause;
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

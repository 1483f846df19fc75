import { formatTime, isPermanent, LockUnavailableError, toNodeFailures } from '../common/errors.js';
import { setImmediate } from '../common/runtime.js';
import { readOwner } from '../stores/owner.js';
import type { SharedLogs } from '../stores/shared-logs.js';
import type { JobContext } from './job.js';

/** One run of a scheduled job. */
export interface JobRun {
  /** `lost`: the lock was lost during the run, for example because the process was killed. */
  readonly result: 'running' | 'done' | 'failed' | 'lost';
  /** The scheduled time of a `@Cron` method. */
  readonly scheduledAt?: Date;
  readonly startedAt: Date;
  /** The host name of the process. On Kubernetes this is the name of the pod. */
  readonly pod: string;
  readonly pid: number;
  /** Unknown while the job runs, and if its process was killed. */
  readonly durationMs?: number;
  /** The class of the error that a failed run has thrown. */
  readonly error?: string;
}

/** One or more successive scheduled times of a `@Cron` method at which no instance started a run. */
export interface MissedTimes {
  /**
   * - `skipped`: the previous run had not ended.
   * - `missed`: no instance was running, the lock store was unavailable, or the lock was not free again after a crash.
   */
  readonly result: 'skipped' | 'missed';
  /** The first of these times. */
  readonly scheduledAt: Date;
  /** The first scheduled time after them. Undefined if no run has started since. */
  readonly until?: Date;
}

/** A `@Cron` or `@Interval` method with `@WithLock`, with its runs on all instances. */
export interface JobStatus {
  /** The class and the method. */
  readonly name: string;
  /** The cron expression, or the interval. */
  readonly schedule: string;
  /** The next scheduled time. If it is in the past, no run has started then. */
  readonly nextAt?: Date;
  /** No run has succeeded for two periods and a minute. */
  readonly overdue: boolean;
  /** When the last successful run has ended. */
  readonly lastSuccess?: Date;
  /** The last runs, latest first. */
  readonly runs: readonly JobRun[];
  /** The scheduled times without a run among the last 20 runs, latest first. Always empty for an `@Interval` method. */
  readonly missed: readonly MissedTimes[];
}

/** What happened to a job, with its schedule at that time. All times are in ms since 1970. */
export interface JobEvent {
  readonly at: number;
  readonly schedule: string;
  readonly nextAt?: number;
  /** The job is overdue after this time, unless a run succeeds. Undefined for a job that runs only once. */
  readonly overdueAt?: number;
  readonly run?: RecordedRun;
}

export interface RecordedRun {
  readonly token: number;
  readonly key: string;
  readonly pod: string;
  readonly pid: number;
  readonly scheduledAt?: number;
  readonly startedAt: number;
  readonly durationMs?: number;
  readonly error?: string;
}

/** `scheduled`: an application has started with a new schedule. `forgotten`: earlier events don't count any more. */
export type JobEventType = 'scheduled' | 'forgotten' | JobRun['result'];

type TypedEvent = JobEvent & { readonly type: JobEventType };

const DAY_MS = 86_400_000;
/** How long an overdue job is reported, for example if it was removed from the application. */
const KEEP_OVERDUE_MS = 30 * DAY_MS;
/** Longer than any event that it hides. */
const KEEP_FORGOTTEN_MS = 1000 * DAY_MS;
const LONGEST_ENTRY = 500;
const MAX_AGE_MS = 55_000;
/**
 * How late a run can be before it counts as missing. Runs don't always take the same time, and a deployment can skip a
 * few runs of a frequent job.
 */
export const GRACE_MS = 60_000;
/** How long nothing is recorded after an error that somebody has to fix, such as a missing table. */
const PAUSE_AFTER_ERROR_MS = 3_600_000;

/**
 * The runs of scheduled jobs, in logs that all instances share. Each job has one log for each type of event, so that
 * frequent events don't replace rare ones, such as the last success of a job that keeps failing.
 */
export class JobHistory {
  #recent: Promise<readonly JobStatus[]> = Promise.resolve([]);
  #recentUntil = Number.NEGATIVE_INFINITY;
  #pausedUntil = Number.NEGATIVE_INFINITY;
  #hasWarned = false;

  constructor(private readonly context: JobContext) {}

  /** Records an event in the background. A shutdown waits for it. */
  record(job: string, type: JobEventType, event: JobEvent): void {
    if (this.#isPaused) return;
    // Later, because the release of the lock is more urgent.
    const written = new Promise((resolve) => setImmediate(resolve)).then(() => this.#append(job, type, event));
    this.context.shutdown.waitFor(written.catch((error: unknown) => this.#pauseIfPermanent(error)));
  }

  /** @throws LockUnavailableError */
  async read(): Promise<readonly JobStatus[]> {
    const jobs = toJobs(await this.#readLogs());
    return Promise.all([...jobs].map(async ([name, events]) => this.#toStatus(name, await this.#findKilled(events))));
  }

  /** Returns the jobs as they were up to a minute ago, so that frequent calls cost nothing. Never rejects. */
  recent(): Promise<readonly JobStatus[]> {
    const now = this.context.runtime.clock.monotonic();
    if (now >= this.#recentUntil && !this.#isPaused) {
      this.#recentUntil = now + MAX_AGE_MS;
      const last = this.#recent;
      this.#recent = this.#readLogs().then(
        (logs) => [...toJobs(logs)].map(([name, events]) => this.#toStatus(name, events)),
        () => last,
      );
    }
    return this.#recent;
  }

  /**
   * Removes a job until it runs again.
   * @returns false if there is no job with this name
   * @throws LockUnavailableError
   */
  async forget(name: string): Promise<boolean> {
    if (!toJobs(await this.#readLogs()).has(name)) return false;
    await this.#append(name, 'forgotten', { at: this.context.runtime.clock.wall(), schedule: '' }).catch(
      (error: unknown) => {
        throw toHistoryError(error);
      },
    );
    return true;
  }

  get #isPaused(): boolean {
    return !this.context.capabilities.find('logs') || this.context.runtime.clock.monotonic() < this.#pausedUntil;
  }

  async #append(job: string, type: JobEventType, event: JobEvent): Promise<void> {
    let entry = JSON.stringify(event);
    if (entry.length > LONGEST_ENTRY) entry = JSON.stringify({ ...event, run: { ...event.run, key: '', error: '…' } });
    const untilOverdueMs = Math.max(0, (event.overdueAt ?? event.at) - event.at);
    const keepForMs = type === 'forgotten' ? KEEP_FORGOTTEN_MS : untilOverdueMs + KEEP_OVERDUE_MS;
    await this.context.capabilities.require('logs').appendToLog(`${job} ${type}`, entry, keepForMs);
    // Without this, a new or forgotten job is only visible in a minute. Runs are too frequent for it.
    if (type === 'scheduled' || type === 'forgotten') this.#recentUntil = Number.NEGATIVE_INFINITY;
  }

  #pauseIfPermanent(error: unknown): void {
    if (!(error instanceof LockUnavailableError) || !isPermanent(error)) return;
    this.#pausedUntil = this.context.runtime.clock.monotonic() + PAUSE_AFTER_ERROR_MS;
    if (!this.#hasWarned)
      this.context.log.warn(`The runs of scheduled jobs are not recorded. ${toHistoryError(error).message}`);
    this.#hasWarned = true;
  }

  async #readLogs(): Promise<SharedLogs> {
    const store = this.context.capabilities.require('logs');
    try {
      return await store.readLogs();
    } catch (error) {
      throw toHistoryError(error);
    }
  }

  /** Marks runs as lost whose key has another holder by now, or none. */
  async #findKilled(events: readonly TypedEvent[]): Promise<readonly TypedEvent[]> {
    const last = events.findLast(({ run }) => run);
    if (last?.type !== 'running' || !last.run?.key || !this.context.store.inspect) return events;
    const { key, token, pod, pid, startedAt } = last.run;
    const state = await this.context.store.inspect(key).catch(() => undefined);
    if (!state) return events;
    const { locked, fencingToken = token, owner = '' } = state;
    // With several nodes, a failed attempt of another process can have left a higher token.
    const holder = readOwner(owner);
    const isSameHolder = holder?.pod === pod && holder.pid === pid && holder.since.getTime() <= startedAt;
    return locked && (fencingToken === token || isSameHolder) ? events : [...events, { ...last, type: 'lost' }];
  }

  #toStatus(name: string, events: readonly TypedEvent[]): JobStatus {
    const { schedule, nextAt } = events.at(-1)!;
    const success = events.findLast(({ type }) => type === 'done');
    // Corrected, because a wrong clock would report jobs of other instances.
    const now = this.context.runtime.clock.wall() + (this.context.store.clockCorrection?.() ?? 0);
    return {
      name,
      schedule,
      ...(nextAt === undefined ? {} : { nextAt: new Date(nextAt) }),
      overdue: now > findOverdueTime(events, success),
      ...(success ? { lastSuccess: new Date(success.at) } : {}),
      runs: toRuns(events),
      missed: findMissedTimes(events, now),
    };
  }
}

/** Returns a sentence that names the overdue job, and others with its last run and what to do. */
export function describeOverdue(job: JobStatus): string {
  return `The scheduled job ${job.name} (${job.schedule}) is overdue: ${explainOverdue(job)}`;
}

/** Returns why a job is overdue, without its name. */
export function explainOverdue({ name, lastSuccess, runs: [last] }: JobStatus): string {
  const success = lastSuccess ? `since ${formatTime(lastSuccess)}` : 'yet';
  return `no run has succeeded ${success}. ${describeLastRun(name, last)}`;
}

function describeLastRun(job: string, run: JobRun | undefined): string {
  const removal = `If the job was removed on purpose, run \`npx nestjs-fenced-lock jobs ${JSON.stringify(job)} --forget\`.`;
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

/** Returns the events of each job in the order of their times. */
function toJobs(logs: SharedLogs): Map<string, readonly TypedEvent[]> {
  const jobs = new Map<string, TypedEvent[]>();
  for (const [log, entries] of logs) {
    const space = log.lastIndexOf(' ');
    if (space < 0) continue; // `ForcedReleases` has a log as well.
    const [name, type] = [log.slice(0, space), log.slice(space + 1) as JobEventType];
    const events = entries.map((entry) => ({ ...(JSON.parse(entry) as JobEvent), type }));
    jobs.set(name, [...(jobs.get(name) ?? []), ...events]);
  }
  const current = [...jobs].map(([name, events]): [string, readonly TypedEvent[]] => {
    const isStart = ({ type }: TypedEvent): number => Number(type === 'running');
    events.sort((one, other) => one.at - other.at || isStart(other) - isStart(one));
    return [name, events.slice(events.findLastIndex(({ type }) => type === 'forgotten') + 1)];
  });
  return new Map(current.filter(([, events]) => events.length > 0).sort(([one], [other]) => (one < other ? -1 : 1)));
}

/** The last success decides, or a later change of the schedule. */
function findOverdueTime(events: readonly TypedEvent[], success: TypedEvent | undefined): number {
  const change = events.findLast(({ type }) => type === 'scheduled');
  const overdueAt = ({ overdueAt = Number.POSITIVE_INFINITY }: JobEvent): number => overdueAt;
  if (!success || !change) return overdueAt(success ?? change ?? events[0]!);
  // During a deployment, an instance with the previous schedule can run the job after the change.
  return change.at > success.at ? overdueAt(change) : Math.max(overdueAt(change), overdueAt(success));
}

function toRuns(events: readonly TypedEvent[]): readonly JobRun[] {
  const byToken = new Map<number, JobRun>();
  let lastToken = 0;
  for (const { type, run } of events) {
    if (!run || type === 'scheduled' || type === 'forgotten') continue;
    const { token, pod, pid, scheduledAt, startedAt, durationMs, error } = run;
    byToken.set(token, {
      result: type,
      ...(scheduledAt === undefined ? {} : { scheduledAt: new Date(scheduledAt) }),
      ...{ startedAt: new Date(startedAt), pod, pid },
      ...(durationMs === undefined ? {} : { durationMs }),
      ...(error === undefined ? {} : { error }),
    });
    lastToken = Math.max(lastToken, token);
  }
  // A later run has got the lock, so an earlier one without an end has lost it.
  return [...byToken]
    .sort(([one], [other]) => other - one)
    .map(([token, run]) => (run.result === 'running' && token < lastToken ? { ...run, result: 'lost' } : run));
}

/** Compares the scheduled time of each run with the next times that the run before it has recorded. */
function findMissedTimes(events: readonly TypedEvent[], now: number): readonly MissedTimes[] {
  // The store has deleted the starts before that, so runs would seem to be missing.
  const firstStart = events.findIndex(({ type }) => type === 'running');
  const runs = new Map<number, TypedEvent[]>();
  for (const event of firstStart < 0 ? [] : events.slice(firstStart)) {
    const time = event.run?.scheduledAt;
    if (time !== undefined) runs.set(time, [...(runs.get(time) ?? []), event]);
  }
  const missed: MissedTimes[] = [];
  const add = (result: MissedTimes['result'], from: number, until: number): void => {
    if (from >= until) return;
    missed.unshift({ result, scheduledAt: new Date(from), ...(until === Infinity ? {} : { until: new Date(until) }) });
  };
  const times = [...runs.keys()].sort((one, other) => one - other);
  for (const [index, time] of times.entries()) {
    const [start, end] = [runs.get(time)![0]!, runs.get(time)!.at(-1)!];
    const nextRun = times[index + 1] ?? Infinity;
    const hasNewSchedule = runs.get(nextRun)?.[0]!.schedule !== end.schedule;
    if (nextRun === Infinity ? end.type === 'running' || now < end.nextAt! + GRACE_MS : hasNewSchedule) continue;
    const { nextAt: afterStart = Infinity } = start;
    const afterEnd = Math.min(end.nextAt ?? Infinity, nextRun);
    add('skipped', afterStart, afterEnd);
    add('missed', afterEnd, nextRun);
  }
  return missed;
}

function toHistoryError(error: unknown): LockUnavailableError {
  const causes = toNodeFailures(error);
  const reasons = causes.map(({ node, reason }) => `${node}: ${reason}`).join('; ');
  return new LockUnavailableError('', causes, `The history of scheduled jobs is unavailable: ${reasons}.`);
}

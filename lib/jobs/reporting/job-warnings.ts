import { isFrequent, QUIET_MS } from '../job-periods.js';
import type { JobContext, JobSchedule } from '../job.js';
import type { IncompleteRun } from '../planning/incomplete-run.js';
import { findLeftBacklog } from '../record/job-backlog.js';
import { isPaused, isSameSchedule, type JobRecord, type ScheduleName } from '../record/job-record.js';
import { describeDifference } from '../record/replaced-schedules.js';
import type { WatchedJob } from './job-attention.js';
import {
  describeCloseRuns,
  describeEarlierRun,
  describeLeftBacklog,
  describeMissedJobs,
  describeProblem,
  describeRecovery,
  describeTwoSchedules,
  describeZones,
  isUnattended,
} from './job-messages.js';

/** A record has fewer times than this. */
const REMEMBERED_TIMES = 10;

/** What one check has found out about a job. */
export interface Finding {
  readonly id: string;
  readonly job: WatchedJob;
  /** The incomplete runs before the latest scheduled time. */
  readonly earlier: readonly IncompleteRun[];
}

/** A problem that this instance has not logged yet. */
interface News {
  readonly job: WatchedJob;
  readonly text: string;
  /** Set if the problem is a missed time, which can share a warning with those of other jobs. */
  readonly missed?: IncompleteRun | undefined;
}

/** What this instance has logged about one job. */
interface Logged {
  /** Set while the job is overdue. `lastSuccess` is 0 if it has had none. */
  overdue: { readonly lastSuccess: number } | undefined;
  hasZones: boolean;
  hasLeftBacklog: boolean;
  /** The schedule of this instance at the last check, and the time of the last run that another one had then. */
  lastCheck: { readonly own: ScheduleName; readonly otherTime: number } | undefined;
  /** The last report for each scheduled time. */
  readonly times: Map<number, string>;
  /** For each kind of report, the scheduled time that was logged last. */
  readonly kinds: Map<string, number>;
}

/** Logs each problem of a job once. */
export class JobWarnings {
  readonly #jobs = new Map<string, Logged>();
  /** When missed times were last listed in a warning, by the monotonic clock. */
  #listedAt = -Infinity;

  constructor(private readonly context: JobContext) {}

  report(findings: readonly Finding[]): void {
    const news = findings.flatMap((finding) => [...this.#findEarlierNews(finding), ...this.#findLatestNews(finding)]);
    const misses = news.filter(({ missed }) => missed);
    const isList = misses.some(({ job }) => job.isFrequent || job !== misses[0]!.job);
    for (const { text, missed } of news) if (!(isList && missed)) this.context.log.warn(text);
    if (!isList) return;
    const text = describeMissedJobs(
      misses.map(({ job, missed }) => ({ job, run: missed! })),
      this.context.warnings.commandFlags,
    );
    const now = this.context.runtime.clock.monotonic();
    // One downtime shows in several checks.
    if (now - this.#listedAt < QUIET_MS && misses.every(({ job }) => job.isFrequent))
      return this.context.log.debug(text);
    this.#listedAt = now;
    this.context.log.warn(text);
  }

  /** Warns if an instance in another time zone has scheduled the job for other times since the last run in this zone. */
  compareZones(id: string, { label, schedules }: JobRecord, { text, zone, timeAfter }: JobSchedule): void {
    const logged = this.#loggedOf(id);
    const { lastRun = 0 } = schedules.find((each) => each.text === text && each.zone === zone) ?? {};
    const other = schedules.find(
      (each) =>
        each.text === text &&
        (each.zone ?? zone) !== zone &&
        each.seenAt > lastRun &&
        each.nextAt !== undefined &&
        timeAfter?.(each.nextAt - 1000) !== each.nextAt,
    );
    if (!other || logged.hasZones) return;
    logged.hasZones = true;
    this.context.log.warn(describeZones(label.name, text, zone!, other.zone!));
  }

  /** Warns if the job has run with another schedule beside this instance, or shortly before the next time of its own. */
  compareRuns(id: string, record: JobRecord, own: JobSchedule): void {
    const logged = this.#loggedOf(id);
    const others = record.schedules.filter((each) => describeDifference(each, own));
    const otherTime = Math.max(0, ...others.map(({ lastRun = 0 }) => lastRun));
    const previous = logged.lastCheck && isSameSchedule(logged.lastCheck.own, own) ? logged.lastCheck : undefined;
    logged.lastCheck = { own, otherTime };
    const other = others.find(({ lastRun }) => lastRun === otherTime);
    const ownTime = record.schedules.find((each) => isSameSchedule(each, own))?.nextAt;
    if (!other || ownTime === undefined || ownTime <= otherTime || isPaused(record)) return;
    const followingTime = own.timeAfter!(ownTime);
    if (otherTime <= (previous?.otherTime ?? 0) || isFrequent(ownTime, followingTime)) return;
    const { log, warnings } = this.context;
    const { name } = record.label;
    const run = { time: otherTime, schedule: describeDifference(other, own)!, ownSchedule: own.text };
    const isClose = ownTime - otherTime < (followingTime - ownTime) / 2;
    if (isClose) log.warn(describeCloseRuns(name, run, ownTime, warnings.commandFlags));
    // Two names of a zone can have the same times. If they don't, `compareZones` warns.
    else if (previous && other.text !== own.text) log.warn(describeTwoSchedules(name, run));
  }

  /** An instance starts only times of its own schedule, so nothing else would tell of those of the previous one. */
  reportLeftBacklog(id: string, record: JobRecord, schedule: JobSchedule): void {
    const logged = this.#loggedOf(id);
    const left = logged.hasLeftBacklog ? undefined : findLeftBacklog(record, schedule);
    if (!left) return;
    logged.hasLeftBacklog = true;
    this.context.log.warn(describeLeftBacklog(record.label.name, left.text, left.time));
  }

  #findEarlierNews({ id, job, earlier }: Finding): News[] {
    const logged = this.#loggedOf(id);
    return earlier.flatMap((run) => {
      const isDropped = run.retry === 'requested';
      if (!isDropped && (logged.times.has(Number(run.scheduledAt)) || hasOtherReport(job, run))) return [];
      const kind = isDropped ? 'dropped' : run.result;
      if (!isNews(logged, run, kind, kind)) return [];
      return { job, text: describeEarlierRun(job, run), missed: !isDropped && isMissed(run) ? run : undefined };
    });
  }

  /** A job that is both overdue and incomplete has one problem. */
  #findLatestNews({ id, job }: Finding): News[] {
    const logged = this.#loggedOf(id);
    const { overdue, incomplete, paused } = job;
    if (paused) return [];
    const lastSuccess = Number(job.lastSuccess ?? 0);
    const wasOverdue = logged.overdue;
    logged.overdue = overdue ? (wasOverdue ?? { lastSuccess }) : undefined;
    const hasRecovered = wasOverdue && !overdue && lastSuccess > wasOverdue.lastSuccess;
    const recovery = hasRecovered ? [{ job, text: describeRecovery(job.name) }] : [];
    const isNewRun =
      incomplete !== undefined &&
      incomplete.retry !== 'requested' &&
      !hasOtherReport(job, incomplete) &&
      isNews(logged, incomplete, `latest ${incomplete.result}`, stateOf(incomplete));
    // The warning about the incomplete run of a rare job has had all advice already.
    const isExplained = incomplete && !incomplete.retry && !job.isFrequent && job.runs[0]?.result !== 'running';
    const isNewlyOverdue = overdue && !wasOverdue && !isExplained;
    if (!isNewRun && !isNewlyOverdue) return recovery;
    const text = describeProblem(job, this.context.warnings.commandFlags)!;
    const canBeListed = !overdue && isMissed(incomplete!) && !isUnattended(job);
    return [...recovery, { job, text, missed: canBeListed ? incomplete : undefined }];
  }

  #loggedOf(id: string): Logged {
    const logged = this.#jobs.get(id) ?? {
      overdue: undefined,
      hasZones: false,
      hasLeftBacklog: false,
      lastCheck: undefined,
      times: new Map(),
      kinds: new Map(),
    };
    this.#jobs.set(id, logged);
    return logged;
  }
}

/** Leaves out what depends on which instance has written the record last. */
function stateOf(run: IncompleteRun): string {
  return JSON.stringify({ ...run, cause: undefined, otherSchedule: undefined });
}

function isMissed({ result, attempts }: IncompleteRun): boolean {
  return result === 'missed' && attempts === 0;
}

/** Overlaps and outages have warnings of their own, and a frequent job that no instance has is overdue soon. */
function hasOtherReport(job: WatchedJob, { result, cause }: IncompleteRun): boolean {
  return job.isFrequent && (result === 'skipped' || cause === 'unavailable' || isUnattended(job));
}

/** Another state of a reported time is news. Another time is, unless the same happened to one within an hour of it. */
function isNews({ times, kinds }: Logged, { scheduledAt }: IncompleteRun, kind: string, state: string): boolean {
  const time = Number(scheduledAt);
  const isNew = times.has(time)
    ? times.get(time) !== state
    : Math.abs(time - (kinds.get(kind) ?? Infinity)) >= QUIET_MS;
  if (isNew) kinds.set(kind, time);
  times.set(time, state);
  if (times.size > REMEMBERED_TIMES) times.delete(Math.min(...times.keys()));
  return isNew;
}

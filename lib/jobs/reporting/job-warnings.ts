import { CHECK_ROUND_MS, isFrequent, LONGEST_DEPLOYMENT_MS, QUIET_MS } from '../job-periods.js';
import type { JobContext, JobSchedule } from '../job.js';
import { findLeftEntries, findRequestedRun, spanOf, type IncompleteRun } from '../planning/incomplete-run.js';
import {
  findTime,
  hasCommonTimes,
  isHandled,
  isPaused,
  isSameSchedule,
  scheduleIdOf,
  type JobRecord,
  type ScheduleName,
} from '../record/job-record.js';
import { findRequest, findRequests } from '../record/requested-runs.js';
import { describeDifference } from '../record/schedule-states.js';
import { latestTime, type TimeAfter } from '../scheduled-times.js';
import type { WatchedJob } from './job-attention.js';
import {
  describeCloseRuns,
  describeEarlierRun,
  describeFurtherMisses,
  describeGivenUpTimes,
  describeHangingRun,
  describeLeftTimes,
  describeMissedJobs,
  describeProblem,
  describeRecovery,
  describeTwoSchedules,
  describeZones,
} from './job-messages.js';
import { isUnattended } from './job-status.js';

/** A record has fewer times than this. */
const REMEMBERED_TIMES = 20;

/** The result of one check of a job. */
export interface Finding {
  readonly id: string;
  readonly job: WatchedJob;
  /** The problem of the latest time or of a request. In `job`, an earlier run that was given up can take its place. */
  readonly recent: IncompleteRun | undefined;
  /** The incomplete runs before the latest scheduled time. */
  readonly earlier: readonly IncompleteRun[];
  readonly record: JobRecord;
  /** Undefined if this instance does not have the job. */
  readonly timeAfter: TimeAfter | undefined;
}

/** A problem that this instance has not logged yet. */
interface News {
  readonly job: WatchedJob;
  readonly text: string;
  /** Set if the problem is a missed time, which can share a warning with those of other jobs. */
  readonly missed?: IncompleteRun | undefined;
  /** The last of the missed times that follow it. */
  readonly last?: number | undefined;
}

interface TimeReport {
  readonly state: string;
  readonly attempts: number;
  /** The outlook in the warning about the time. `nothing`: a similar warning was logged within an hour. */
  readonly told: 'nothing' | 'starts again' | 'stays incomplete';
}

/** The warnings that this instance has logged about one job. */
interface Logged {
  /** Set while the job is overdue. `lastSuccess` is 0 if it has had none. */
  overdue: { readonly lastSuccess: number } | undefined;
  /** The start of the last run that was reported as hanging. */
  hangingSince: number | undefined;
  hasZones: boolean;
  /** The last time of another schedule that was named as missed. */
  leftUntil: number;
  /** The schedule of this instance at the last check, and the time of the last run that another one had then. */
  lastCheck: { readonly own: ScheduleName; readonly otherTime: number } | undefined;
  /** For a frequent job: while another schedule keeps getting runs, the time from which on such a run is reported. */
  otherRunsReportedFrom: number;
  /** The last report for each scheduled time. */
  readonly times: Map<number, TimeReport>;
  /** The last time without a run that was named as given up. */
  givenUpUntil: number;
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
    const news = findings.flatMap((finding) => [
      ...this.#findEarlierNews(finding),
      ...this.#findLatestNews(finding),
      ...this.#findRequestNews(finding),
      ...this.#findHangingNews(finding),
    ]);
    const misses = news.filter(({ missed }) => missed);
    const isList = misses.some(({ job }) => job.isFrequent || job.name !== misses[0]!.job.name);
    for (const { text, missed } of news) if (!(isList && missed)) this.context.log.warn(text);
    if (!isList) return;
    const text = describeMissedJobs(
      misses.map(({ job, missed, last }) => ({ job, run: missed!, last })),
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
    // With many schedules, the record can drop the one that had the last run.
    logged.lastCheck = { own, otherTime: Math.max(otherTime, previous?.otherTime ?? 0) };
    const other = others.find(({ lastRun }) => lastRun === otherTime);
    const ownTime = record.schedules.find((each) => isSameSchedule(each, own))?.nextAt;
    const previousTime = previous?.otherTime ?? 0;
    if (!other || ownTime === undefined || otherTime <= previousTime || isPaused(record)) return;
    const followingTime = own.timeAfter!(ownTime);
    const { log, warnings } = this.context;
    const { name } = record.label;
    const run = { time: otherTime, schedule: describeDifference(other, own)!, ownSchedule: own.text };
    if (isFrequent(ownTime, followingTime)) {
      // Each deployment that changes the schedule causes a few such runs, so only a longer series of them is reported.
      const isNewSeries = otherTime - previousTime > followingTime - ownTime + 2 * CHECK_ROUND_MS;
      if (isNewSeries) logged.otherRunsReportedFrom = ownTime + LONGEST_DEPLOYMENT_MS;
      if (otherTime <= logged.otherRunsReportedFrom || !hasCommonTimes(record, other) || other.text === own.text)
        return;
      logged.otherRunsReportedFrom = otherTime + QUIET_MS;
      return log.warn(describeTwoSchedules(name, run));
    }
    if (ownTime <= otherTime) return;
    const isClose = ownTime - otherTime < (followingTime - ownTime) / 2;
    if (isClose) log.warn(describeCloseRuns(name, run, ownTime, warnings.commandFlags));
    // Two names of a zone can have the same times. If they don't, `compareZones` warns.
    else if (previous && other.text !== own.text) log.warn(describeTwoSchedules(name, run));
  }

  /** Warns of the times that the previous schedule has missed, because an instance starts only those of its own schedule. */
  reportLeftTimes(id: string, job: WatchedJob, record: JobRecord, own: JobSchedule, now: number): void {
    const { log, warnings } = this.context;
    const logged = this.#loggedOf(id);
    // The instance that has completed a request has named the times until then, and they now include a run.
    const namedUntil = Math.max(logged.leftUntil, ...findRequests(record, 'done').map(({ time }) => time));
    const left = findLeftEntries(record, own, now).filter(({ time }) => time > namedUntil);
    logged.leftUntil = left.at(-1)?.time ?? logged.leftUntil;
    for (const previous of record.schedules) {
      const first = left.find(({ schedule, time }) => schedule === scheduleIdOf(previous) && !isHandled(record, time));
      if (first) log.warn(describeLeftTimes(job, first.time, previous.text, warnings.commandFlags));
    }
  }

  /** With `times: 'all'`, no later run covers a time, so each one that is given up is named, however frequent the job is. */
  #findEarlierNews(finding: Finding): News[] {
    const { earlier, record } = finding;
    const isBacklog = record.schedules[0]?.catchesUpAll === true;
    // A time from before the job had that option does not enter the ledger.
    const hasBacklog = (time: Date): boolean => findTime(record, Number(time))?.backlog !== undefined;
    const isGivenUp = ({ scheduledAt, attempts, retry }: IncompleteRun): boolean =>
      isBacklog && hasBacklog(scheduledAt) && attempts === 0 && retry !== 'requested';
    const others = earlier
      .filter((run) => !isGivenUp(run) && !startsOnRequest(record, run))
      .flatMap((run) => this.#toEarlierNews(finding, run, isBacklog));
    return [...others, ...this.#findGivenUpNews(finding)];
  }

  /** Names the ranges of times that have had no run. The latest time has its own report. */
  #findGivenUpNews({ id, job, record, recent }: Finding): News[] {
    const logged = this.#loggedOf(id);
    const missed = (job.givenUp ?? [])
      .filter(isWithoutRun)
      .map(spanOf)
      .filter(({ last }) => last > logged.givenUpUntil && last !== Number(recent?.scheduledAt))
      // While nothing runs, a range grows with each scheduled time. It is named again when a run has followed.
      .filter(({ first, last }) => first > logged.givenUpUntil || last < (record.schedules[0]!.lastRun ?? 0));
    logged.givenUpUntil = missed.at(-1)?.last ?? logged.givenUpUntil;
    return missed.map((span) => ({ job, text: describeGivenUpTimes(job, span, this.context.warnings.commandFlags) }));
  }

  #toEarlierNews({ id, job, record, timeAfter }: Finding, run: IncompleteRun, isBacklog: boolean): News[] {
    const logged = this.#loggedOf(id);
    const time = Number(run.scheduledAt);
    const { told, attempts = 0 } = logged.times.get(time) ?? {};
    const isDropped = run.retry === 'requested';
    // The retry of an operator can end after the next scheduled time, when its time is no longer the latest one.
    const isAwaited = told === 'stays incomplete' || (!job.isFrequent && record.decision?.time === time);
    const wasRetried = isAwaited && run.attempts > attempts;
    const mustBeNamed = wasRetried || told === 'starts again' || (isBacklog && told !== 'stays incomplete');
    if (!isDropped && !mustBeNamed && (told !== undefined || hasOtherReport(job, run))) return [];
    const kind = isDropped ? 'dropped' : run.result;
    if (!isNews(logged, { ...run, retry: undefined }, kind, kind) && !mustBeNamed) return [];
    logged.times.set(time, { state: kind, attempts: run.attempts, told: 'stays incomplete' });
    const last = run.attempts === 0 && timeAfter ? findLastMiss(record, time, timeAfter) : undefined;
    const text = describeEarlierRun(job, run, this.context.warnings.commandFlags);
    const missed = !isDropped && !mustBeNamed && isMissed(run) ? run : undefined;
    return [{ job, text: last ? `${text} ${describeFurtherMisses(time, last)}` : text, missed, last }];
  }

  /** A job that is both overdue and incomplete has one problem. */
  #findLatestNews({ id, job: listed, recent }: Finding): News[] {
    const logged = this.#loggedOf(id);
    // A new instance reminds of the oldest run that was given up, unless `#findGivenUpNews` does that.
    const oldest = logged.times.size === 0 ? listed.givenUp?.find((run) => !isWithoutRun(run)) : undefined;
    const incomplete = recent ?? oldest;
    const job = incomplete ? { ...listed, incomplete } : listed;
    const { overdue, paused } = job;
    if (paused) return [];
    // A run that fails again after a request is news, although its report is the same.
    if (incomplete?.requested && incomplete.retry) logged.times.delete(Number(incomplete.scheduledAt));
    const lastSuccess = Number(job.lastSuccess ?? 0);
    const wasOverdue = logged.overdue;
    logged.overdue = overdue ? (wasOverdue ?? { lastSuccess }) : undefined;
    const hasRecovered = wasOverdue && !overdue && lastSuccess > wasOverdue.lastSuccess;
    const recovery = hasRecovered ? [{ job, text: describeRecovery(job.name) }] : [];
    const isNewRun =
      incomplete !== undefined &&
      incomplete.retry !== 'requested' &&
      incomplete.retry !== 'delayed' &&
      !hasOtherReport(job, incomplete) &&
      isNews(logged, incomplete, `latest ${incomplete.result}`, stateOf(incomplete));
    // For a rare job, the warning about its incomplete run has already given the advice.
    const needsAdvice = incomplete && !incomplete.retry && !job.isFrequent;
    const isExplained = needsAdvice && job.runs[0]?.result !== 'running';
    const isNewlyOverdue = overdue && !wasOverdue && !isExplained;
    if (!isNewRun && !isNewlyOverdue) return recovery;
    const describe = (each: WatchedJob): string => describeProblem(each, this.context.warnings.commandFlags)!;
    const missed = !overdue && isMissed(incomplete!) && !isUnattended(job) ? incomplete : undefined;
    const news = [...recovery, { job, text: describe(job), missed }];
    // During an execution, the text about an overdue job names only that execution.
    const isRunLeftOut = isNewRun && overdue && needsAdvice && !isExplained;
    return isRunLeftOut ? [...news, { job, text: describe({ ...job, overdue: false }) }] : news;
  }

  /** In the status, a problem of the latest time hides a request that has failed. */
  #findRequestNews(finding: Finding): News[] {
    const run = findRequestedRun(finding.record);
    const isHidden = run !== undefined && Number(run.scheduledAt) !== Number(finding.recent?.scheduledAt);
    return isHidden && run.attempts > 0 ? this.#findLatestNews({ ...finding, recent: run }) : [];
  }

  /** The warning about an overdue job names its run, with the same advice. */
  #findHangingNews({ id, job }: Finding): News[] {
    const logged = this.#loggedOf(id);
    const since = job.hanging?.startedAt.getTime();
    if (since === undefined || since === logged.hangingSince || job.overdue) return [];
    logged.hangingSince = since;
    return [{ job, text: describeHangingRun(job)! }];
  }

  #loggedOf(id: string): Logged {
    const logged = this.#jobs.get(id) ?? {
      overdue: undefined,
      hangingSince: undefined,
      hasZones: false,
      leftUntil: 0,
      lastCheck: undefined,
      otherRunsReportedFrom: Infinity,
      times: new Map(),
      givenUpUntil: 0,
      kinds: new Map(),
    };
    this.#jobs.set(id, logged);
    return logged;
  }
}

/** Returns the fields whose change deserves a new warning. The cause depends on which instance has written the record last. */
function stateOf(run: IncompleteRun): string {
  return JSON.stringify({ ...run, cause: undefined, otherSchedule: undefined, harmless: undefined });
}

function isWithoutRun({ attempts, range }: IncompleteRun): boolean {
  return attempts === 0 && !range?.includesCompleted;
}

/** Returns the last of the missed times between this one and the next entry. They have no entries of their own. */
function findLastMiss(record: JobRecord, time: number, timeAfter: TimeAfter): number | undefined {
  const [current] = record.schedules;
  const next = record.times.find((entry) => entry.time > time);
  if (!next || timeAfter(time) >= next.time) return undefined;
  // After a pause or a change of the schedule, the times before the next run were not due.
  const isContinued = next.schedule === scheduleIdOf(current!) && !(time < current!.since && current!.since <= next.at);
  return next.executions === 0 || isContinued ? latestTime(timeAfter, next.time - 1) : undefined;
}

/** Such a run is reported if its request fails. The report of a time without a run also names the times after it. */
function startsOnRequest(record: JobRecord, { scheduledAt, attempts }: IncompleteRun): boolean {
  const state = findRequest(record, Number(scheduledAt))?.state;
  return attempts > 0 && (state === 'waiting' || state === 'running');
}

function isMissed({ result, attempts, blockedBy }: IncompleteRun): boolean {
  return result === 'missed' && attempts === 0 && !blockedBy;
}

/** Overlaps and outages have warnings of their own, and a frequent job that no instance has is overdue soon. */
function hasOtherReport(job: WatchedJob, { result, cause }: IncompleteRun): boolean {
  return job.isFrequent && (result === 'skipped' || cause === 'unavailable' || isUnattended(job));
}

/**
 * Notes the report, and returns whether to log it: if a reported time has a new state, or if a new time has a problem that
 * no time within an hour of it has had.
 */
function isNews(
  { times, kinds }: Logged,
  run: { scheduledAt: Date; attempts: number; retry?: string | undefined; requested?: true },
  kind: string,
  state: string,
): boolean {
  const time = Number(run.scheduledAt);
  const last = times.get(time);
  const isNew = last
    ? last.state !== state
    : run.requested || Math.abs(time - (kinds.get(kind) ?? Infinity)) >= QUIET_MS;
  if (isNew) kinds.set(kind, time);
  const told = run.retry ? 'starts again' : 'stays incomplete';
  // The order of the map is that of the reports, because an operator can ask for any earlier time.
  times.delete(time);
  times.set(time, { state, attempts: run.attempts, told: isNew ? told : (last?.told ?? 'nothing') });
  if (times.size > REMEMBERED_TIMES) times.delete(times.keys().next().value!);
  return isNew;
}

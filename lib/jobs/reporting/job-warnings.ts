import { CHECK_ROUND_MS, isFrequent, LONGEST_DEPLOYMENT_MS, QUIET_MS } from '../job-periods.js';
import type { JobContext, JobSchedule } from '../job.js';
import { findRequestedRun, spanOf, type IncompleteRun } from '../planning/incomplete-run.js';
import {
  findTime,
  hasCommonTimes,
  isPaused,
  isSameSchedule,
  scheduleIdOf,
  type JobRecord,
  type ScheduleName,
} from '../record/job-record.js';
import { spanAt, type Span } from '../record/ledger.js';
import { outcomeOf } from '../record/outcome-facts.js';
import { MOST_OUTCOME_SPANS, type NotDoneSpan } from '../record/outcomes.js';
import { findRequest } from '../record/requested-runs.js';
import { describeDifference } from '../record/schedule-states.js';
import { mapInSlices } from '../storage/slices.js';
import type { WatchedJob } from './job-attention.js';
import {
  describeCloseRuns,
  describeEarlierRun,
  describeHangingRun,
  describeProblem,
  describeRecovery,
  describeTwoSchedules,
  describeZones,
} from './job-messages.js';
import { isUnattended } from './job-status.js';
import {
  describeGivenUpTimes,
  describeLeftTimes,
  describeMissedJobs,
  describeMissedTimes,
  describeNotDoneTimes,
  type MissedSpan,
} from './range-messages.js';
import { findUnnamedSpans, mayGrowAtOnce, type CheckedJob } from './unnamed-times.js';

/** A record has fewer times than this. */
const REMEMBERED_TIMES = 20;
/** The ranges of frequent jobs that end within this time share a warning. */
const FREQUENT_QUIET_MS = 600_000;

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
  readonly checked: CheckedJob | undefined;
}

/** A problem that this instance has not logged yet. */
interface News {
  readonly job: WatchedJob;
  readonly text: string;
  /** Set if the problem is a range of missed times, which can share a warning with those of other jobs. */
  readonly missed?: MissedSpan | undefined;
  /** Set if the problem is another range of times that are not done. */
  readonly isRange?: true;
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
  /** The last ranges that were named as not done. */
  ranges: readonly Span[];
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
  /** From when on the times of frequent jobs can be named again, by the monotonic clock. */
  #frequentTurnAt = -Infinity;
  /** Whether a check has left these times to the next check of all jobs. */
  #hasWaited = false;

  constructor(
    private readonly context: JobContext,
    private readonly stopped: AbortSignal,
  ) {}

  /**
   * Calls must not overlap.
   * @param isComplete whether the findings cover all jobs
   */
  async report(findings: readonly Finding[], isComplete: boolean): Promise<void> {
    const { log, warnings } = this.context;
    const hasTurn = (isComplete || !this.#hasWaited) && this.#isTurnOfFrequentJobs(findings);
    const news = await mapInSlices(findings, (finding) => {
      const mayList = hasTurn || !finding.job.isFrequent;
      const earlier = this.#findEarlierNews(finding);
      const latest = [...this.#findLatestNews(finding, mayList), ...this.#findRequestNews(finding)];
      const ranges = mayList ? this.#findRangeNews(finding) : [];
      return [...earlier, ...ranges, ...latest, ...this.#findHangingNews(finding)];
    });
    // The application may have closed its logger since the first slice.
    if (this.stopped.aborted) return;
    const misses = news.filter(({ missed }) => missed);
    const isList = misses.some(({ job }) => job.isFrequent || job.name !== misses[0]!.job.name);
    for (const { text, missed } of news) if (!(isList && missed)) log.warn(text);
    if (isList)
      log.warn(
        describeMissedJobs(
          misses.map(({ job, missed }) => ({ job, ...missed! })),
          warnings.commandFlags,
        ),
      );
    if (news.some(({ job, missed, isRange }) => job.isFrequent && (missed ?? isRange)))
      this.#frequentTurnAt = this.#now + FREQUENT_QUIET_MS;
  }

  /** Returns the times of this job that warnings have named as staying incomplete. */
  findNamedTimes(id: string): Span[] {
    const { times, ranges } = this.#loggedOf(id);
    return [...ranges, ...[...times].flatMap(([time, { told }]) => (told === 'stays incomplete' ? spanAt(time) : []))];
  }

  get #now(): number {
    return this.context.runtime.clock.monotonic();
  }

  /** The times of all frequent jobs share one warning. One downtime can show in two checks, so it waits for the second. */
  #isTurnOfFrequentJobs(findings: readonly Finding[]): boolean {
    if (this.#now < this.#frequentTurnAt) return false;
    const isGrowing = ({ id, checked }: Finding): boolean =>
      checked?.isFrequent === true &&
      mayGrowAtOnce(checked) &&
      findUnnamedSpans(checked, this.findNamedTimes(id)).length > 0;
    this.#hasWaited = !this.#hasWaited && findings.some(isGrowing);
    return !this.#hasWaited;
  }

  /** Names each range that no other warning has named. */
  #findRangeNews({ id, job, record, checked }: Finding): News[] {
    if (!checked) return [];
    const { warnings } = this.context;
    const logged = this.#loggedOf(id);
    const spans = findUnnamedSpans(checked, this.findNamedTimes(id));
    logged.ranges = [...logged.ranges, ...spans].slice(-MOST_OUTCOME_SPANS);
    const news: News[] = [];
    const others: NotDoneSpan[] = [];
    for (const span of spans) {
      const previous = record.schedules.find(
        (each) => scheduleIdOf(each) === span.schedule && !isSameSchedule(each, checked.own),
      );
      if (span.outcome !== 'missed') others.push(span);
      else if (previous)
        news.push({ job, isRange: true, text: describeLeftTimes(job, span, previous.text, warnings.commandFlags) });
      else
        news.push({
          job,
          missed: { ...span, startsAgain: false },
          text: describeMissedTimes(job, span, warnings.commandFlags),
        });
    }
    if (others.length > 0)
      news.push({ job, isRange: true, text: describeNotDoneTimes(job, others, warnings.commandFlags) });
    return news;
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
      .filter((run) => run.retry === 'requested' || !isResolved(record, run))
      // A time without a run is named with its range, unless a warning has promised that it starts.
      .filter((run) => run.attempts > 0 || run.retry === 'requested' || this.#wasPromised(finding, run))
      .flatMap((run) => this.#toEarlierNews(finding, run, isBacklog));
    return [...others, ...this.#findGivenUpNews(finding)];
  }

  #wasPromised({ id }: Finding, { scheduledAt }: IncompleteRun): boolean {
    return this.#loggedOf(id).times.get(Number(scheduledAt))?.told === 'starts again';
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

  #toEarlierNews({ id, job, record }: Finding, run: IncompleteRun, isBacklog: boolean): News[] {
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
    return [{ job, text: describeEarlierRun(job, run, this.context.warnings.commandFlags) }];
  }

  /** A job that is both overdue and incomplete has one problem. */
  #findLatestNews({ id, job: listed, recent }: Finding, mayList = true): News[] {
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
      (mayList || !isMissed(incomplete) || incomplete.requested === true) &&
      isNews(logged, incomplete, `latest ${incomplete.result}`, stateOf(incomplete));
    // For a rare job, the warning about its incomplete run has already given the advice.
    const needsAdvice = incomplete && !incomplete.retry && !job.isFrequent;
    const isExplained = needsAdvice && job.runs[0]?.result !== 'running';
    const isNewlyOverdue = overdue && !wasOverdue && !isExplained;
    if (!isNewRun && !isNewlyOverdue) return recovery;
    const describe = (each: WatchedJob): string => describeProblem(each, this.context.warnings.commandFlags)!;
    const isListed = !overdue && isMissed(incomplete!) && !isUnattended(job);
    const missed = isListed
      ? { ...spanAt(Number(incomplete!.scheduledAt)), startsAgain: !!incomplete!.retry }
      : undefined;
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
      ranges: [],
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

/** The record has room for one decision, so only the outcome may show that an entry is resolved. */
function isResolved(record: JobRecord, { scheduledAt }: IncompleteRun): boolean {
  const time = Number(scheduledAt);
  return record.decision?.time !== time && outcomeOf(record, time) === 'resolved';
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

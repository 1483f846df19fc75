import type { JobContext, JobSchedule } from '../job.js';
import { hasCommonTimes, isPaused, isSameSchedule, type JobRecord, type ScheduleName } from '../record/job-record.js';
import { describeDifference } from '../record/schedule-states.js';
import { CHECK_ROUND_MS, isFrequent, LONGEST_DEPLOYMENT_MS, QUIET_MS } from '../schedule/job-periods.js';
import { describeCloseRuns, describeTwoSchedules, describeZones } from './texts/schedule-conflicts.js';

/** Warns if other instances run one job in another time zone, or with another schedule. */
export class ScheduleWarnings {
  #hasWarnedOfZones = false;
  /** The schedule of this instance at the last check, and the time of the last run that another one had then. */
  #lastCheck: { readonly own: ScheduleName; readonly otherTime: number } | undefined;
  /** For a frequent job: while another schedule keeps getting runs, the time from which on such a run is reported. */
  #otherRunsReportedFrom = Infinity;

  constructor(private readonly context: JobContext) {}

  /** Warns if an instance in another time zone has scheduled the job for other times since the last run in this zone. */
  compareZones({ label, schedules }: JobRecord, { text, zone, timeAfter }: JobSchedule): void {
    const { lastRun = 0 } = schedules.find((each) => each.text === text && each.zone === zone) ?? {};
    const other = schedules.find(
      (each) =>
        each.text === text &&
        (each.zone ?? zone) !== zone &&
        each.seenAt > lastRun &&
        each.nextAt !== undefined &&
        timeAfter?.(each.nextAt - 1000) !== each.nextAt,
    );
    if (!other || this.#hasWarnedOfZones) return;
    this.#hasWarnedOfZones = true;
    this.context.log.warn(describeZones(label.name, text, zone!, other.zone!));
  }

  /** Warns if the job has run with another schedule beside this instance, or shortly before the next time of its own. */
  compareRuns(record: JobRecord, own: JobSchedule): void {
    const others = record.schedules.filter((each) => describeDifference(each, own));
    const otherTime = Math.max(0, ...others.map(({ lastRun = 0 }) => lastRun));
    const previous = this.#lastCheck && isSameSchedule(this.#lastCheck.own, own) ? this.#lastCheck : undefined;
    // With many schedules, the record can drop the one that had the last run.
    this.#lastCheck = { own, otherTime: Math.max(otherTime, previous?.otherTime ?? 0) };
    const other = others.find(({ lastRun }) => lastRun === otherTime);
    const ownTime = record.schedules.find((each) => isSameSchedule(each, own))?.nextAt;
    const previousTime = previous?.otherTime ?? 0;
    if (!other || ownTime === undefined || otherTime <= previousTime || isPaused(record)) return;
    const followingTime = own.timeAfter!(ownTime);
    const { log, warnings } = this.context;
    const { name } = record.label;
    const run = { time: otherTime, schedule: describeDifference(other, own)!, ownSchedule: own.text };
    if (isFrequent(ownTime, followingTime)) {
      // Each deployment that changes the schedule causes a few such runs, so only a longer streak of them is reported.
      const isNewStreak = otherTime - previousTime > followingTime - ownTime + 2 * CHECK_ROUND_MS;
      if (isNewStreak) this.#otherRunsReportedFrom = ownTime + LONGEST_DEPLOYMENT_MS;
      if (otherTime <= this.#otherRunsReportedFrom || !hasCommonTimes(record, other) || other.text === own.text) return;
      this.#otherRunsReportedFrom = otherTime + QUIET_MS;
      return log.warn(describeTwoSchedules(name, run));
    }
    if (ownTime <= otherTime) return;
    const isClose = ownTime - otherTime < (followingTime - ownTime) / 2;
    if (isClose) log.warn(describeCloseRuns(name, run, ownTime, warnings.commandFlags));
    // Two names of a zone can have the same times. If they don't, `compareZones` warns.
    else if (previous && other.text !== own.text) log.warn(describeTwoSchedules(name, run));
  }
}

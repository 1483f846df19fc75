import type { IncompleteRun } from './incomplete-run.js';
import {
  describeEarlierRun,
  describeIncomplete,
  describeOverdue,
  describeRecovery,
  describeZones,
} from './job-messages.js';
import type { JobRecord } from './job-record.js';
import type { JobStatus } from './job-status.js';
import type { JobContext, JobSchedule } from './job.js';

/** A frequent job that keeps failing is logged only this often. */
export const QUIET_MS = 3_600_000;
/** More than a record has. */
const REMEMBERED_TIMES = 10;

/** What this instance has logged about one job. */
interface Logged {
  isOverdue: boolean;
  hasZones: boolean;
  /** The last report for each scheduled time. */
  readonly times: Map<number, string>;
  /** For each kind of report, the scheduled time that was logged last. */
  readonly kinds: Map<string, number>;
}

/** Logs each problem of a job once. */
export class JobWarnings {
  readonly #jobs = new Map<string, Logged>();

  constructor(private readonly context: JobContext) {}

  /** @param earlier the incomplete runs before the latest scheduled time */
  report(id: string, job: JobStatus, earlier: readonly IncompleteRun[]): void {
    const { log, warnings } = this.context;
    const { name, overdue, incomplete, nextAt } = job;
    const logged = this.#loggedOf(id);
    if (overdue && !logged.isOverdue) log.warn(describeOverdue(job, warnings.commandFlags));
    // A job that was switched off has no next time.
    if (!overdue && logged.isOverdue && nextAt) log.warn(describeRecovery(name));
    logged.isOverdue = overdue;
    for (const run of earlier) {
      const isDropped = run.retry === 'requested';
      if (!isDropped && logged.times.has(Number(run.scheduledAt))) continue;
      const kind = isDropped ? 'dropped' : run.result;
      if (this.#isNews(logged, run, kind, kind)) log.warn(describeEarlierRun(job, run));
    }
    if (!incomplete || incomplete.retry === 'requested') return;
    if (this.#isNews(logged, incomplete, `latest ${incomplete.result}`, JSON.stringify(incomplete)))
      log.warn(describeIncomplete(job, warnings.commandFlags));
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

  /** Another state of a reported time is news. Another time is, unless the same happened to one within an hour of it. */
  #isNews({ times, kinds }: Logged, { scheduledAt }: IncompleteRun, kind: string, state: string): boolean {
    const time = Number(scheduledAt);
    const isNews = times.has(time)
      ? times.get(time) !== state
      : Math.abs(time - (kinds.get(kind) ?? Infinity)) >= QUIET_MS;
    if (isNews) kinds.set(kind, time);
    times.set(time, state);
    if (times.size > REMEMBERED_TIMES) times.delete(Math.min(...times.keys()));
    return isNews;
  }

  #loggedOf(id: string): Logged {
    const logged = this.#jobs.get(id) ?? { isOverdue: false, hasZones: false, times: new Map(), kinds: new Map() };
    this.#jobs.set(id, logged);
    return logged;
  }
}

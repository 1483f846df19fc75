import { formatTime } from '../../../../lib/common/errors.js';
import type { IncompleteRun } from '../../../../lib/jobs/planning/incomplete-run.js';
import type { JobStatus } from '../../../../lib/jobs/reporting/job-status.js';

/** The simulation's own list of the runs of one job. It takes nothing from the log or the store. */
export class Account {
  readonly started = new Set<number>();
  readonly completed = new Set<number>();
  readonly resolved = new Set<number>();
  /** A fault can have kept these completed runs from recording their end, so they may be reported. */
  readonly doubtful = new Set<number>();
  /** Includes the times in which the job was off. */
  readonly pauses: { since: number; until: number }[] = [];

  constructor(
    private readonly firstTime: number,
    private readonly periodMs: number,
  ) {}

  timesBetween(first: number, last: number): number[] {
    const length = Math.floor((last - first) / this.periodMs) + 1;
    return Array.from({ length }, (_, index) => first + index * this.periodMs);
  }

  timesOf({ scheduledAt, range }: IncompleteRun): number[] {
    // The rest of a range begins 1 ms after the run that has left it.
    const periods = Math.ceil((Number(scheduledAt) - this.firstTime) / this.periodMs);
    const first = range ? this.firstTime + periods * this.periodMs : Number(scheduledAt);
    return this.timesBetween(first, Number(range?.last ?? scheduledAt));
  }

  isPaused(time: number): boolean {
    return this.pauses.some(({ since, until }) => since <= time && time < until);
  }

  /** The due times, minus the completed, resolved and paused ones. */
  openAt(now: number): number[] {
    return this.timesBetween(this.firstTime, now).filter(
      (time) => !this.completed.has(time) && !this.resolved.has(time) && !this.isPaused(time),
    );
  }

  /** Returns the violations of a job with `times: 'all'`, whose `catchUp` has nothing left to start. */
  compareOpenRuns({ givenUp, incomplete }: JobStatus, isHealthy: readonly boolean[], now: number): string[] {
    const open = this.openAt(now);
    const runs = givenUp ?? (incomplete ? [incomplete] : []);
    const listed = runs.flatMap((run) => this.timesOf(run));
    const exact = runs.filter(({ range }) => !range?.includesCompleted);
    // A clock that is ahead can start a run just before a pause that includes its time. A loop then records no end.
    const isDoubtful = (time: number): boolean =>
      this.doubtful.has(time) || (this.started.has(time) && this.isPaused(time));
    const certain = exact.flatMap((run) => this.timesOf(run)).filter((time) => !isDoubtful(time));
    const isMiscounted = exact.some((run) => run.range && run.range.count !== this.timesOf(run).length);
    return [
      ...findDifference('open run is not listed', open, listed),
      ...findDifference('listed run is not open', certain, open),
      ...(isMiscounted ? ['range has a wrong count'] : []),
      ...(open.length > 0 && isHealthy.includes(true) ? ['check passes with an open run'] : []),
      ...(listed.length === 0 && isHealthy.includes(false) ? ['check fails without an open run'] : []),
    ];
  }

  /** Returns the violations of `missed`, which must list exactly the times from `since` on that have had no run. */
  compareMissedTimes({ missed }: JobStatus, since: number, now: number): string[] {
    const times = this.timesBetween(since, now);
    const unstarted = times.filter((time) => !this.started.has(time));
    const listed = times.filter((time) =>
      missed.some(({ scheduledAt, until = Infinity }) => Number(scheduledAt) <= time && time < Number(until)),
    );
    return [
      ...findDifference('missed time is not listed', unstarted, listed),
      ...findDifference('time with a run is listed as missed', listed, unstarted),
    ];
  }
}

export function findDifference(violation: string, times: readonly number[], others: readonly number[]): string[] {
  const time = times.find((each) => !others.includes(each));
  return time === undefined ? [] : [`${violation}: ${formatTime(new Date(time))}`];
}

/** How often all jobs are read. */
export const IDLE_CHECK_MS = 60_000;
/** How often a record is read while its job may have to start at any moment. */
export const URGENT_CHECK_MS = 3000;
/** Within this time, each running instance has read all jobs and stored what it has found. */
export const CHECK_ROUND_MS = IDLE_CHECK_MS + 2 * URGENT_CHECK_MS;

/** Runs don't always take the same time, and a deployment can skip a few runs of a frequent job. */
export const OVERDUE_GRACE_MS = 60_000;
/** For this long after a deployment begins, instances of the previous version can still run a job. */
export const LONGEST_DEPLOYMENT_MS = 900_000;

/** If the next run of a job follows within this time, a run that is not completed needs no person. */
export const LONGEST_FREQUENT_PERIOD_MS = 900_000;

export function isFrequent(time: number, nextTime: number): boolean {
  return nextTime - time <= LONGEST_FREQUENT_PERIOD_MS;
}

/** A problem of a frequent job that keeps coming back is logged only this often. */
export const QUIET_MS = 3_600_000;

/** The mark of a run lasts for two periods, and at least this long, unless the job has its own `rememberFor`. */
export const SHORTEST_MARK_MS = 3_600_000;

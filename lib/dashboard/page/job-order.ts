import type { JobRow } from '../protocol.js';
import { hasProblem } from './job-problem.js';

/** More jobs are hidden behind a button, so that the locks stay in view. */
const MAX_JOBS = 5;

/** The table lists the jobs in this order of groups. */
const GROUPS = ['problem', 'paused', 'not done', 'other'] as const;
export type JobGroup = (typeof GROUPS)[number];

export function groupOf(job: JobRow): JobGroup {
  if (hasProblem(job)) return 'problem';
  if (job.paused) return 'paused';
  return job.notDone ? 'not done' : 'other';
}

/**
 * Returns all jobs in the order of the table, and those that it shows without "Show all".
 * @param pinned the jobs that the viewer has acted on, with their group at that moment. They stay in their place.
 */
export function orderJobs(
  jobs: readonly JobRow[],
  pinned: ReadonlyMap<string, JobGroup>,
): { all: JobRow[]; first: JobRow[] } {
  const all = GROUPS.flatMap((group) => jobs.filter((job) => (pinned.get(job.name) ?? groupOf(job)) === group));
  const first = all.filter((job, index) => index < MAX_JOBS || hasProblem(job) || job.paused || pinned.has(job.name));
  return { all, first };
}

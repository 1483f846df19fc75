import type { JobTrigger } from '../../../jobs/job.js';
import type { CronJob } from './cron-job.js';

/** An application can add and delete any number of jobs. */
const MOST_JOBS = 2000;

interface KnownJob {
  /** The time of a job that runs only once. */
  readonly date: number | undefined;
  readonly trigger: JobTrigger;
}

/** Says which cron jobs are due together. A job that the application has stopped or deleted can still be running. */
export class DueJobs {
  readonly #jobs = new Map<string, KnownJob>();
  /** The jobs that are due together all ask, so they share the answer. */
  #last: { readonly time: number; readonly variants: readonly string[] } | undefined;

  add(variant: string, { cronTime }: CronJob, trigger: JobTrigger): void {
    this.#last = undefined;
    this.#jobs.delete(variant);
    this.#jobs.set(variant, { date: cronTime.realDate ? Number(cronTime.source) : undefined, trigger });
    if (this.#jobs.size % MOST_JOBS !== 0) return;
    for (const [name, job] of this.#jobs) if (name !== variant && !job.trigger.switch()?.isOn) this.#jobs.delete(name);
  }

  /** Returns the variants of the jobs. */
  readonly findAt = (time: number): readonly string[] => {
    if (this.#last?.time !== time) {
      const due = [...this.#jobs].filter(([, job]) => isDueAt(job, time));
      this.#last = { time, variants: due.map(([variant]) => variant) };
    }
    return this.#last.variants;
  };
}

function isDueAt({ date, trigger }: KnownJob, time: number): boolean {
  try {
    return (trigger.schedule()?.timeAfter?.(time - 1) ?? date) === time;
  } catch {
    // The expression has no next time.
    return false;
  }
}

import type { JobLabel } from '../job-identity.js';

/** Runs notify the monitor through this interface. The monitor reports and repeats them. */
export interface RunObserver {
  readonly isRunning: boolean;
  /** Must be called when this instance has learned something about a job. */
  changed(job: JobLabel): void;
  /** Must be called if a job has a new problem, or may have lost one. */
  check(job: JobLabel): void;
}

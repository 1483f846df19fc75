import { setMaxListeners } from 'node:events';
import { JobHistory } from './job-history.js';
import { JobMonitor } from './job-monitor.js';
import { JobOutages } from './job-outages.js';
import type { JobCall, JobContext, Tick } from './job.js';
import { ScheduledRun } from './scheduled-run.js';
import { UnfinishedRuns } from './unfinished-runs.js';

/** The scheduled jobs of one lock manager. */
export class ScheduledJobs {
  readonly history: JobHistory;
  readonly monitor: JobMonitor;
  readonly outages: JobOutages;
  readonly unfinishedRuns: UnfinishedRuns;
  readonly #stopping = new AbortController();
  readonly stopped: AbortSignal = this.#stopping.signal;

  constructor(readonly context: JobContext) {
    setMaxListeners(0, this.stopped);
    this.history = new JobHistory(context);
    this.monitor = new JobMonitor(context, this.history, this.stopped);
    this.outages = new JobOutages(context);
    this.unfinishedRuns = new UnfinishedRuns(context);
  }

  /** Resolves with undefined if another instance has done the run. Rejects if the call does not get its lock. */
  run(call: JobCall, tick: Tick): Promise<unknown> {
    return new ScheduledRun(this, call, tick).start();
  }

  /** Starts no more runs, because other instances take over the schedule. */
  stop(): void {
    this.#stopping.abort();
  }
}

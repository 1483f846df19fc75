import { setMaxListeners } from 'node:events';
import { CallingJobs } from './calling-jobs.js';
import { JobHistory } from './job-history.js';
import { JobIdentities } from './job-identity.js';
import { JobMonitor } from './job-monitor.js';
import { JobOutages } from './job-outages.js';
import { JobRecorder } from './job-recorder.js';
import type { JobCall, JobContext, Tick } from './job.js';
import { ScheduledRun } from './scheduled-run.js';
import { UnfinishedRuns } from './unfinished-runs.js';

/** The scheduled jobs of one lock manager. */
export class ScheduledJobs {
  readonly history: JobHistory;
  readonly identities = new JobIdentities();
  readonly recorder: JobRecorder;
  readonly monitor: JobMonitor;
  readonly callers: CallingJobs;
  readonly outages: JobOutages;
  readonly unfinishedRuns: UnfinishedRuns;
  readonly #warnings = new Set<string>();
  readonly #stopping = new AbortController();
  readonly stopped: AbortSignal = this.#stopping.signal;

  constructor(readonly context: JobContext) {
    setMaxListeners(0, this.stopped);
    this.history = new JobHistory(context);
    this.recorder = new JobRecorder(context, this.history);
    this.monitor = new JobMonitor(context, this.history, this.recorder, this.stopped);
    this.callers = new CallingJobs(context, this.recorder, this.monitor, this.stopped);
    this.outages = new JobOutages(context);
    this.unfinishedRuns = new UnfinishedRuns(context);
  }

  /** Resolves with undefined if another instance has done the run. Rejects if the call does not get its lock. */
  run(call: JobCall, tick: Tick): Promise<unknown> {
    return new ScheduledRun(this, call, tick).start();
  }

  /** Must be called if a scheduled job without a lock calls a locked method that does not run once for each tick. */
  warnOfEveryInstance(method: string): void {
    this.#warnOnce(
      `A scheduled job without a lock calls ${method}, so each instance runs it, one after the other. ` +
        'To run it on only one, add `oncePerTick: true` to its @WithLock. If each instance should run it, add `oncePerTick: false`.',
    );
  }

  /** Another attempt of a job can make other calls with the same key, so only the application can name their work. */
  warnOfRepeatedCall(method: string): void {
    this.#warnOnce(
      `\`oncePerTick\` has no effect on ${method} in a job that has a lock: \`catchUp\` or a retry makes completed calls again. ` +
        'Pass the @ScheduledTime() of the job to the method, and name its work with `once` instead, with a `rememberFor` that lasts until the next scheduled time.',
    );
  }

  #warnOnce(message: string): void {
    if (!this.#warnings.has(message)) this.context.log.warn(message);
    this.#warnings.add(message);
  }

  /** Records the decision of an operator about the incomplete run of a job. */
  async decide(name: string, decision: 'retry' | 'resolved', scheduledAt: Date | undefined): Promise<boolean> {
    const isRecorded = await this.history.decide(name, decision, scheduledAt);
    if (isRecorded) this.monitor.checkWithin(0);
    return isRecorded;
  }

  /** Starts no more runs, because other instances take over the schedule. */
  stop(): void {
    this.#stopping.abort();
  }
}

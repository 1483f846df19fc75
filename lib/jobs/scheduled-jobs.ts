import { setMaxListeners } from 'node:events';
import { toPrintable } from '../common/printable.js';
import { JobIdentities } from './job-identity.js';
import { JobInspector } from './job-inspector.js';
import {
  describeDoubleRegistration,
  describeEveryInstance,
  describeRepeatedCall,
  describeSharedState,
} from './job-messages.js';
import { JobMonitor } from './job-monitor.js';
import { JobOutages } from './job-outages.js';
import { JobOverview } from './job-overview.js';
import { recordIdOf, type Decision } from './job-record.js';
import type { Job, JobCallback, JobContext, JobHost, JobKeys, RunSettings, Tick } from './job.js';
import { CallingJobs } from './kinds/calling-jobs.js';
import { OverlappingRuns } from './overlapping-runs.js';
import { OwnJobs } from './own-jobs.js';
import { ScheduledRun } from './scheduled-run.js';
import { SkippedCalls } from './skipped-calls.js';
import { JobHistory } from './storage/job-history.js';
import { JobRecords } from './storage/job-records.js';

/** The scheduled jobs of one lock manager. */
export class ScheduledJobs {
  readonly identities = new JobIdentities();
  readonly history: JobHistory;
  readonly records: JobRecords;
  readonly ownJobs: OwnJobs;
  readonly inspector: JobInspector;
  readonly overview: JobOverview;
  readonly monitor: JobMonitor;
  readonly skippedCalls: SkippedCalls;
  readonly callers: CallingJobs;
  readonly outages: JobOutages;
  readonly overlappingRuns: OverlappingRuns;
  readonly #warnings = new Set<string>();
  readonly #stopping = new AbortController();
  readonly stopped: AbortSignal = this.#stopping.signal;

  constructor(readonly context: JobContext) {
    setMaxListeners(0, this.stopped);
    this.history = new JobHistory(context);
    this.records = new JobRecords(this.history, () =>
      this.ownJobs.all.map(({ job, schedule }) => ({ label: job, schedule })),
    );
    this.ownJobs = new OwnJobs(context, this.identities, this.records);
    this.inspector = new JobInspector(context, this.history, this.records, this.ownJobs);
    this.overview = new JobOverview(context, this.history, this.records, this.inspector, this.ownJobs);
    this.monitor = new JobMonitor(this);
    this.skippedCalls = new SkippedCalls(context, this.monitor, this.stopped);
    this.callers = new CallingJobs(this);
    this.outages = new JobOutages(context);
    this.overlappingRuns = new OverlappingRuns(context, this.monitor);
  }

  /** Registers the jobs of the application, and begins to report the problems of all jobs. */
  start(host: JobHost, log: JobContext['log']): void {
    // Names of jobs, hosts and errors come from the store, where any process can write them.
    const printing = (level: keyof typeof log) => (message: string) => log[level](toPrintable(message));
    this.context.log = { debug: printing('debug'), warn: printing('warn'), error: printing('error') };
    const jobs = host.jobs.map((each) => each.describe());
    const ids = jobs.map(recordIdOf);
    const doubled = new Set(jobs.filter((_, index) => ids.indexOf(ids[index]!) < index).map(({ name }) => name));
    if (doubled.size > 0) this.context.log.warn(describeDoubleRegistration([...doubled]));
    this.ownJobs.host = host;
    this.monitor.checkAll();
  }

  get hasStarted(): boolean {
    return this.ownJobs.host !== undefined;
  }

  /** Resolves with undefined if another instance has done the run. Rejects if the call does not get its lock. */
  run(described: Job, tick: Tick, keys: JobKeys, settings: RunSettings, callback: JobCallback): Promise<unknown> {
    const job = this.ownJobs.place(described);
    const isRepeatedCall = job.kind === 'called' && tick.repeat?.reason === 'catchUp';
    if (isRepeatedCall && !this.callers.takesPart(job, tick)) return Promise.resolve(undefined);
    // The calling job is repeated, but each of its calls is made as in the first execution.
    const ownTick = isRepeatedCall ? { ...tick, repeat: undefined } : tick;
    return new ScheduledRun(this, job, ownTick, keys, settings, callback).start();
  }

  /** Must be called if a scheduled job without a lock calls a locked method that does not run once for each tick. */
  warnOfEveryInstance(method: string): void {
    this.#warnOnce(describeEveryInstance(method));
  }

  /** Another execution of a job can make other calls with the same key, so only the application can name their work. */
  warnOfRepeatedCall(method: string): void {
    this.#warnOnce(describeRepeatedCall(method));
  }

  /** Must be called if the record has a run for the same scheduled time with another key. */
  warnOfSharedState(name: string, key: string, otherKey: string): void {
    this.#warnOnce(describeSharedState(name, key, otherKey), `keys of ${name}`);
  }

  #warnOnce(message: string, topic = message): void {
    if (!this.#warnings.has(topic)) this.context.log.warn(message);
    this.#warnings.add(topic);
  }

  /** Records the decision of an operator about the incomplete run of a job. */
  async decide(name: string, decision: Decision['kind'], scheduledAt: Date | undefined): Promise<boolean> {
    const record = await this.overview.decide(name, decision, scheduledAt);
    if (record) this.monitor.check(record.label, 0);
    return record !== undefined;
  }

  /** @param by undefined resumes the job. Returns false if there is no job with this name. */
  async setPause(name: string, by: string | undefined): Promise<boolean> {
    const record = await this.overview.setPause(name, by);
    if (record) this.monitor.check(record.label, 0);
    return record !== undefined;
  }

  /** Starts no more runs, because other instances take over the schedule. */
  stop(): void {
    this.#stopping.abort();
  }
}

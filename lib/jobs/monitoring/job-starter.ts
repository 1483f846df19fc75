import { JOB_KINDS } from '../job-kind.js';
import type { TimedTick } from '../job.js';
import type { OwnJob } from '../own-jobs.js';
import { findObstacle } from '../planning/incomplete-run.js';
import { IDLE_CHECK_MS } from '../schedule/job-periods.js';
import { type Plan } from '../planning/job-planner.js';
import { findTime, recordIdOf, type Obstacle } from '../record/job-record.js';
import { blocked } from '../record/job-transitions.js';
import { isKeptByJob } from '../running/own-min-hold.js';
import type { SharedState } from '../running/run-steps.js';
import type { KnownJob } from '../storage/job-records.js';

/** If the last attempt hangs on this instance, another instance usually starts the run within 5 s. */
const HANGING_PATIENCE_MS = 10_000;
/** This exceeds each normal delay of a start, such as the wait for another schedule. */
const START_PATIENCE_MS = 120_000;

export interface StarterContext extends SharedState {
  /** Starts an execution on this instance. The promise resolves at its end. */
  fire(own: OwnJob, tick: TimedTick): Promise<unknown> | undefined;
}

/** Starts the executions that the planner asks for, and records it if a start that is due does not come. */
export class JobStarter {
  /** For each job, the start that is due, and the monotonic time since which it has been late without a known reason. */
  readonly #waits = new Map<string, { readonly start: string; readonly since: number }>();
  /** The executions of loops that this instance has started, and that have not ended. */
  readonly #openLoops = new Set<string>();

  constructor(private readonly jobs: StarterContext) {}

  /**
   * Returns whether it has added an obstacle to the record.
   * @throws LockUnavailableError
   */
  async act({ id }: KnownJob, { start, due }: Plan): Promise<boolean> {
    const own = this.jobs.ownJobs.find(id);
    if (!own || !(start ?? due) || !(await this.canStart(own, start)) || this.jobs.stopped.aborted) {
      this.#waits.delete(id);
      return false;
    }
    const activity = this.jobs.ownJobs.activityOf(own.job);
    const isHanging = activity.locks.size > 0;
    if (start && !isHanging && this.#now >= activity.pausedUntil && own.trigger.switch()?.isOn) this.#fire(own, start);
    return due !== undefined && this.#noteWait(own, due, isHanging ? 'hanging' : 'unknown');
  }

  /** Whether this instance runs the job, and its key is free. */
  async canStart(own: OwnJob, start?: TimedTick): Promise<boolean> {
    const mayStart = this.jobs.ownJobs.host!.isReady() || this.#isOwnTick(own, start);
    return own.switch?.isOn === true && mayStart && !(await this.#isBusy(own));
  }

  /** Must be called if the store has not answered, which explains any delay. */
  forgetWaits(): void {
    this.#waits.clear();
  }

  get #now(): number {
    return this.jobs.context.runtime.clock.monotonic();
  }

  /** A process that may be a script repeats no run. But it would have started this time itself, if it had got the lock. */
  #isOwnTick({ job, switch: found }: OwnJob, start: TimedTick | undefined): boolean {
    if (!found || start?.repeat?.reason !== 'catchUp' || this.jobs.context.shutdown.isStartingUp) return false;
    return start.time > found.since && findTime(this.jobs.records.of(job).record, start.time)?.executions === 0;
  }

  #fire(own: OwnJob, start: TimedTick): void {
    const { loop } = start.repeat ?? {};
    const execution = loop && `${loop.recordId} ${start.time} ${loop.execution}`;
    // While its first call waits for the store, the record can lack this execution, and the planner keeps asking for it.
    if (execution && this.#openLoops.has(execution)) return;
    // Another decorator may keep the tick from the method, and must not be called every few seconds.
    this.jobs.ownJobs.activityOf(own.job).pausedUntil = this.#now + IDLE_CHECK_MS;
    const ended = this.jobs.fire(own, start);
    if (!execution) return;
    this.#openLoops.add(execution);
    void Promise.allSettled([ended]).then(() => this.#openLoops.delete(execution));
  }

  /** Whether any work holds the key of the job. A loop has other keys in each call, so only its own calls count. */
  async #isBusy({ job }: OwnJob): Promise<boolean> {
    const hasHolder = (): boolean => [...this.jobs.ownJobs.activityOf(job).locks].some(({ loss }) => !loss);
    if (hasHolder()) return true;
    const key = JOB_KINDS[job.kind].isLoop ? undefined : job.key;
    const state = key === undefined ? undefined : await this.jobs.context.store.inspect?.(key);
    return (state?.locked === true && !(await isKeptByJob(this.jobs.context, job, key!, state))) || hasHolder();
  }

  #noteWait({ job }: OwnJob, due: NonNullable<Plan['due']>, reason: Obstacle['reason']): boolean {
    const [id, start] = [recordIdOf(job), `${due.time} ${due.at}`];
    const last = this.#waits.get(id);
    const since = last?.start === start ? last.since : this.#now;
    this.#waits.set(id, { start, since });
    const isOver = this.#now - since >= (reason === 'hanging' ? HANGING_PATIENCE_MS : START_PATIENCE_MS);
    if (!isOver || findObstacle(this.jobs.records.of(job).record, due)) return false;
    this.jobs.records.change(job, (record, now) => blocked(record, due, reason, now));
    return true;
  }
}

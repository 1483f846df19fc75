import { JOB_KINDS } from '../job-kind.js';
import { loopVariantOf, type Job, type Repeat, type SchedulerScope, type TimedTick } from '../job.js';
import type { OwnJob } from '../own-jobs.js';
import { recordIdOf } from '../record/job-record.js';
import { CallSteps } from './call-steps.js';
import { Loop } from './loop.js';
import { RequestedCallSteps, RequestedLoop } from './requested-loop.js';
import { describeSharedCaller } from './run-messages.js';
import { isFromMonitor, isRequestedLoop, type JobInvocation, type RunContext, type RunSteps } from './run-steps.js';

/** The loops of this instance. A cron job has one for each method with `oncePerTick` that it calls. */
export class Loops {
  /** The loops of each tick, by the ids of their records. */
  readonly #loops = new WeakMap<SchedulerScope, Map<string, Loop>>();
  /** The changes of records that are on their way to the store. */
  readonly #updates = new Set<Promise<unknown>>();
  readonly #requested = new WeakMap<Repeat, RequestedLoop>();

  constructor(private readonly jobs: RunContext) {}

  /** Runs the cron job of a loop because an operator has asked for it. Never rejects. */
  runRequested(own: OwnJob, tick: TimedTick): Promise<void> {
    const loop = new RequestedLoop(this.jobs, own, tick);
    this.#requested.set(tick.repeat!, loop);
    return loop.run();
  }

  /**
   * Must be called when the scheduler has started the code of a cron job. Begins the loops that this code is known to
   * have. Otherwise, a loop begins with its first call.
   */
  ticked(scope: SchedulerScope): void {
    const { time, isFalseStart, repeat } = scope.tick;
    const variant = loopVariantOf(scope.tick);
    // With `waitForCompletion`, the scheduler has ticks for which it calls no code.
    if (time === undefined || variant === undefined || isFalseStart || !scope.ended) return;
    if (isRequestedLoop(repeat)) return;
    for (const { job } of this.jobs.ownJobs.withAnyOf([variant])) {
      const isDue = !repeat || repeat.loop?.recordId === recordIdOf(job);
      if (JOB_KINDS[job.kind].isLoop && job.variant === variant && isDue) this.#loopOf(job, scope);
    }
  }

  /**
   * Returns the steps for a call. Undefined if the cron job runs again for another method, and an operator has asked for
   * that, or this method is outside of its own `catchUp`, so that its marks may be gone.
   */
  join(call: JobInvocation): RunSteps | undefined {
    const { job, scope } = call;
    const { time, repeat } = scope!.tick;
    const isForOther = isFromMonitor(scope!.tick) && repeat?.loop?.recordId !== recordIdOf(job);
    if (isRequestedLoop(repeat))
      return isForOther ? undefined : new RequestedCallSteps(this.jobs, call, this.#requested.get(repeat!)!);
    const isInWindow = this.jobs.history.now < time! + (job.catchUpMs ?? -Infinity);
    return isForOther && !isInWindow ? undefined : new CallSteps(this.jobs, call, this.#loopOf(job, scope!));
  }

  /** Resolves when the records have the ends of all loops that have returned. */
  async settled(): Promise<void> {
    await Promise.resolve();
    while (this.#updates.size > 0) await Promise.all(this.#updates);
  }

  #loopOf(job: Job, scope: SchedulerScope): Loop {
    const loops = this.#loops.getOrInsertComputed(scope, () => new Map());
    return loops.getOrInsertComputed(recordIdOf(job), () => this.#begin(job, scope));
  }

  #begin(job: Job, scope: SchedulerScope): Loop {
    const { name, variant } = job;
    if (variant !== undefined && this.jobs.ownJobs.host?.findCaller(variant)?.hasSharedName)
      this.jobs.warnOnce(describeSharedCaller(name, variant));
    return new Loop(this.jobs, this.#updates, job, scope);
  }
}

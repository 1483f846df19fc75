import { toMs } from '../../common/duration.js';
import { LockBusyError, LockShutdownError, LockUnavailableError } from '../../common/errors.js';
import { parallelOption } from '../../common/lock-key.js';
import { JOB_KINDS } from '../../jobs/job-kind.js';
import { findTickScope, type SkipReason, type Tick, type TickScope } from '../../jobs/job.js';
import type { ScheduledJobs } from '../../jobs/scheduled-jobs.js';
import { nameCall } from '../../locks/call-names.js';
import { findScope } from '../../locks/units/lock-scope.js';
import type { TickOptions } from '../../manager/call-options.js';
import { LockManager } from '../../manager/lock-manager.js';
import { toLockSettings, type WithLockOptions } from '../../locks/lock.options.js';
import { currentUnits } from '../../locks/units/unit.js';
import { logger } from '../call-logger.js';
import { HandlerUnit } from '../calls/handler-unit.js';
import type { LockHooks, LockRequest, MethodCall, Work } from '../calls/method-call.js';
import { findOpenMessage } from '../calls/open-message.js';
import { invokerOf, runOutsideOfInvocation } from '../invocation.js';
import { describeMethod, type LockedMethod } from '../locked-method.js';
import { takeTick, toJob } from './method-job.js';
import { roleOf } from './method-role.js';
import { isRequested } from './requested-call.js';

/** The default of `rememberFor` for a `@Cron` method with its own `once`. */
const CRON_REMEMBER_FOR = '24h';

export function hasDefaultRememberFor(method: LockedMethod): boolean {
  return roleOf(method).kind === 'once';
}

const SKIP_REASONS: Record<SkipReason, string> = {
  done: 'its run has already started or is resolved',
  paused: 'it is paused',
  waiting: '`catchUp` runs an earlier time first',
  'false start': 'no run is due when the clocks change',
  'started before': 'it has started before',
  unscheduled: 'the requested time is not one of its schedule',
  'not repeated': 'its loop is repeated for another method',
};

/** The part of a call of a `@WithLock` method that depends on the scheduler. */
export class JobCall implements LockHooks {
  /** The scheduler or a startup hook makes the call, as on each instance. */
  readonly isUnattended: boolean;
  private readonly method: LockedMethod;
  private readonly instance: object;
  private readonly manager: LockManager;
  private readonly args: readonly unknown[];
  /** The method has a schedule, but a client or a queue waits for this call. */
  readonly #isRequested: boolean;
  /** Undefined if a test has replaced the manager. */
  readonly #jobs: ScheduledJobs | undefined;
  readonly #scope: TickScope | undefined = findTickScope();
  /** Set if the call is the run of a job for a scheduled time. */
  readonly #tick: Tick | undefined;
  readonly #runsOnEachInstance: boolean;
  #skipReason: SkipReason | undefined;

  constructor(call: MethodCall) {
    const { method, manager } = call;
    const scope = this.#scope;
    this.method = method;
    this.instance = call.instance as object;
    this.manager = manager;
    this.args = call.args;
    this.#jobs = manager instanceof LockManager ? manager.scheduledJobs : undefined;
    this.#tick = this.#jobs && scope && takeTick(scope, method);
    this.#isRequested = !this.#tick && roleOf(method).isScheduled && isRequested(call);
    this.isUnattended = this.#tick !== undefined || invokerOf(method) === 'timeout' || this.#isFromStartupHook;
    this.#runsOnEachInstance = scope?.type === 'scheduler' && !this.#tick && !scope.owner && this.#mayBeMeantToRunOnce;
    this.#warnOfMistakes();
  }

  adjust(_: MethodCall, request: LockRequest): LockRequest {
    const adjusted = { ...request, options: this.#adjustOptions(request.options) };
    if (this.#tick) {
      // A run belongs to its job, so no other caller cancels its wait, or keeps its lock.
      const withLock: LockRequest['withLock'] = (options, work) => this.#run(request.names.keys, options, work);
      return { ...adjusted, controller: undefined, keptBy: undefined, withLock };
    }
    if (!this.#isRequested) return adjusted;
    const withLock: LockRequest['withLock'] = (options, work) =>
      request.withLock(options, (lock) => runOutsideOfInvocation(() => work(lock)));
    return { ...adjusted, withLock };
  }

  /** Why the run has not called the method, although the lock was not refused. */
  get skipReason(): string | undefined {
    return this.#skipReason && SKIP_REASONS[this.#skipReason];
  }

  /** Removes advice that would make each instance repeat scheduled work. */
  beforeRefusal(_: MethodCall, error: unknown): unknown {
    if (this.#scope?.type === 'scheduler' && this.#isClaimed) return error;
    return this.#runsOnEachInstance || roleOf(this.method).isScheduled ? removeAdvice(error) : error;
  }

  /** Returns the options of the method as they apply to this call. */
  #adjustOptions(options: WithLockOptions): WithLockOptions & TickOptions {
    const { method } = this;
    const { isTimeout } = roleOf(method);
    let adjusted = options;
    // With the `wait` of the module, the instances would run the method in turn.
    if (isTimeout) adjusted = { ...adjusted, wait: options.wait ?? 0 };
    if (hasDefaultRememberFor(method))
      adjusted = {
        ...adjusted,
        rememberFor: options.rememberFor ?? this.manager.defaults?.rememberFor ?? CRON_REMEMBER_FOR,
      };
    const optsOut = method.oncePerTick === false && this.#scope?.type === 'scheduler' && !this.#tick;
    return optsOut ? { ...adjusted, oncePerTick: false } : adjusted;
  }

  #warnOfMistakes(): void {
    const { oncePerTick, workNameOf } = this.method;
    if (this.#runsOnEachInstance) this.#jobs?.warnOfEveryInstance(this.#name);
    const isRepeatable = this.#scope?.type === 'run' && JOB_KINDS[this.#scope.kind].hasOneRun;
    if (isRepeatable && oncePerTick && !workNameOf) this.#jobs?.warnOfRepeatedCall(this.#name);
  }

  /** Resolves with undefined if the run is skipped. Rejects if the call does not get its lock. */
  async #run(keyOrKeys: string | readonly string[], options: WithLockOptions, callback: Work): Promise<unknown> {
    const { scheduledJobs: jobs, context } = this.manager;
    const [keys, settings] = nameCall(keyOrKeys, toLockSettings(options, context.defaults));
    const jobKeys = { inLock: keys, inRecord: settings.former?.keys ?? keys };
    const job = toJob(jobs, this.method, this.instance, jobKeys, this.#tick!);
    const outcome = await jobs.run(job, this.#tick!, keys, settings, callback, this.args);
    if (outcome.type === 'returned') return outcome.value;
    if (outcome.type !== 'skipped') throw outcome.error;
    this.#skipReason = outcome.reason;
    return undefined;
  }

  /** Logs that the refused call of a job is skipped, or throws `error` if the caller must know about it. */
  skipOrThrow(error: unknown): void {
    const [name, jobs, tick] = [this.#name, this.#jobs, this.#tick];
    const { onBusy } = this.method;
    if (onBusy === 'throw') throw removeAdvice(error);
    if (error instanceof LockBusyError) {
      const isSkipIntended = onBusy === 'skip' || onBusy === 'rerun';
      if (!isSkipIntended && tick && jobs?.overlappingRuns.warnOf(name, tick, error)) return;
      logger.debug(`Skipped ${name}, because its lock is taken. ${error.situation}`);
    } else if (error instanceof LockShutdownError) {
      // Other instances continue to run the scheduled methods.
      logger.debug(`Skipped ${name}, because this application is shutting down.`);
    } else if (error instanceof LockUnavailableError) {
      if (jobs?.hasStarted && !this.#isFromStartupHook) jobs.outages.skipped(name, error);
      else logger.error(`Skipped ${name}. ${error.fullMessage}`);
    } else {
      throw error;
    }
  }

  /** Consumers begin during the startup too, and must get the refusal of their calls. */
  get #isFromStartupHook(): boolean {
    if (!this.#jobs || !roleOf(this.method).isScheduled || this.#isRequested) return false;
    return this.manager.context.shutdown.isStartupWork && !runsForConsumer();
  }

  /** A cron job makes the call, and it doesn't wait, so `TickClaims` gives the key to only one instance. */
  get #isClaimed(): boolean {
    const { wait = this.manager.defaults?.wait ?? 0 } = this.#adjustOptions(this.method.options);
    return this.#scope?.tick.time !== undefined && toMs('wait', wait) === 0;
  }

  /** The job of an interval has no scheduled time, and the `wait` of the module doesn't show what the job needs. */
  get #mayBeMeantToRunOnce(): boolean {
    const { oncePerTick, workNameOf, options } = this.method;
    return (
      oncePerTick === undefined &&
      !this.#isClaimed &&
      !(this.#scope?.tick.time !== undefined && options.wait !== undefined) &&
      !workNameOf &&
      options.minHold === undefined &&
      !parallelOption(options) &&
      !roleOf(this.method).isBackground &&
      !findScope()
    );
  }

  get #name(): string {
    return describeMethod(this.instance, this.method.name);
  }
}

/** Whether the running code handles a queue job or a message. */
function runsForConsumer(): boolean {
  const isQueueJob = currentUnits().some((unit) => unit instanceof HandlerUnit && unit.isQueueJob && unit.isOpen);
  return isQueueJob || findOpenMessage() !== undefined;
}

/** Removes the advice to wait for the key: the next instances would run the job again. */
function removeAdvice(error: unknown): unknown {
  return error instanceof LockBusyError ? error.replaceAdvice() : error;
}

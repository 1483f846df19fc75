import { msUntil } from '../../common/deadline.js';
import { toMs } from '../../common/duration.js';
import { LockBusyError, LockShutdownError } from '../../common/errors.js';
import { toKeys } from '../../common/lock-key.js';
import { systemRuntime } from '../../common/runtime.js';
import type { Keys } from '../../locks/acquiring/acquirer.js';
import { HeldLock } from '../../locks/holding/held-lock.js';
import type { Lock } from '../../locks/lock.js';
import type { LockSettings } from '../../locks/lock.options.js';
import { LockManager } from '../../manager/lock-manager.js';
import { callDirectly } from '../calls/direct-call.js';
import { isOverridden, type LockedMethod } from '../locked-method.js';
import { HandlerUnit, type Traits } from '../calls/handler-unit.js';
import { QueueJobOrder } from './queue-job-order.js';
import type { Caller, LockRequest, MethodCall } from '../calls/method-call.js';
import { canFollow, canPostpone, hasLimitedStarts, isRateLimited, postpone, type QueueJob } from './postponement.js';
import { PostponementLog } from './postponement-log.js';
import { PostponedQueueJobs } from './postponed-queue-jobs.js';
import { failQueueJob, hasQueueJob, isRefusal, type Refusal } from './queue-call.js';
import { findQueueJob } from './queue-job-unit.js';

const postponedQueueJobs = new WeakMap<LockManager, PostponedQueueJobs>();
const postponementLogs = new WeakMap<LockManager, PostponementLog>();
const ordersOfWorkers = new WeakMap<object, QueueJobOrder>();

/** Chooses for one call of `process` of a BullMQ processor. */
export function processorCallerOf(method: LockedMethod, instance: object, job: unknown): Caller {
  const { onBusy } = method;
  if (canPostpone(job)) {
    if (onBusy === 'postpone') return new PostponingCaller(job);
    // A method that overrides this one may have done a part of the work, which a default must not repeat.
    if (onBusy === undefined && !hasLimitedStarts(job) && !isOverridden(method, Object.getPrototypeOf(instance)))
      return new PostponingCaller(job, isRateLimited(job));
  }
  const isFromWorker = findQueueJob() !== undefined || typeof (job as QueueJob | undefined)?.token === 'string';
  if (isFromWorker) return waitingCaller;
  return onBusy === 'postpone' ? { hasQueueJob, adjust: withoutDefaultWait } : { hasQueueJob };
}

/** A job that waits would keep its worker from other jobs. */
function withoutDefaultWait(_: MethodCall, request: LockRequest): LockRequest {
  const { options } = request;
  return options.wait === undefined ? { ...request, options: { ...options, wait: 0 } } : request;
}

/** A worker of BullMQ that doesn't postpone the job. A call waits, and a refusal fails the job. */
const waitingCaller: Caller = {
  call: (call) => callProcessor(call),
  hasQueueJob,
  onRefused: failQueueJob,
};

function callProcessor(call: MethodCall, traits?: Traits): unknown {
  const job = findQueueJob();
  const describe = (): string => call.instanceName;
  // If a worker makes the call, its job has a unit that says so. Other code can await the method.
  const unit = new HandlerUnit([], {
    isDetached: false,
    occupiesWorker: true,
    limitsFirstWait: true,
    describe,
    ...traits,
  });
  if (call.method.onBusy === 'throw') job?.keepOutcome();
  // The lock of a method that has returned can still be lost, but its work must not run again.
  return unit.run(() => callDirectly(call, () => job?.keepOutcome()));
}

/**
 * A worker of BullMQ that takes a refused job back. A call ends with its method. A shutdown closes the worker first.
 * The refusal of a further lock would make the earlier part of the job run again, so it postpones only on request.
 */
class PostponingCaller implements Caller {
  readonly hasQueueJob = hasQueueJob;
  /** Set if this call has given the job a place in an order. */
  #order: QueueJobOrder | undefined;
  /** On the monotonic clock. */
  #minHoldEndsAt = 0;

  /** @param waitsByDefault whether a job without a `wait` is postponed only when it has reached the limit of that wait */
  constructor(
    private readonly job: QueueJob,
    private readonly waitsByDefault = false,
  ) {}

  call(call: MethodCall): unknown {
    return call.method.returnsObservable ? callDirectly(call) : this.#callInOrder(call);
  }

  beforeLock(call: MethodCall, keys: string | readonly string[]): Promise<never> | undefined {
    const order = findOrder(call, this.job);
    if (!order || order.isInWorker(this.job)) return undefined;
    const { slots = 1, wait, ttl } = call.method.options;
    const ttlMs = ttl === undefined ? call.manager.context.defaults.ttlMs : toMs('ttl', ttl);
    this.#order = order;
    const waits = wait === undefined ? this.waitsByDefault : toMs('wait', wait) > 0;
    const lock = { keys: toKeys(keys), slots, ttlMs, waits };
    return order.admit(this.job, lock) ? undefined : this.#holdBack(call, order, lock.keys);
  }

  adjust(call: MethodCall, request: LockRequest): LockRequest {
    return this.waitsByDefault ? request : withoutDefaultWait(call, request);
  }

  async onRefused(call: MethodCall, error: unknown): Promise<void> {
    if (!isRefusal(error)) throw error;
    await this.#postpone(call, error, call.method.options.slots);
  }

  onGranted(call: MethodCall, lock: Lock): void {
    this.#order?.onGranted(this.job);
    // A mock of the manager can pass anything.
    if (!(lock instanceof HeldLock)) return;
    const minHold = call.method.options.minHold ?? call.manager.defaults?.minHold;
    if (minHold === undefined || lock.mode === 'shared') return;
    this.#minHoldEndsAt = systemRuntime.clock.monotonic() + toMs('minHold', minHold);
  }

  onReleased(call: MethodCall, keys: readonly string[]): void {
    const keptForMs = msUntil(systemRuntime.clock, this.#minHoldEndsAt);
    for (const key of keys) postponedQueueJobs.get(call.manager)?.onReleased(key, keptForMs);
  }

  async #callInOrder(call: MethodCall): Promise<unknown> {
    try {
      if (call.method.onBusy === 'postpone') return await this.#callAndPostponeRefusals(call);
      return await callProcessor(call);
    } finally {
      this.#order?.onEnded(this.job);
    }
  }

  /** Postpones a job that has come before its turn, and rejects as `#postpone` does. */
  async #holdBack({ manager }: MethodCall, order: QueueJobOrder, keys: Keys): Promise<never> {
    const reason = `An earlier job waits for the lock ${keys.map((key) => JSON.stringify(key)).join(' or ')}.`;
    postponementLogOf(manager).report(this.job, keys[0], reason);
    const postponed = await postpone(this.job, order.positionOf(this.job));
    order.onHeldBack(this.job, postponed.delayMs);
    throw postponed;
  }

  async #callAndPostponeRefusals(call: MethodCall): Promise<unknown> {
    const settingsOfRefusals = new WeakMap<Refusal, LockSettings>();
    const callRefused = (error: unknown, settings: LockSettings): unknown =>
      isRefusal(error) && settingsOfRefusals.set(error, settings);
    try {
      return await callProcessor(call, { waitsByDefault: false, callRefused });
    } catch (error) {
      // Other code throws such errors too, and could do so at each start of the job.
      if (!isRefusal(error) || !(settingsOfRefusals.has(error) || error instanceof LockShutdownError)) throw error;
      return this.#postpone(call, error, settingsOfRefusals.get(error)?.slots);
    }
  }

  /** Rejects with the error by which the worker learns that the job is back in its queue. */
  async #postpone({ manager }: MethodCall, error: Refusal, slots = 1): Promise<never> {
    const { job } = this;
    const isBusy = error instanceof LockBusyError;
    postponementLogOf(manager).report(
      job,
      isBusy ? error.key : undefined,
      isBusy ? error.situation : error.fullMessage,
    );
    const postponed = await postpone(job);
    if (this.#order) this.#order.onRefused(job, postponed.delayMs, isBusy ? { key: error.key, slots } : undefined);
    else if (isBusy && manager instanceof LockManager)
      postponedQueueJobsOf(manager).add(error.key, job, postponed.delayMs, slots);
    throw postponed;
  }
}

function postponedQueueJobsOf(manager: LockManager): PostponedQueueJobs {
  return postponedQueueJobs.getOrInsertComputed(manager, () => new PostponedQueueJobs(manager));
}

function postponementLogOf(manager: LockManager): PostponementLog {
  return postponementLogs.getOrInsertComputed(manager, () => new PostponementLog());
}

/** Readers don't exclude each other, so they have no order. */
function findOrder({ manager, method }: MethodCall, job: QueueJob): QueueJobOrder | undefined {
  if (method.options.mode === 'shared' || method.returnsObservable) return undefined;
  if (!(manager instanceof LockManager) || !canFollow(job)) return undefined;
  const worker = job.queue!;
  return ordersOfWorkers.getOrInsertComputed(worker, () => {
    const order = new QueueJobOrder(postponedQueueJobsOf(manager), manager.context.shutdown);
    worker.on?.('active', (fetched) => order.onFetched(fetched));
    return order;
  });
}

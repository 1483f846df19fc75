import { findUnit } from '../../locks/units/unit.js';
import { logger } from '../call-logger.js';
import { mayAwaitQueueJob } from './internals/awaited-queue-jobs.js';
import { HandlerUnit } from '../calls/handler-unit.js';
import {
  canPostpone,
  describeQueueJob,
  hasLimitedStarts,
  postpone,
  PostponedError,
  type QueueJob,
} from './postponement.js';

/** Its calls wait for their keys, because most jobs have only one attempt. When Nest closes a worker, it waits for its jobs. */
class QueueJobUnit extends HandlerUnit {
  readonly awaitedBy = 'application';
  override readonly isQueueJob = true;
  #state: 'working' | 'stopped' | 'final' = 'working';
  /** Undefined after the end, and for a job that can't go back to its queue. */
  #job: QueueJob | undefined;

  constructor(job: unknown) {
    const { queueName } = (job ?? {}) as Partial<QueueJob>;
    const describe = (): string => (queueName ? `a job of the queue ${JSON.stringify(queueName)}` : 'a queue job');
    // Only a worker of BullMQ passes its job. Bull can't postpone one, so the first lock of its jobs must wait. For Bull,
    // this unit begins inside of a locked method. The caller of that method awaits it, so the unit is not detached.
    const isOfBullMq = job !== undefined;
    super([], { isDetached: isOfBullMq, occupiesWorker: true, limitsFirstWait: isOfBullMq, describe });
    // With `maxStalledCount: 0`, not even a crash repeats a job.
    if (canPostpone(job) && !hasLimitedStarts(job) && job.queue?.opts?.maxStalledCount !== 0) this.#job = job;
  }

  /** Whether a failure sends the job back to its queue. Code that awaits a job would then delay the shutdown for good. */
  get returnsToQueue(): boolean {
    return this.#state === 'stopped' && this.#job !== undefined && !mayAwaitQueueJob(this.#job.queue ?? {});
  }

  callStopped(): void {
    if (this.#state === 'working') this.#state = 'stopped';
  }

  /** For a processor that has returned, or that asks for each refusal. */
  keepOutcome(): void {
    this.#state = 'final';
  }

  override end(): void {
    super.end();
    this.#job = undefined;
  }

  /** The queue would repeat the job after a crash, so a clean shutdown must not fail it for good. */
  async failed(error: unknown): Promise<never> {
    const isDecided = error instanceof PostponedError || isUnrecoverable(error);
    if (isDecided || !this.returnsToQueue) throw error;
    const job = this.#job!;
    // This fails if the processor has moved the job itself.
    const postponed = await postpone(job).catch(() => Promise.reject(error as Error));
    logger.log(
      `The shutdown has stopped ${describeQueueJob(job)}. It goes back there, and starts again from its beginning.`,
    );
    throw postponed;
  }
}

/** BullMQ accepts this name, and its class, which the package can't import. */
function isUnrecoverable(error: unknown): boolean {
  if (typeof error !== 'object' || error === null) return false;
  const names = [(error as Error).name, error.constructor?.name];
  return names.includes('UnrecoverableError') || isUnrecoverable(Object.getPrototypeOf(error));
}

/** @param job the first argument of the processor */
export function runQueueJob<T>(process: () => T, job?: unknown): Promise<Awaited<T>> {
  const unit = new QueueJobUnit(job);
  return unit.run(() => Promise.try(process).catch((error: unknown) => unit.failed(error)));
}

/** Returns the queue job of the running code, unless that job has ended. */
export function findQueueJob(): QueueJobUnit | undefined {
  const unit = findUnit(QueueJobUnit);
  return unit?.isOpen ? unit : undefined;
}

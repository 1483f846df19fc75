import { Backoff } from '../../common/backoff.js';
import { systemRuntime } from '../../common/runtime.js';
import type { WithQueueJobClass } from './internals/awaited-queue-jobs.js';

/** The parts of a job of BullMQ that are used here. The package is optional, so it isn't imported. */
export interface QueueJob {
  readonly id?: string;
  readonly queueName?: string;
  /** When the job was created. */
  readonly timestamp?: number;
  readonly priority?: number;
  readonly opts?: { readonly priority?: number };
  /** Set while a worker has the job. */
  readonly token: string;
  readonly attemptsStarted: number;
  /** Unlike `attemptsStarted`, it does not count the starts that were postponed. */
  readonly attemptsMade: number;
  /** The worker that has the job. */
  readonly queue?: WithQueueJobClass & {
    readonly opts?: {
      readonly maxStartedAttempts?: number;
      readonly maxStalledCount?: number;
      readonly limiter?: object;
    };
    on?(event: 'active', listener: (job: QueueJob) => void): unknown;
  };
  moveToDelayed(timestamp: number, token: string): Promise<void>;
  /** Ends the delay. Rejects if the job is not delayed. */
  promote?(): Promise<void>;
  isActive?(): Promise<boolean>;
  /** With `lifo`, it moves a waiting job before the others of its priority. */
  changePriority?(options: { priority: number; lifo: boolean }): Promise<void>;
}

interface QueueJobClass {
  fromId?(queue: unknown, id: string | undefined): Promise<QueueJob | undefined>;
}

export const LONGEST_DELAY_MS = 30_000;
const POSTPONE_BACKOFF = new Backoff(500, LONGEST_DELAY_MS);

/** A worker recognizes this error by its name, or in BullMQ 5.0 by its message, and then neither fails nor completes the job. */
export class PostponedError extends Error {
  override readonly name = 'DelayedError';

  /** @param fullDelayMs the delay before it was shortened at random */
  constructor(
    readonly delayMs: number,
    readonly fullDelayMs: number,
  ) {
    super('DelayedError');
  }
}

/** False if other code than a worker calls the processor, and before BullMQ 5, where a delay uses an attempt. */
export function canPostpone(job: unknown): job is QueueJob {
  const { token, attemptsStarted, moveToDelayed } = (job ?? {}) as Partial<QueueJob>;
  return typeof token === 'string' && typeof attemptsStarted === 'number' && typeof moveToDelayed === 'function';
}

/** BullMQ counts a postponed start too, and fails a job for good that has too many. */
export function hasLimitedStarts(job: QueueJob): boolean {
  return Boolean(job.queue?.opts?.maxStartedAttempts);
}

/** Each start uses up a part of the `limiter` of the worker, also if the job is then postponed. */
export function isRateLimited(job: QueueJob): boolean {
  return Boolean(job.queue?.opts?.limiter);
}

/** The lowest number comes first, and a job without a priority has 0. */
export function priorityOf(job: QueueJob): number {
  return job.priority ?? job.opts?.priority ?? 0;
}

export function describeQueueJob({ id, queueName }: QueueJob): string {
  return `the job ${JSON.stringify(id)} of the queue ${JSON.stringify(queueName)}`;
}

/** False for the job of a test, which has no queue that could say what has become of it. */
export function canFollow(job: QueueJob): boolean {
  return job.queue !== undefined && typeof (job.constructor as QueueJobClass | undefined)?.fromId === 'function';
}

/** Whether a postponed job still exists, and no worker has started it again. False if the queue can't tell. */
export async function isStillQueued(job: QueueJob): Promise<boolean> {
  try {
    const stored = await (job.constructor as QueueJobClass).fromId!(job.queue, job.id);
    return stored?.attemptsStarted === job.attemptsStarted;
  } catch {
    return false;
  }
}

/** Whether a worker has the job. False if the queue can't tell. */
export async function isActive(job: QueueJob): Promise<boolean> {
  return (await job.isActive?.().catch(() => false)) ?? false;
}

/**
 * Makes a postponed job the next one of its queue. A promotion alone puts it at the end, behind all the jobs that wait
 * for it, and each of these would be postponed once more. Never rejects.
 */
export async function moveToFront(job: QueueJob): Promise<void> {
  // This fails for a job that is due and waits already, and both steps fail for a removed one.
  await job.promote?.().catch(() => undefined);
  await job.changePriority?.({ priority: priorityOf(job), lifo: true }).catch(() => undefined);
}

/**
 * Gives the job back to its queue, and returns the error with which the processor must end.
 * @param position its place among the jobs of its key, from 1. The delay grows with it, because a job that comes back
 *   before its turn is only postponed again, and its turn ends the delay anyway.
 */
export async function postpone(job: QueueJob, position = 1): Promise<PostponedError> {
  const earlierDelays = job.attemptsStarted - job.attemptsMade - 1;
  const doublings = Math.max(earlierDelays, Math.ceil(Math.log2(position)));
  const delayMs = Math.round(POSTPONE_BACKOFF.pauseMs(doublings, systemRuntime.random));
  await job.moveToDelayed(Date.now() + delayMs, job.token);
  return new PostponedError(delayMs, POSTPONE_BACKOFF.pauseMs(doublings));
}

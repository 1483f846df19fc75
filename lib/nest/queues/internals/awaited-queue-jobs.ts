import type { Around } from '../../../common/patch.js';
import { patchShared } from '../../internals/shared-methods.js';

/** The prototype of `Job` of BullMQ. */
interface QueueJobPrototype {
  waitUntilFinished?: (...args: unknown[]) => Promise<unknown>;
}

/** `Job` is a protected member. */
export interface WithQueueJobClass {
  readonly Job?: { readonly prototype: QueueJobPrototype };
}

/** How many calls of `waitUntilFinished` are open, for each copy of BullMQ. */
const waits = new WeakMap<QueueJobPrototype, { count: number }>();

/** Call this for a new worker, because a request can begin to wait before the shutdown does. */
export function watchAwaitedQueueJobs({ Job }: WithQueueJobClass): void {
  if (typeof Job?.prototype?.waitUntilFinished !== 'function') return;
  const open = waits.getOrInsert(Job.prototype, { count: 0 });
  const count: Around<QueueJobPrototype, 'waitUntilFinished'> = (wait, ...args) => {
    open.count++;
    return Promise.try(wait, ...args).finally(() => open.count--);
  };
  patchShared('waitUntilFinished', count, Job.prototype);
}

/** Whether this process awaits a job, or BullMQ doesn't show that. Each queue counts, because a flow spans several. */
export function mayAwaitQueueJob({ Job }: WithQueueJobClass): boolean {
  return !Job || waits.get(Job.prototype)?.count !== 0;
}

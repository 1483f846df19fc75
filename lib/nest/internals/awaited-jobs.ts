import type { Around } from '../../common/patch.js';
import { patchShared } from './shared-methods.js';

/** The prototype of `Job` of BullMQ. */
interface JobPrototype {
  waitUntilFinished?: (...args: unknown[]) => Promise<unknown>;
}

/** `Job` is a protected member. */
export interface WithJobClass {
  readonly Job?: { readonly prototype: JobPrototype };
}

/** How many calls of `waitUntilFinished` are open, for each copy of BullMQ. */
const waits = new WeakMap<JobPrototype, { count: number }>();

/** Call this for a new worker, because a request can begin to wait before the shutdown does. */
export function watchAwaitedJobs({ Job }: WithJobClass): void {
  if (typeof Job?.prototype?.waitUntilFinished !== 'function') return;
  const open = waits.getOrInsert(Job.prototype, { count: 0 });
  const count: Around<JobPrototype, 'waitUntilFinished'> = (wait, ...args) => {
    open.count++;
    return Promise.try(wait, ...args).finally(() => open.count--);
  };
  patchShared('waitUntilFinished', count, Job.prototype);
}

/** Whether this process awaits a job, or BullMQ doesn't show that. Each queue counts, because a flow spans several. */
export function mayAwaitJob({ Job }: WithJobClass): boolean {
  return !Job || waits.get(Job.prototype)?.count !== 0;
}

import { AsyncLocalStorage } from 'node:async_hooks';
import type { AwaitedRequest } from '../../locks/shutdown/task-group.js';

const currentJob = new AsyncLocalStorage<AwaitedRequest>();

/** Runs the processor of a queue job. When Nest closes a worker, it waits for the jobs of that worker. */
export async function runQueueJob<T>(process: () => T): Promise<Awaited<T>> {
  let isOpen = true;
  try {
    return await currentJob.run({ isJob: true, isOpen: () => isOpen }, process);
  } finally {
    isOpen = false;
  }
}

/** Returns the queue job of the running code, unless that job has ended. */
export function findQueueJob(): AwaitedRequest | undefined {
  const job = currentJob.getStore();
  return job?.isOpen() ? job : undefined;
}

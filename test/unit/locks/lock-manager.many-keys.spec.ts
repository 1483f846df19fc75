import { expect, it } from '@jest/globals';
import { LockManager } from '../../../lib/manager/lock-manager.js';
import { MemoryStore } from '../../../lib/stores/memory.store.js';
import { ManualRuntime } from '../../../lib/testing/manual-runtime.js';

it('The error for too many keys advises nested batches, which keep callers with overlapping keys apart', async () => {
  const runtime = new ManualRuntime();
  const store = new MemoryStore(runtime);
  const instance = (): LockManager => new LockManager(store, {}, runtime);
  const keys = Array.from({ length: 250 }, (_, id) => `item:${id}`).sort();
  await expect(instance().acquire(keys)).rejects.toThrow('sort them, and lock each batch inside');

  const steps: string[] = [];
  async function nest(locks: LockManager, rest: string[]): Promise<void> {
    if (rest.length > 0) return locks.withLock(rest.slice(0, 100), { wait: '5s' }, () => nest(locks, rest.slice(100)));
    steps.push('start');
    await new Promise<void>((resolve) => runtime.timers.start(resolve, 50));
    steps.push('end');
  }
  await Promise.all([nest(instance(), keys), nest(instance(), keys.slice(130)), runtime.advance(10_000)]);

  expect(steps).toEqual(['start', 'end', 'start', 'end']);
});

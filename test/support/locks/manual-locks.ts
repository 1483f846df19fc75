import { LockManager } from '../../../lib/manager/lock-manager.js';
import type { LockStore } from '../../../lib/stores/lock-store.js';
import { MemoryStore } from '../../../lib/stores/memory.store.js';
import { FaultyStore } from '../../../lib/testing/faulty-store.js';
import { ManualRuntime } from '../../../lib/testing/manual-runtime.js';

/** Creates a lock manager with a manual clock and a store that a test can let fail. `memory` is the store without faults, to act as another instance. */
export function manualLocks(wrap: (memory: MemoryStore) => LockStore = (memory) => memory) {
  const runtime = new ManualRuntime(Date.UTC(2030, 0));
  const memory = new MemoryStore(runtime);
  const store = new FaultyStore(wrap(memory));
  const warnings: string[] = [];
  const locks = new LockManager(store, { log: { warn: (message) => warnings.push(message) } }, runtime);
  return { runtime, memory, store, locks, warnings };
}

/** Replaces or removes some methods of a store. */
export function withMethods(
  store: LockStore,
  changes: { [Verb in keyof LockStore]?: LockStore[Verb] | undefined },
): LockStore {
  return new Proxy(store, {
    get: (target, name) => {
      if (name in changes) return changes[name as keyof LockStore];
      const value: unknown = Reflect.get(target, name, target);
      return typeof value === 'function' ? value.bind(target) : value;
    },
  });
}

export type Outcome<T> = 'pending' | { readonly value: T } | { readonly error: unknown };

/** Returns the present state of a promise. A rejection is handled. */
export function watch<T>(promise: Promise<T>): { readonly outcome: Outcome<T> } {
  const watched: { outcome: Outcome<T> } = { outcome: 'pending' };
  promise.then(
    (value) => (watched.outcome = { value }),
    (error: unknown) => (watched.outcome = { error }),
  );
  return watched;
}

/** Releases the lock of a holder without its knowledge. */
export async function steal(memory: MemoryStore, key: string): Promise<void> {
  const { owner } = await memory.inspect(key);
  await memory.release(key, owner!);
}

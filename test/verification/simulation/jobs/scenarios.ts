import type { LockStore } from '../../../../lib/stores/lock-store.js';
import type { MemoryStore } from '../../../../lib/stores/memory.store.js';

export interface Scenario {
  readonly name: string;
  /** The fault of each night. Default: a random one. */
  readonly night?: 'data loss';
  /** Replaces methods of the store, which takes a rule out of the code above it. */
  readonly mutate?: (store: MemoryStore) => Partial<LockStore>;
}

export const SCENARIOS: readonly Scenario[] = [{ name: 'a year of daily jobs' }];

const rewriteEntries = (store: MemoryStore, change: (event: any) => object): Partial<LockStore> => ({
  appendToLog: (log, entry, keepForMs) => store.appendToLog(log, JSON.stringify(change(JSON.parse(entry))), keepForMs),
});

export const MUTATIONS: readonly Scenario[] = [
  {
    name: 'daily jobs, restored events count as evidence',
    night: 'data loss',
    mutate: (store) => rewriteEntries(store, (event) => ({ ...event, catchUpMs: 3_600_000 })),
  },
  {
    name: 'daily jobs, attempts are not counted',
    mutate: (store) => ({
      ...rewriteEntries(store, (event) => ({ ...event, run: event.run && { ...event.run, attempt: 1 } })),
      isDone: async (key, work) => !work.startsWith('attempt') && store.isDone(key, work),
    }),
  },
  {
    name: 'daily jobs, a crashed run counts as running',
    mutate: () => ({ inspect: async () => ({ locked: true }) }),
  },
  {
    name: 'daily jobs, marks have only the name of the method',
    mutate: (store) => ({ isDone: async (key, work) => !/^[0-9a-f]{12} /.test(work) && store.isDone(key, work) }),
  },
];

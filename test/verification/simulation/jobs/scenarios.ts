import { isRecordLog } from '../../../../lib/jobs/storage/record-format.js';
import type { LockStore } from '../../../../lib/stores/lock-store.js';
import type { MemoryStore } from '../../../../lib/stores/memory.store.js';

export interface Scenario {
  readonly name: string;
  /** The fault of each night. Default: a random one. */
  readonly night?: 'visit' | 'poison' | 'slow start' | 'error' | 'hang';
  /** A visitor comes in each night, in addition to its fault. */
  readonly hasVisitors?: true;
  /** The instances also run two loops over tenants, for 60 days instead of a year. */
  readonly hasLoops?: true;
  /** Replaces methods of the store, which takes a rule out of the code above it. */
  readonly mutate?: (store: MemoryStore) => Partial<LockStore>;
  /** Each instance says that its application has started. */
  readonly ignoresStartup?: true;
  /** The scheduler catches the error of a loop before the package sees it. */
  readonly hidesLoopErrors?: true;
  /** The scheduler does not start a loop again when the monitor asks it to. */
  readonly ignoresRepeats?: true;
}

export const SCENARIOS: readonly Scenario[] = [
  { name: 'a year of daily jobs' },
  { name: 'daily jobs with a visitor in each night', hasVisitors: true },
  { name: 'daily jobs and loops over tenants', hasLoops: true },
];

/** Changes fields, by their positions, of each item of this type that is written to a record. */
const rewriteItems = (type: string, fields: Record<number, unknown>) => (store: MemoryStore) => ({
  appendToLog: (log: string, entry: string, keepForMs: number) => {
    const rewrite = (item: unknown[]) => (item[0] === type ? Object.assign(item, fields) : item);
    const changed = isRecordLog(log) ? JSON.stringify((JSON.parse(entry) as unknown[][]).map(rewrite)) : entry;
    return store.appendToLog(log, changed, keepForMs);
  },
});
const [ATTEMPTS, SINCE, LAST_RUN] = [5, 3, 7];

export const MUTATIONS: readonly Scenario[] = [
  { name: 'daily jobs, attempts are not counted', night: 'poison', mutate: rewriteItems('time', { [ATTEMPTS]: 1 }) },
  {
    name: 'daily jobs, each schedule is in charge',
    night: 'visit',
    mutate: rewriteItems('schedule', { [SINCE]: 1, [LAST_RUN]: null }),
  },
  { name: 'daily jobs, a crashed run counts as running', mutate: () => ({ inspect: async () => ({ locked: true }) }) },
  { name: 'daily jobs, `catchUp` does not wait for the startup', night: 'slow start', ignoresStartup: true },
  { name: 'daily loops, errors between calls are hidden', hasLoops: true, night: 'error', hidesLoopErrors: true },
  { name: 'daily loops, a promised start does not come', hasLoops: true, night: 'poison', ignoresRepeats: true },
  {
    name: 'daily loops, the start of a call is not stored',
    hasLoops: true,
    night: 'poison',
    mutate: (store) => ({ isDone: async (key, work) => !work.startsWith('start of') && store.isDone(key, work) }),
  },
];

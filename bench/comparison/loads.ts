/** The round trips of the instances, in turn. They are long, so that the CPU limits no load. */
export const ROUND_TRIPS_MS = [10, 12] as const;
export const WORK_MS = 5;

export interface Store {
  readonly name: string;
  readonly nodes: number;
  /** Beside Redis nodes, PostgreSQL is the `fallback`. */
  readonly hasPostgres?: true;
  /** The last node stops answering when a sample begins, so the sample includes the time to notice that. */
  readonly hasHungNode?: true;
  /** The user may neither subscribe nor publish, like a new user of Redis 7, so waiters poll. */
  readonly deniesChannels?: true;
}

export const STORES: readonly Store[] = [
  { name: 'one-redis', nodes: 1 },
  { name: 'no-channels', nodes: 1, deniesChannels: true },
  { name: 'three-nodes', nodes: 3 },
  { name: 'hung-node', nodes: 3, hasHungNode: true },
  { name: 'postgres', nodes: 0, hasPostgres: true },
  { name: 'fallback', nodes: 3, hasPostgres: true },
];

/** The callers of one instance. Each locks its key again and again. */
export interface Callers {
  readonly count: number;
  /** The mean of the random pause after each call. Default: no pause. */
  readonly pauseMs?: number;
}

export interface Load {
  readonly name: string;
  readonly instances: readonly Callers[];
  /**
   * Over how many keys the callers of each instance are spread. `new`: each call has a key of its own. `cart`: each call
   * has a random list of keys.
   */
  readonly keys: number | 'new' | 'cart';
  readonly options: {
    readonly wait?: string;
    readonly slots?: number;
    readonly once?: string;
    readonly rememberFor?: string;
  };
  /** Each caller is a scheduled job instead, and all are due at the same second. A sample lasts until all have run. */
  readonly areJobs?: true;
}

/** Shorter than a sample, so that a call that starves counts as failed. */
const WAITING = { wait: '1500ms' };
const IMPATIENT: Callers = { count: 2, pauseMs: 30 };

export const LOADS: readonly Load[] = [
  { name: 'free-keys', instances: [{ count: 16 }], keys: 'new', options: {} },
  { name: 'hot-key', instances: [{ count: 4 }, { count: 4 }], keys: 1, options: WAITING },
  { name: 'many-keys', instances: [{ count: 60 }], keys: 20, options: WAITING },
  { name: 'many-keys-two-instances', instances: [{ count: 40 }, { count: 40 }], keys: 20, options: WAITING },
  { name: 'four-instances', instances: Array.from({ length: 4 }, () => ({ count: 8 })), keys: 8, options: WAITING },
  { name: 'busy-and-occasional', instances: [{ count: 1 }, { count: 1, pauseMs: 300 }], keys: 1, options: WAITING },
  { name: 'slots', instances: [{ count: 6 }, { count: 6 }], keys: 1, options: { ...WAITING, slots: 3 } },
  { name: 'carts', instances: [{ count: 6 }, { count: 6 }], keys: 'cart', options: WAITING },
  { name: 'no-wait', instances: [IMPATIENT, IMPATIENT], keys: 1, options: {} },
  { name: 'once-burst', instances: [{ count: 200 }], keys: 'new', options: { once: 'paid', rememberFor: '1d' } },
  { name: 'due-jobs', instances: [{ count: 60 }], keys: 'new', options: {}, areJobs: true },
];

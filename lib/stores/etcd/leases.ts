import { startDeadline, validityMs, type Deadline } from '../../common/deadline.js';
import type { Runtime } from '../../common/runtime.js';
import { isLeaseMissing, type EtcdClient, type Outcome } from './etcd-client.js';

const SHORTEST_S = 2;
const STEP = 1.1;
/** etcd reports the time of a lease in whole seconds. */
const ROUNDING_MS = 1000;
const LARGEST_ID = 2 ** 53 - 1;
/**
 * With authentication, etcd 3.5.30 checks the rights for all entries of a lease whenever it gets another one. With
 * thousands of entries, that takes far longer than the write, and the cluster does nothing else meanwhile.
 */
const MOST_ENTRIES = 200;

interface SharedLease {
  readonly id: Promise<number>;
  readonly end: Deadline;
  /** An entry that is written again counts once, so that a busy key needs no further leases. */
  readonly entries: Set<string>;
}

/** A point in time that other processes can recognize without their clocks: when a lease has at most `leftMs` left. */
export interface LeaseMoment {
  readonly id: number;
  readonly leftMs: number;
  /** The term of the leader of the cluster. The next leader restarts all leases. */
  readonly term: number;
}

/**
 * The leases of this process. etcd deletes a key when its lease expires. Keys that must last for about the same time
 * share a lease, because granting one takes as long as a lock. No lease is ever extended, so everything that is left
 * behind expires.
 */
export class Leases {
  /** By duration in s. */
  readonly #leases = new Map<number, SharedLease>();

  constructor(
    private readonly client: EtcdClient,
    private readonly runtime: Runtime,
  ) {}

  /**
   * Returns the id of a lease that lasts for at least `ms`, and at most a fifth and 2 s longer.
   * @param entry the name of the entry, if the key can have many
   */
  lasting(ms: number, key: string, entry = key): Promise<number> {
    const { clock, random } = this.runtime;
    // Rounded up to a power of the step, so that there are few durations, and one step longer, to be shared for a while.
    const power = Math.ceil(Math.log(ms / 1000) / Math.log(STEP)) + 1;
    const seconds = Math.max(SHORTEST_S, Math.ceil(STEP ** power));
    const shared = this.#leases.get(seconds);
    if (shared && shared.entries.size < MOST_ENTRIES && shared.end.remaining >= ms) {
      shared.entries.add(entry);
      return shared.id;
    }
    // Counts from before the request, so the server keeps the lease for longer.
    const end = startDeadline(clock, validityMs(seconds * 1000));
    // Never 0, which means "no lease".
    const id = this.client.grantLease(key, 1 + Math.floor(random.fraction() * LARGEST_ID), seconds);
    this.#leases.set(seconds, { id, end, entries: new Set([entry]) });
    id.catch(() => this.#leases.clear());
    return id;
  }

  /** Returns `end` as a moment of a lease that lasts until then. */
  async momentOf(end: Deadline, key: string): Promise<LeaseMoment> {
    const id = await this.lasting(Math.max(1, end.remaining), key);
    const { leftMs, term } = await this.client.readLease(key, id);
    return { id, leftMs: Math.ceil(leftMs + ROUNDING_MS - end.remaining), term };
  }

  /** Whether etcd shows that the moment is still to come. It can't show that for the last 2 s, or after an election. */
  async isBefore(moment: LeaseMoment, key: string): Promise<boolean> {
    const { leftMs, term } = await this.client.readLease(key, moment.id);
    return term === moment.term && leftMs > moment.leftMs;
  }

  /** Runs a transaction that puts entries under these leases. */
  async write(...transaction: Parameters<EtcdClient['run']>): Promise<Outcome> {
    try {
      return await this.client.run(...transaction);
    } catch (error) {
      if (isLeaseMissing(error)) this.#leases.clear(); // the next try gets new ones
      throw error;
    }
  }
}

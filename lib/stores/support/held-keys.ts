import { now, startDeadline, type Deadline } from '../../common/deadline.js';
import { DeadlineTimer } from '../../common/deadline-timer.js';
import { queueMicrotask, type Runtime } from '../../common/runtime.js';

/** A key that this process has locked. */
export interface HeldKey {
  readonly key: string;
  /** `lock` identifies the lock in the store. */
  readonly id: { readonly lock: string };
  readonly owner: string;
  lease: Deadline;
  readonly lossListeners: Set<(reason?: 'taken') => void>;
}

/**
 * The keys that this process has locked, with their leases, for stores whose locks have no ttl, but last as long as a
 * session. One timer serves all.
 */
export class HeldKeys<Held extends HeldKey = HeldKey> {
  readonly #held = new Map<string, Held>();
  readonly #timer: DeadlineTimer;

  constructor(
    private readonly runtime: Runtime,
    /** Releases a lock whose lease has ended, after its holder was notified. */
    private readonly release: (held: Held) => Promise<unknown>,
  ) {
    this.#timer = new DeadlineTimer(runtime, () => this.#removeExpired(), { shortestDelayMs: 1 });
  }

  get size(): number {
    return this.#held.size;
  }

  /** The key that has been locked for the longest time. */
  get first(): Held | undefined {
    return this.#held.values().next().value;
  }

  /** Returns the key with this lock, also if its lease has just ended. */
  find(lock: string): Held | undefined {
    return this.#held.get(lock);
  }

  /** Returns the key with this lock if this owner has a valid lease. */
  findOwned(lock: string, owner: string): Held | undefined {
    const held = this.find(lock);
    return held?.owner === owner && held.lease.remaining > 0 ? held : undefined;
  }

  add(lock: Omit<Held, 'lease' | 'lossListeners'>, ttlMs: number): Held {
    const lease = startDeadline(this.runtime.clock, ttlMs);
    // If the spread came first, V8 would give each of these objects its own hidden class.
    const held = { lease, lossListeners: new Set(), ...lock } as unknown as Held;
    this.#held.set(held.id.lock, held);
    this.#schedule(held);
    return held;
  }

  renew(held: Held, ttlMs: number): void {
    held.lease = startDeadline(this.runtime.clock, ttlMs);
    this.#schedule(held);
  }

  remove(held: Held): void {
    this.#held.delete(held.id.lock);
    if (this.#held.size === 0) this.#timer.cancel();
  }

  /** If the lease of this lock has ended, notifies its holder and releases it. Returns whether it did. */
  releaseIfExpired(lock: string): boolean {
    const held = this.find(lock);
    if (!held || held.lease.remaining > 0) return false;
    this.remove(held);
    notifyLost(held);
    this.release(held).catch(() => undefined); // if it fails, the session is lost, and the lock with it
    return true;
  }

  /** Calls `listener` when the lock is lost. Returns the unsubscribe function. */
  onLoss(lock: string, owner: string, listener: () => void): () => void {
    const held = this.findOwned(lock, owner);
    const listeners = held?.lossListeners ?? new Set();
    listeners.add(listener);
    // The lock was lost between its grant and this call. The caller first needs the unsubscribe function.
    if (!held) queueMicrotask(() => listeners.has(listener) && listener());
    return () => void listeners.delete(listener);
  }

  /** Removes all keys, notifies their holders, and returns them. */
  loseAll(): readonly Held[] {
    const all = [...this.#held.values()];
    this.#held.clear();
    this.#timer.cancel();
    for (const held of all) notifyLost(held);
    return all;
  }

  #schedule({ lease }: HeldKey): void {
    this.#timer.schedule(lease.at(now(this.runtime.clock)));
  }

  #removeExpired(): void {
    const at = now(this.runtime.clock);
    let nextEnd = Number.POSITIVE_INFINITY;
    for (const [lock, held] of this.#held) {
      if (!this.releaseIfExpired(lock)) nextEnd = Math.min(nextEnd, held.lease.at(at));
    }
    this.#timer.schedule(nextEnd);
  }
}

export function notifyLost({ lossListeners }: HeldKey, reason?: 'taken'): void {
  for (const listener of [...lossListeners]) listener(reason);
}

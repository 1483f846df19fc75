import type { Clock } from '../../common/runtime.js';

type StoreLoss = 'disconnected' | 'taken';

/** A lock that this instance holds on Redis, on PostgreSQL, or on both. */
export class FailoverLock {
  /** The stores that have the lock. With `postgres`, Redis does not have it. */
  location: 'redis' | 'both' | 'postgres' = 'redis';
  /** The owner on Redis, if Redis has the lock. A lock that returns to Redis gets a new one. */
  redisOwner: string | undefined;
  /** The fence of the key on Redis, if it is above the token of the lock. */
  redisFence = 0;
  /** The `generation` of the `RestartGuard` in which Redis has last confirmed the lock. */
  generation = 0;
  isReleased = false;
  /** Whether the holder has lost the lock. It may still be taken on Redis, but must not move to PostgreSQL. */
  isLost = false;
  ttlMs = 0;
  /** When the lock expires unless it is renewed, on the monotonic clock. */
  expiresAt = 0;
  #onLoss: ((reason: StoreLoss) => void) | undefined;
  #loss: StoreLoss | undefined;
  #unsubscribe: (() => void) | undefined;

  constructor(
    readonly key: string,
    readonly owner: string,
    public token: number,
  ) {}

  /** Records that Redis has granted or renewed the lock, in reply to a request of this generation. */
  recordRedis(redisOwner: string, generation: number): void {
    this.redisOwner = redisOwner;
    this.generation = Math.max(this.generation, generation);
  }

  /** Records that PostgreSQL has the lock. `subscribe` gets the function to call when PostgreSQL loses it. */
  recordPostgres(location: 'both' | 'postgres', subscribe?: (lost: (reason?: StoreLoss) => void) => () => void): void {
    const isNew = this.location === 'redis';
    this.location = location;
    if (!isNew) return;
    this.#unsubscribe = subscribe?.((reason = 'disconnected') => this.recordLoss(reason));
  }

  /** Notifies the holder that a store has lost the lock. */
  recordLoss(reason: StoreLoss): void {
    this.#loss = reason;
    this.#onLoss?.(reason);
  }

  /** Records that PostgreSQL does not have the lock any more, and ignores its losses from now on. */
  forgetPostgres(): void {
    this.location = 'redis';
    this.#unsubscribe?.();
    this.#unsubscribe = undefined;
  }

  /**
   * Calls `lost` when a store loses the lock, or now if it already has. Returns the unsubscribe function, which the
   * holder calls when it has lost the lock for any reason.
   */
  onLoss(lost: (reason: StoreLoss) => void): () => void {
    if (this.#loss) lost(this.#loss);
    this.#onLoss = lost;
    return () => {
      this.#onLoss = undefined;
      this.isLost = true;
    };
  }
}

/** Expired locks that were never released are removed once per so many new locks. */
const SWEEP_EVERY = 1024;

/** The locks that this instance holds, by key and owner. */
export class FailoverLocks {
  readonly #locks = new Map<string, FailoverLock>();
  readonly #attempts = new Set<{ readonly ttlMs: number; readonly generation: number }>();
  #added = 0;

  constructor(private readonly clock: Clock) {}

  add(key: string, owner: string, token: number, ttlMs: number): FailoverLock {
    if (++this.#added % SWEEP_EVERY === 0) this.#sweep();
    const lock = new FailoverLock(key, owner, token);
    this.#locks.set(nameOf(key, owner), lock);
    this.extend(lock, ttlMs);
    return lock;
  }

  find(key: string, owner: string): FailoverLock | undefined {
    return this.#locks.get(nameOf(key, owner));
  }

  /** Keeps the lock in this list for `ttlMs` from now. */
  extend(lock: FailoverLock, ttlMs: number): void {
    lock.ttlMs = ttlMs;
    lock.expiresAt = this.clock.monotonic() + ttlMs;
  }

  remove({ key, owner }: FailoverLock): void {
    this.#locks.delete(nameOf(key, owner));
  }

  /** Returns the locks that only Redis has, and that their holders still rely on. */
  get onlyOnRedis(): readonly FailoverLock[] {
    this.#sweep();
    return [...this.#locks.values()].filter(({ location, isLost }) => location === 'redis' && !isLost);
  }

  /** Records an attempt, which may become a lock, until the returned function is called. On Redis, it has a generation. */
  attemptStarted(ttlMs: number, generation = Number.POSITIVE_INFINITY): () => void {
    const attempt = { ttlMs, generation };
    this.#attempts.add(attempt);
    return () => void this.#attempts.delete(attempt);
  }

  /** Returns the oldest generation of all attempts and locks on Redis, or Infinity if there are none. */
  findOldestGeneration(): number {
    this.#sweep();
    const onRedis = [...this.#locks.values()].filter(({ redisOwner, isLost }) => redisOwner !== undefined && !isLost);
    return [...this.#attempts, ...onRedis].reduce(
      (oldest, { generation }) => Math.min(oldest, generation),
      Number.POSITIVE_INFINITY,
    );
  }

  /** Returns the longest ttl of all attempts and locks, or 0 if there are none. */
  findLongestTtlMs(): number {
    this.#sweep();
    const held = [...this.#locks.values()].filter(({ isLost }) => !isLost);
    return [...this.#attempts, ...held].reduce((longest, { ttlMs }) => Math.max(longest, ttlMs), 0);
  }

  #sweep(): void {
    const now = this.clock.monotonic();
    for (const lock of this.#locks.values()) {
      if (lock.expiresAt > now) continue;
      lock.forgetPostgres();
      this.remove(lock);
    }
  }
}

function nameOf(key: string, owner: string): string {
  return `${owner} ${key}`;
}

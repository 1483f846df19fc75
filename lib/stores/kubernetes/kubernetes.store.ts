import { Deadline, now } from '../../common/deadline.js';
import { isPermanent, LockError, LockOptionsError, LockUnavailableError } from '../../common/errors.js';
import { checkNamespace } from '../../common/lock-key.js';
import { queueMicrotask, realTime, startPause, type Runtime } from '../../common/runtime.js';
import { KeyedMutex } from '../keyed-mutex.js';
import type { LockStore, QueueEntry, StoreContext, StoreHealth, StoreObserver } from '../lock-store.js';
import { toStoreHealth, type AcquireResult, type KeyPage, type KeyQuery, type LockState } from '../lock-store.js';
import { KeyedListeners } from '../support/keyed-listeners.js';
import { ApiClient, ApiError, GONE, isUndecided } from './api-client.js';
import type { KubernetesSettings } from './kubernetes.options.js';
import { LeaseClient, SPREAD_MS } from './lease-client.js';
import { isHeld, type KeyLease } from './lease-object.js';
import { LeaseWatch, type LeaseEvent } from './lease-watch.js';

/** A key that this process has locked. */
interface HeldKey {
  readonly key: string;
  /** The name of the object. */
  readonly name: string;
  readonly owner: string;
  lease: Deadline;
  readonly lossListeners: Set<(reason: 'taken') => void>;
}

/** A renewal takes at most this part of the ttl, so that it can be repeated. */
const RENEWAL_SHARE = 1 / 3;
const FREE = { owner: undefined, isReleased: false, durationMs: 0 };
/** After so many lost races for a key, others are certainly using it. */
const MAX_CONFLICTS = 5;
const FIRST_PAUSE_MS = 50;
const LONGEST_PAUSE_MS = 1000;
const CLEANUP_INTERVAL_MS = 3_600_000;
const BAD_REQUEST = 400;

/**
 * Locks keys with `Lease` objects. Every write names the version that it replaces, so the API server refuses all but one
 * of the processes that want a key.
 */
export class KubernetesStore implements LockStore {
  readonly #runtime: Runtime;
  readonly #api: ApiClient;
  readonly #leases: LeaseClient;
  readonly #watch: LeaseWatch;
  /** By name of the object. */
  readonly #held = new Map<string, HeldKey>();
  readonly #attempts = new KeyedMutex<AcquireResult>(({ acquired }) => !acquired);
  readonly #wakeCallbacks = new KeyedListeners();
  #cancelCleanup: (() => void) | undefined;

  /** @throws LockOptionsError if the process does not run in a pod, or has no service account. */
  constructor(settings: KubernetesSettings, context: StoreContext, runtime: Runtime) {
    if (context.namespace !== undefined) checkNamespace(context.namespace);
    this.#runtime = realTime(runtime);
    this.#api = new ApiClient(settings, runtime, context.log);
    const leaseNamespace = settings.leaseNamespace ?? this.#api.readFile('namespace');
    this.#leases = new LeaseClient(this.#api, leaseNamespace, context.namespace, this.#runtime);
    this.#watch = new LeaseWatch(this.#api, this.#leases.listPath, (event) => this.#onEvent(event), this.#runtime);
  }

  /** Connects, in the background if the server is unreachable. Throws a `LockOptionsError` if that can never work. */
  async open(): Promise<void> {
    this.#scheduleCleanup(CLEANUP_INTERVAL_MS * this.#runtime.random.fraction());
    try {
      await this.#watch.start();
      await this.#leases.checkProtocol();
    } catch (error) {
      if (error instanceof LockOptionsError) throw error;
      const { reason, permanent } = this.#api.toFailure(error);
      if (permanent) throw new LockOptionsError('store', 'kubernetes', `${reason}.`);
      this.#api.reachability.down(reason);
    }
  }

  acquire(key: string, owner: string, ttlMs: number, entry?: QueueEntry): Promise<AcquireResult> {
    const name = this.#leases.nameOf(key);
    const isWaiting = entry !== undefined;
    const refuseHeld = (): AcquireResult | undefined => {
      const held = this.#held.get(name);
      return held && held.lease.remaining > 0 ? this.#refuse(name) : undefined;
    };
    return this.#attempts.run(name, isWaiting, refuseHeld, () =>
      this.#runFor(key, () => this.#attempt({ key, name, owner }, ttlMs, isWaiting)),
    );
  }

  async renew(key: string, owner: string, ttlMs: number): Promise<boolean> {
    const held = this.#findHeld(key, owner);
    if (!held) return false;
    const lease = this.#startLease(ttlMs);
    if (!(await this.#change(held, { durationMs: ttlMs }, ttlMs * RENEWAL_SHARE))) return false;
    held.lease = lease;
    return true;
  }

  /** Tries again until the lease ends, because the key would stay taken for that time. */
  async release(key: string, owner: string, keepForMs = 0): Promise<boolean> {
    const held = this.#findHeld(key, owner);
    if (!held) return false;
    const { name, lease, lossListeners } = held;
    lossListeners.clear();
    const change = { isReleased: true, durationMs: keepForMs };
    const isReleased = await this.#repeat(() => this.#change(held, change), lease.remaining);
    this.#lose(held);
    // If the answer to an earlier try was lost, the object already has the change.
    const known = this.#leases.find(name);
    return isReleased || (known?.isReleased === true && known.owner === owner);
  }

  /** @inheritDoc */
  async raiseFence(key: string, owner: string, fencingToken: number): Promise<boolean> {
    const held = this.#findHeld(key, owner);
    if (!held || this.#leases.find(held.name)!.token > fencingToken) return false;
    return this.#change(held, { token: fencingToken });
  }

  inspect(key: string): Promise<LockState> {
    return this.#runFor(key, async () => {
      const lease = await this.#leases.read(this.#leases.nameOf(key));
      return lease ? this.#toState(lease) : { locked: false };
    });
  }

  /** Lists the keys in the order of their hashes. A page can be empty, because the server also returns free keys. */
  list({ prefix, limit, cursor }: KeyQuery): Promise<KeyPage> {
    return this.#runFor(prefix, async () => {
      const page = await this.#leases.list(limit, cursor).catch((error: unknown) => {
        if (!(error instanceof ApiError) || !cursor || ![BAD_REQUEST, GONE].includes(error.status)) throw error;
        throw new LockOptionsError('cursor', cursor, 'give the cursor of the previous page, within a few minutes.');
      });
      const states = page.leases.map((lease) => ({ key: lease.key, ...this.#toState(lease) }));
      const keys = states.filter(({ key, locked }) => locked && key.startsWith(prefix));
      return page.cursor === undefined ? { keys } : { keys, cursor: page.cursor };
    });
  }

  forceRelease(key: string, owner?: string): Promise<boolean> {
    const name = this.#leases.nameOf(key);
    return this.#runFor(key, async () => {
      for (;;) {
        const lease = await this.#leases.read(name);
        const isOther = owner !== undefined && lease?.owner !== owner;
        if (!lease || isOther || this.#leases.remainingMs(name) === 0) return false;
        if (!(await this.#leases.write({ ...lease, ...FREE }))) continue;
        const held = this.#held.get(name);
        if (held) this.#lose(held);
        return true;
      }
    });
  }

  onRelease(key: string, wake: () => void): () => void {
    const name = this.#leases.nameOf(key);
    const unsubscribe = this.#wakeCallbacks.add(name, wake);
    // The key may have been released since the attempt.
    this.#wakeIfFree(name);
    return unsubscribe;
  }

  onLoss(key: string, owner: string, lost: (reason: 'taken') => void): () => void {
    const held = this.#findHeld(key, owner);
    const listeners = held?.lossListeners ?? new Set();
    listeners.add(lost);
    // The lock was lost between its grant and this call. The caller first needs the unsubscribe function.
    if (!held) queueMicrotask(() => listeners.has(lost) && lost('taken'));
    return () => void listeners.delete(lost);
  }

  observe(observer: StoreObserver): () => void {
    return this.#api.reachability.observe(observer);
  }

  async checkHealth(): Promise<StoreHealth> {
    const { clock } = this.#runtime;
    const { node } = this.#api.reachability;
    const sentAt = clock.monotonic();
    try {
      await this.#leases.list(1);
      const latencyMs = clock.monotonic() - sentAt;
      const { offsetMs } = this.#api.clock;
      const offset = offsetMs === undefined ? {} : { clockOffsetMs: offsetMs };
      return toStoreHealth([{ node, state: 'up', latencyMs, ...offset }], 1);
    } catch (error) {
      return toStoreHealth([{ node, state: 'down', reason: this.#api.toFailure(error).reason }], 1);
    }
  }

  clockCorrection(): number {
    return this.#api.clock.correctionMs;
  }

  /** Deletes the objects of keys that nobody has locked for an hour. Each process does that from time to time. */
  deleteUnusedLeases(unusedForMs?: number): Promise<void> {
    return this.#runFor('', () => this.#leases.deleteUnused(unusedForMs));
  }

  async close(): Promise<void> {
    this.#cancelCleanup?.();
    this.#api.close();
  }

  async #attempt(
    attempt: Pick<HeldKey, 'key' | 'name' | 'owner'>,
    ttlMs: number,
    isWaiting: boolean,
  ): Promise<AcquireResult> {
    const { name, owner } = attempt;
    const before = this.#leases.find(name);
    // The watch wakes a waiting caller, so its other attempts need no request.
    let isConfirmed = isWaiting && this.#leases.isCurrent(name);
    for (let conflicts = 0; conflicts < MAX_CONFLICTS; isConfirmed = true) {
      if (this.#leases.remainingMs(name) > 0) {
        if (isConfirmed) return this.#refuse(name);
        const latest = await this.#leases.read(name, ttlMs);
        if (isWaiting && latest?.endsAt !== before?.endsAt) this.#watch.restart(); // It has missed a change.
        continue;
      }
      const lease = this.#startLease(ttlMs);
      const token = this.#leases.nextToken();
      const version = this.#leases.find(name)?.version;
      try {
        const isWritten = await this.#leases.write(
          { ...attempt, version, token, isReleased: false, durationMs: ttlMs },
          ttlMs,
        );
        // After a conflict, the key can belong to this attempt, if the answer to its first request was lost.
        const latest = isWritten ? undefined : await this.#leases.read(name, ttlMs);
        if (isWritten || (latest && isHeld(latest) && latest.owner === owner)) {
          this.#held.set(name, { ...attempt, lease, lossListeners: new Set() });
          return { acquired: true, fencingToken: token };
        }
      } catch (error) {
        if (!(error instanceof LockError) && isUndecided(error)) this.#undo(name, owner, ttlMs);
        throw error;
      }
      conflicts++;
    }
    return { acquired: false };
  }

  /** Releases a key that an attempt without an answer may have got. If that fails, the key is free after the ttl. */
  #undo(name: string, owner: string, ttlMs: number): void {
    const release = async (): Promise<void> => {
      const lease = await this.#leases.read(name);
      if (lease && isHeld(lease) && lease.owner === owner) await this.#leases.write({ ...lease, ...FREE });
    };
    this.#repeat(release, ttlMs).catch(() => undefined);
  }

  /** Changes the object of a held key. Returns false if the lock is lost. */
  #change(held: HeldKey, change: Partial<KeyLease>, limitMs?: number): Promise<boolean> {
    return this.#runFor(held.key, async () => {
      let lease: KeyLease | undefined = this.#leases.find(held.name);
      while (lease && isHeld(lease) && lease.owner === held.owner) {
        if (await this.#leases.write({ ...lease, ...change }, limitMs)) return true;
        lease = await this.#leases.read(held.name, limitMs);
      }
      this.#lose(held);
      return false;
    });
  }

  /** Tries again while the server does not answer, for `limitMs`. */
  async #repeat<T>(work: () => Promise<T>, limitMs: number): Promise<T> {
    const { clock } = this.#runtime;
    const endsAt = clock.monotonic() + limitMs;
    for (let pauseMs = FIRST_PAUSE_MS; ; pauseMs = Math.min(2 * pauseMs, LONGEST_PAUSE_MS)) {
      try {
        return await work();
      } catch (error) {
        const isFinal = error instanceof LockUnavailableError && isPermanent(error);
        if (isFinal || this.#api.isClosed || clock.monotonic() + pauseMs > endsAt) throw error;
      }
      await new Promise<void>((resolve) => startPause(this.#runtime, resolve, pauseMs));
    }
  }

  async #runFor<T>(key: string, work: () => Promise<T>): Promise<T> {
    try {
      return await work();
    } catch (error) {
      throw error instanceof LockError ? error : new LockUnavailableError(key, [this.#api.toFailure(error)]);
    }
  }

  #onEvent({ type, object }: LeaseEvent): void {
    const isDeleted = type === 'DELETED';
    const held = this.#held.get(object.metadata.name);
    const lease = this.#leases.apply(object, isDeleted);
    if (!lease) return;
    if (held && (isDeleted || !isHeld(lease) || lease.owner !== held.owner)) this.#lose(held);
    this.#wakeIfFree(lease.name);
  }

  #findHeld(key: string, owner: string): HeldKey | undefined {
    const held = this.#held.get(this.#leases.nameOf(key));
    return held?.owner === owner && held.lease.remaining > 0 ? held : undefined;
  }

  #startLease(ttlMs: number): Deadline {
    const { clock } = this.#runtime;
    return new Deadline(clock, now(clock), ttlMs);
  }

  #refuse(name: string): AcquireResult {
    const { remainingMs, owner, released } = this.#toState(this.#leases.find(name)!);
    return {
      acquired: false,
      ...(remainingMs === undefined ? {} : { retryAfterMs: remainingMs }),
      ...(owner === undefined ? {} : { owner }),
      ...(released ? { released } : {}),
    };
  }

  #toState({ name, token, owner, isReleased }: KeyLease): LockState {
    const remainingMs = this.#leases.remainingMs(name);
    const fencingToken = token > 0 ? { fencingToken: token } : {};
    if (remainingMs === 0) return { locked: false, ...fencingToken };
    return {
      ...{ locked: true, remainingMs, ...fencingToken },
      ...(owner === undefined ? {} : { owner }),
      ...(isReleased ? { released: true } : {}),
    };
  }

  #lose(held: HeldKey): void {
    if (this.#held.get(held.name) === held) this.#held.delete(held.name);
    for (const lost of [...held.lossListeners]) lost('taken');
  }

  #wakeIfFree(name: string): void {
    const isFree = (): boolean => this.#leases.remainingMs(name) === 0;
    if (!this.#wakeCallbacks.has(name) || !isFree()) return;
    const onTimer = (): void => {
      if (isFree()) for (const wake of [...(this.#wakeCallbacks.get(name) ?? [])]) wake();
    };
    this.#runtime.timers.start(onTimer, SPREAD_MS * this.#runtime.random.fraction());
  }

  #scheduleCleanup(delayMs: number): void {
    this.#cancelCleanup = this.#runtime.timers.start(() => {
      this.#scheduleCleanup(CLEANUP_INTERVAL_MS);
      this.deleteUnusedLeases().catch(() => undefined); // it runs again in an hour
    }, delayMs);
  }
}

import { Deadline, now, validityMs } from '../../../../lib/common/deadline.js';
import type { Clock } from '../../../../lib/common/runtime.js';
import { RedlockStore } from '../../../../lib/stores/redis/redlock.store.js';
import type { Trace } from '../campaign.js';
import type { InvariantChecker, Lease } from '../../invariants/invariant-checker.js';
import type { Prng } from '../prng.js';
import { EPOCH_MS } from '../timeline.js';
import type { Network, Sender } from './network.js';

export interface InstanceSettings {
  readonly name: string;
  /** The speed of its clocks. 1 is correct. */
  readonly clockRate: number;
  readonly nodeTimeoutMs: number;
  readonly quarantineMs: number;
  /** The wall clock stands still, and all random numbers are equal. So every attempt proposes the same token. */
  readonly constantProposal: boolean;
}

/** The locks of one successful attempt. */
class HeldLocks implements Lease {
  isRenewing = false;
  isReleased = false;

  constructor(
    readonly owner: string,
    readonly keys: readonly string[],
    readonly ttlMs: number,
    public deadline: Deadline,
  ) {}

  /** Only the deadline or a release ends the lease. A process that died, or that learned of a loss, may still be writing. */
  get isValid(): boolean {
    return !this.isReleased && this.deadline.remaining > 0;
  }

  toString(): string {
    return this.owner;
  }
}

/** One process with the real store. It replaces the lock manager: it acquires one or several keys, renews and releases them, or dies. */
export class Instance implements Sender {
  alive = true;
  /** The error of the wall clock, in ms. */
  skewMs = 0;
  readonly name: string;
  readonly #store: RedlockStore;
  readonly #clock: Clock;
  readonly #locks: HeldLocks[] = [];
  readonly #timers = new Set<{ readonly callback: () => void; readonly dueAt: number }>();
  #attempts = 0;
  #pendingAttempts = 0;

  constructor(
    settings: InstanceSettings,
    network: Network,
    random: Prng,
    private readonly nowMs: () => number,
    private readonly checker: InvariantChecker,
    private readonly trace: Trace | undefined,
  ) {
    this.name = settings.name;
    const { clockRate, constantProposal, nodeTimeoutMs, quarantineMs } = settings;
    this.#clock = {
      monotonic: () => nowMs() * clockRate,
      wall: () => EPOCH_MS + (constantProposal ? 0 : nowMs() + this.skewMs),
    };
    this.#store = new RedlockStore(
      network.connect(this, clockRate),
      { nodeTimeoutMs, quarantineMs, log: () => undefined },
      {
        clock: this.#clock,
        timers: { start: (callback, delayMs) => this.#startTimer(callback, delayMs) },
        random: { fraction: () => (constantProposal ? 0 : random.fraction()), id: () => unsupported('an id') },
      },
    );
  }

  get isIdle(): boolean {
    return this.#pendingAttempts === 0;
  }

  get renewableLocks(): readonly HeldLocks[] {
    return this.#locks.filter(({ isValid, isRenewing }) => isValid && !isRenewing);
  }

  runDueTimers(): void {
    for (const timer of this.#timers) {
      if (timer.dueAt > this.#clock.monotonic()) continue;
      this.#timers.delete(timer);
      this.trace?.(`${this.name} runs a timer`);
      timer.callback();
    }
  }

  #startTimer(callback: () => void, delayMs: number): () => void {
    const timer = { callback, dueAt: this.#clock.monotonic() + delayMs };
    this.#timers.add(timer);
    return () => void this.#timers.delete(timer);
  }

  acquire(keys: readonly string[], ttlMs: number): void {
    const owner = `${this.name}/${++this.#attempts}`;
    this.trace?.(`${owner} acquires ${keys.join(' and ')} for ${ttlMs} ms`);
    this.#pendingAttempts++;
    void this.#attempt(keys, owner, ttlMs).finally(() => this.#pendingAttempts--);
  }

  async renew(locks: HeldLocks): Promise<void> {
    this.trace?.(`${locks.owner} renews`);
    const deadline = this.#newDeadline(locks.ttlMs);
    locks.isRenewing = true;
    const renewed = await settle(locks.keys.map((key) => this.#store.renew(key, locks.owner, locks.ttlMs)));
    locks.isRenewing = false;
    if (locks.isReleased || !this.alive) return;
    if (renewed.every((isRenewed) => isRenewed === true)) {
      locks.deadline = deadline;
      this.checker.addLease(locks);
    } else if (renewed.includes(false)) {
      this.#locks.splice(this.#locks.indexOf(locks), 1);
    }
  }

  /** Releases the oldest locks, also during their renewal. */
  release(keepForMs: number): void {
    const locks = this.#locks.find(({ isReleased }) => !isReleased);
    if (!locks) return;
    this.trace?.(`${locks.owner} releases${keepForMs > 0 ? `, with ${keepForMs} ms of minHold left` : ''}`);
    locks.isReleased = true;
    for (const key of locks.keys) void this.#release(key, locks.owner, keepForMs);
    this.#locks.splice(this.#locks.indexOf(locks), 1);
  }

  die(): void {
    this.trace?.(`${this.name} dies`);
    this.alive = false;
  }

  async #attempt(keys: readonly string[], owner: string, ttlMs: number): Promise<void> {
    const startedAt = this.nowMs();
    const deadline = this.#newDeadline(ttlMs);
    const results = await settle(keys.map((key) => this.#store.acquire(key, owner, ttlMs)));
    const tokens = results.map((result) => (result?.acquired ? result.fencingToken : undefined));
    const granted = keys.filter((_, index) => tokens[index] !== undefined);
    const token = Math.max(...tokens.map((each) => each ?? 0));
    const lower = keys.filter((_, index) => tokens[index] !== token);
    const allGranted = granted.length === keys.length;
    const raised = allGranted ? await settle(lower.map((key) => this.#store.raiseFence(key, owner, token))) : [];
    if (!allGranted || raised.some((isRaised) => isRaised !== true)) {
      for (const key of granted) void this.#release(key, owner, 0);
      return;
    }
    if (!this.alive) return;
    const grantedAt = this.nowMs();
    this.trace?.(`${owner} is granted ${keys.join(' and ')} with ${token}`);
    for (const key of keys) this.checker.addGrant({ key, token, startedAt, grantedAt });
    const locks = new HeldLocks(owner, keys, ttlMs, deadline);
    this.#locks.push(locks);
    this.checker.addLease(locks);
  }

  /** A confirmed `minHold` keeps other callers out like a lease. */
  async #release(key: string, owner: string, keepForMs: number): Promise<void> {
    const deadline = this.#newDeadline(keepForMs);
    const isConfirmed = await this.#store.release(key, owner, keepForMs).catch(() => false);
    if (isConfirmed) this.checker.addLease(new HeldLocks(`the minHold of ${owner}`, [key], keepForMs, deadline));
  }

  #newDeadline(ttlMs: number): Deadline {
    return new Deadline(this.#clock, now(this.#clock), validityMs(ttlMs));
  }
}

/** Returns undefined for each rejected promise. */
async function settle<T>(promises: readonly Promise<T>[]): Promise<(T | undefined)[]> {
  const results = await Promise.allSettled(promises);
  return results.map((result) => (result.status === 'fulfilled' ? result.value : undefined));
}

function unsupported(what: string): never {
  throw new Error(`The store asked for ${what}, which this simulation does not provide. Add it to the runtime here.`);
}

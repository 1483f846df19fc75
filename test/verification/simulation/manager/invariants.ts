import { parallelOption, semaphoreOf } from '../../../../lib/common/lock-key.js';
import type { Lock } from '../../../../lib/locks/lock.js';
import type { AcquireResult, RenewalRequest, SharedLocks } from '../../../../lib/stores/lock-store.js';
import type { MarkedGrant } from '../../../../lib/stores/support/marked-grant.js';
import { RedlockStore } from '../../../../lib/stores/redis/redlock.store.js';
import { showGrant, type Grant, type InvariantChecker, type Lease } from '../../invariants/invariant-checker.js';
import type { SimulatedProcess } from '../simulated-process.js';

/** Reports a violation, in words. */
export type Report = (violation: string) => void;

/** A lock that a process acquired, and the time until which it relies on the lock. */
export class Hold implements Lease {
  /** In the time of the simulation. */
  validUntil = Number.POSITIVE_INFINITY;
  isReleased = false;
  /** Whether the holder listens to the signal of the lock, and whether the signal has aborted. */
  hasListener = false;
  isNotified = false;
  /** The total length of the pauses of the process when `validUntil` was read. */
  pausedMs = 0;

  constructor(
    readonly name: string,
    readonly lock: Lock,
    readonly process: SimulatedProcess,
    /** Later grants have higher numbers. */
    readonly number: number,
    private readonly nowMs: () => number,
  ) {}

  get keys(): readonly string[] {
    return this.lock.keys;
  }

  get isShared(): boolean {
    return this.lock.mode === 'shared';
  }

  /** A running process may have noticed a loss since `validUntil` was read, for example if its wall clock was set forward. */
  get isValid(): boolean {
    return this.isValidAt(this.nowMs()) && (this.process.isPaused || this.lock.held);
  }

  /** A paused process still relies on its lock. A killed one does not. */
  isValidAt(nowMs: number): boolean {
    return !this.isReleased && this.process.alive && this.validUntil > nowMs;
  }

  /** Reads the remaining time of the lock. Call it only after a grant or a renewal: reading can end an expired lock, which would hide a late notification. */
  update(nowMs: number): void {
    const { remaining } = this.lock;
    // The reply to a renewal can arrive after the end of the lease, when a pause is over. It changes nothing.
    if (remaining === 0 && this.validUntil <= nowMs) return;
    this.pausedMs = this.process.pausedMs;
    this.validUntil = remaining > 0 ? nowMs + remaining / this.process.clockRate : Math.min(this.validUntil, nowMs);
  }

  toString(): string {
    return `${this.name} (${parallelOption(this.lock) ?? `token ${this.lock.fencingToken}`}, until ${this.validUntil.toFixed(1)} ms)`;
  }
}

const TIMER_DELAY_MS = 15;

/**
 * Passes each lease to the shared checker. Also checks that a semaphore has at most as many holders as slots, that no lock
 * is renewed or resumed after a later grant, and that holders learn of a loss in time.
 */
export class HoldChecker {
  /** Holds that were granted or renewed since the last check. */
  readonly #changed = new Set<Hold>();
  readonly #byKey = new Map<string, Hold[]>();
  readonly #all: Hold[] = [];

  constructor(
    private readonly invariants: InvariantChecker,
    private readonly nowMs: () => number,
    private readonly report: Report,
    /** How long after the end of a lease the signal may abort. After a suspension, a process notices the loss only when it next reads its clocks. */
    private readonly maxNotificationMs: number,
    /** The highest number of slots that an instance uses. */
    private readonly maxSlots: number,
  ) {}

  add(lock: Lock, process: SimulatedProcess, hasListener: boolean): Hold {
    const hold = new Hold(`${process.name} of ${lock.keys.join('+')}`, lock, process, this.#all.length, this.nowMs);
    this.#all.push(hold);
    hold.update(this.nowMs());
    for (const key of lock.keys) this.#byKey.set(key, [...this.#relevant(key), hold]);
    this.#changed.add(hold);
    hold.hasListener = hasListener;
    if (hasListener && lock.signal.aborted) hold.isNotified = true;
    else if (hasListener) lock.signal.addEventListener('abort', () => this.#onAbort(hold), { once: true });
    return hold;
  }

  /** Call this after a successful renewal of the key by the process. */
  renewed(key: string, process: SimulatedProcess): void {
    for (const hold of this.#relevant(key)) if (hold.process === process) this.#changed.add(hold);
  }

  /** Call this when a process resumes a lock that was transferred before `transferredAt`. */
  resumed(grant: Grant, transferredAt: number): void {
    for (const other of this.invariants.grantsOf(grant.key)) {
      if (other.startedAt > transferredAt && other.grantedAt < grant.startedAt) {
        this.report(`${grant.key} was resumed after a later grant: ${showGrant(other)}, then ${showGrant(grant)}`);
      }
    }
  }

  release(hold: Hold): void {
    this.#checkNotification(hold);
    hold.isReleased = true;
  }

  /** Call this after each event, when all promises that depend on it have settled. */
  check(): void {
    if (this.#changed.size === 0) return;
    const changed = [...this.#changed];
    this.#changed.clear();
    for (const hold of changed) {
      if (hold.isReleased || !hold.process.alive) continue;
      hold.update(this.nowMs());
      if (hold.validUntil <= this.nowMs()) continue;
      this.invariants.addLease(hold);
      for (const key of hold.lock.keys) {
        if (hold.lock.slots !== undefined) this.#countHolders(semaphoreOf(key));
        this.#findLaterGrants(key, hold);
      }
    }
  }

  /** Call this at the end of the run, when all leases are over. */
  checkEnd(): void {
    for (const hold of this.#all) if (!hold.isReleased && hold.process.alive) this.#checkNotification(hold);
  }

  #countHolders(semaphore: string): void {
    const holds = [...this.#byKey].flatMap(([key, all]) => (semaphoreOf(key) === semaphore ? all : []));
    const valid = holds.filter((hold) => hold.isValid);
    if (valid.length > this.maxSlots) this.report(`more holders of ${semaphore} than slots: ${valid.join(', ')}`);
  }

  #findLaterGrants(key: string, hold: Hold): void {
    for (const other of this.#byKey.get(key) ?? []) {
      if (other.number <= hold.number || !other.process.alive || (hold.isShared && other.isShared)) continue;
      this.report(`renewed although ${key} was granted to another attempt: ${String(hold)}, then ${String(other)}`);
    }
  }

  #onAbort(hold: Hold): void {
    this.#checkNotification(hold);
    hold.isNotified = true;
  }

  #checkNotification(hold: Hold): void {
    if (!hold.hasListener || hold.isNotified || hold.isReleased) return;
    const lateMs = this.nowMs() - hold.validUntil - (hold.process.pausedMs - hold.pausedMs);
    if (lateMs > this.maxNotificationMs + TIMER_DELAY_MS) {
      this.report(`the holder learned of the loss ${lateMs.toFixed(1)} ms late: ${String(hold)}`);
    }
  }

  /** Returns the holds that can still violate an invariant, and at least the last two. */
  #relevant(key: string): Hold[] {
    const holds = this.#byKey.get(key) ?? [];
    return holds.filter((each, index) => index >= holds.length - 2 || (!each.isReleased && each.process.alive));
  }
}

/** Checks that a leader has stopped before the next one starts, unless it has lost its lock. */
export class LeaderChecker {
  readonly #leaders = new Map<SimulatedProcess, Lock>();

  constructor(private readonly report: Report) {}

  started(process: SimulatedProcess, lock: Lock): void {
    if (this.#leaders.has(process)) this.report(`${process.name} leads twice at the same time`);
    for (const [other, { loss }] of this.#leaders) {
      if (other.alive && loss === undefined) this.report(`two leaders: ${other.name}, then ${process.name}`);
    }
    this.#leaders.set(process, lock);
  }

  stopped(process: SimulatedProcess): void {
    if (!this.#leaders.delete(process)) this.report(`${process.name} stopped to lead, although it did not lead`);
  }

  /** Call this at the end of the run, when all elections are stopped. */
  checkEnd(): void {
    for (const { name, alive } of this.#leaders.keys()) if (alive) this.report(`${name} did not stop to lead`);
  }
}

/** Checks that named work does not run again once it is confirmed as done, and that only completed work counts as done. Several keys are joined by `+`. */
export class CompletionChecker {
  readonly #completed = new Set<string>();
  /** The last start of each piece of work under a valid lock. */
  readonly #lastStarts = new Map<string, Hold>();
  #hasLostData = false;
  readonly #confirmed = new Map<string, { readonly key: string; readonly work: string }>();

  constructor(
    private readonly nowMs: () => number,
    private readonly report: Report,
    /** Whether the nodes have to remember this work. They may forget it if data loss leaves its mark on a minority. */
    private readonly mustRemember: (key: string, work: string) => boolean,
  ) {}

  started(hold: Hold, work: string): void {
    const name = `${hold.lock.keys.join('+')} ${work}`;
    // A paused process can start the work when its lock is lost. Only fencing tokens help against that.
    if (!hold.isValidAt(this.nowMs())) return;
    this.#lastStarts.set(name, hold);
    if (this.#confirmed.has(name)) this.report(`completed work was granted again: ${name}, to ${String(hold)}`);
  }

  /** Call this when a release has confirmed the marks. The next holder can have got the key before that answer. */
  releasedAsDone(hold: Hold, work: string): void {
    const key = hold.lock.keys.join('+');
    const last = this.#lastStarts.get(`${key} ${work}`) ?? hold;
    const isLater = last.lock.fencingToken > hold.lock.fencingToken;
    if (isLater && !this.#hasLostData)
      this.report(`completed work was granted again: ${key} ${work}, to ${String(last)}`);
    this.confirmed(key, work);
  }

  completed(key: string, work: string): void {
    this.#completed.add(`${key} ${work}`);
  }

  /** Call this when the holder learns that the work is marked as done. */
  confirmed(key: string, work: string): void {
    if (this.mustRemember(key, work)) this.#confirmed.set(`${key} ${work}`, { key, work });
  }

  /** Call this when a caller gets the answer that the work is done. */
  refused(key: string, work: string): void {
    const name = `${key} ${work}`;
    if (!this.#completed.has(name)) this.report(`work counts as done that was never completed: ${name}`);
  }

  dataLost(): void {
    this.#hasLostData = true;
    for (const [name, { key, work }] of this.#confirmed)
      if (!this.mustRemember(key, work)) this.#confirmed.delete(name);
  }
}

interface Call {
  readonly name: string;
  readonly process: SimulatedProcess;
  readonly startedAt: number;
  readonly pausedMs: number;
  readonly limitMs: number;
}

/** Clocks run a little fast or slow, and timers fire a little late. */
const LIMIT_TOLERANCE = 1.02;
const LIMIT_TOLERANCE_MS = 40;

/** Checks that every call of the lock manager ends in time. Pauses of the process don't count. */
export class CallChecker {
  readonly #open = new Set<Call>();

  constructor(
    private readonly nowMs: () => number,
    private readonly report: Report,
  ) {}

  /** Returns what the promise returns, or undefined if it rejects. */
  async within<T>(
    limitMs: number,
    name: string,
    process: SimulatedProcess,
    promise: Promise<T>,
  ): Promise<Awaited<T> | undefined> {
    const call = { name, process, limitMs, startedAt: this.nowMs(), pausedMs: process.pausedMs };
    this.#open.add(call);
    try {
      return await promise;
    } catch {
      return undefined;
    } finally {
      this.#open.delete(call);
      if (this.#isLate(call)) this.#reportCall(call, 'took too long');
    }
  }

  /** Call this at the end of the run. */
  checkEnd(): void {
    for (const call of this.#open) {
      if (call.process.alive && this.#isLate(call)) this.#reportCall(call, 'did not end');
    }
  }

  #isLate({ process, startedAt, pausedMs, limitMs }: Call): boolean {
    const runningMs = this.nowMs() - startedAt - (process.pausedMs - pausedMs);
    return runningMs > limitMs * LIMIT_TOLERANCE + LIMIT_TOLERANCE_MS;
  }

  #reportCall({ name, process, startedAt, limitMs }: Call, problem: string): void {
    const ms = (this.nowMs() - startedAt).toFixed(1);
    this.report(
      `${process.name}: ${name} ${problem}, started at ${startedAt.toFixed(1)} ms, ${ms} ms instead of ${limitMs}`,
    );
  }
}

/** The production store. It also reports successful renewals to the other checks, and checks that no lock is renewed after its release. */
export class CheckedStore extends RedlockStore {
  onRenewed: (key: string) => void = () => undefined;
  report: Report = () => undefined;
  /** The owners for which a renewal was requested. */
  readonly renewingOwners = new Set<string>();
  readonly #released = new Set<string>();
  /** A release with marks is repeated until it has an answer, and its key is renewed meanwhile. */
  readonly #marking = new Set<string>();

  constructor(...args: ConstructorParameters<typeof RedlockStore>) {
    super(...args);
    const { shared } = this;
    const checked: SharedLocks = {
      acquire: (...attempt) => shared.acquire(...attempt),
      renew: async (key, owner, ttlMs) => {
        this.#checkRenewal(key, owner);
        const isRenewed = await shared.renew(key, owner, ttlMs);
        if (isRenewed) this.onRenewed(key);
        return isRenewed;
      },
      release: (key, owner) => {
        this.#released.add(`${key} ${owner}`);
        return shared.release(key, owner);
      },
    };
    Object.defineProperty(this, 'shared', { value: checked });
  }

  override acquire(...args: Parameters<RedlockStore['acquire']>): Promise<AcquireResult> {
    const [key, owner] = args;
    return super.acquire(...args).then((result) => {
      if (!result.acquired || !result.marks) return result;
      const { marks } = result;
      const releaseWith: MarkedGrant['releaseWith'] = async (...release) => {
        this.#marking.add(`${key} ${owner}`);
        const isOwner = await marks.releaseWith(...release).finally(() => this.#marking.delete(`${key} ${owner}`));
        this.#released.add(`${key} ${owner}`);
        return isOwner;
      };
      return { ...result, marks: { ...marks, releaseWith } };
    });
  }

  override async renew(key: string, owner: string, ttlMs: number): Promise<boolean> {
    this.#checkRenewal(key, owner);
    const isRenewed = await super.renew(key, owner, ttlMs);
    if (isRenewed) this.onRenewed(key);
    return isRenewed;
  }

  override renewMany(requests: readonly RenewalRequest[], ttlMs: number): void {
    for (const { key, owner } of requests) this.#checkRenewal(key, owner);
    super.renewMany(
      requests.map((request) => this.#observe(request)),
      ttlMs,
    );
  }

  override release(...args: Parameters<RedlockStore['release']>): Promise<boolean> {
    const [key, owner] = args;
    if (!this.#marking.has(`${key} ${owner}`)) this.#released.add(`${key} ${owner}`);
    return super.release(...args);
  }

  override transfer(key: string, owner: string, newOwner: string, ttlMs: number): Promise<boolean> {
    this.#released.add(`${key} ${owner}`);
    return super.transfer(key, owner, newOwner, ttlMs);
  }

  #checkRenewal(key: string, owner: string): void {
    this.renewingOwners.add(owner);
    if (this.#released.has(`${key} ${owner}`)) this.report(`${owner} renews ${key} after its release`);
  }

  #observe(request: RenewalRequest): RenewalRequest {
    const { key, owner, renewals } = request;
    return {
      key,
      owner,
      renewals,
      get hasEnded() {
        return request.hasEnded;
      },
      renewalAnswered: (isRenewed) => {
        request.renewalAnswered(isRenewed);
        if (isRenewed) this.onRenewed(key);
      },
      renewalFailed: (error) => request.renewalFailed(error),
    };
  }
}

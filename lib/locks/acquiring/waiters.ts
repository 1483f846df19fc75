import { Backoff } from '../../common/backoff.js';
import { DeadlineTimer } from '../../common/deadline-timer.js';
import { LockBusyError } from '../../common/errors.js';
import {
  hasFakeTimers,
  nextTick,
  queueMicrotask,
  realTime,
  runInBackground,
  type Runtime,
} from '../../common/runtime.js';
import type { LockStore } from '../../stores/lock-store.js';
import { AbortListeners } from './abort-listeners.js';
import { isFailedAttempt, type FailedAttempt, type WaitingCall } from './acquirer.js';
import type { HeldLock } from '../holding/held-lock.js';
import type { KeyCollector } from './key-collector.js';
import { Turns, type NextCall } from './turns.js';
import type { LockSettings } from '../lock.options.js';

const BACKOFF = new Backoff(50, 1000, 1);
const SHORTEST_PAUSE_MS = 5;
/** Shorter than the time for which a store keeps a key for the first attempt in its queue. */
const LONGEST_QUEUE_CHECK_MS = 800;
/** Half of the time for which Redis keeps a queue that no attempt joins. */
const LONGEST_STANDBY_CHECK_MS = 30_000;

export interface Wait {
  readonly lock: Promise<HeldLock>;
  /** Makes `lock` reject with the reason. */
  readonly stop: (reason: unknown) => void;
}

/**
 * All waiting calls of one manager. For each key they queue in the order of arrival, and only the first one sends
 * requests to the store. Between its attempts it pauses, with exponential backoff and jitter, and is woken when the key
 * may be free.
 */
export class Waiters {
  readonly #queues = new Map<string, WaitQueue>();
  /**
   * Calls that had the key and released it again while they collected several keys. They don't wait behind the others a
   * second time.
   */
  readonly #priorityQueues = new Map<string, WaitQueue>();
  readonly signals = new AbortListeners();
  readonly turns: Turns;

  constructor(
    readonly runtime: Runtime,
    readonly store: Pick<LockStore, 'release' | 'takesTurns' | 'onRelease' | 'leaveQueue' | 'shared'>,
  ) {
    this.turns = new Turns(store, runtime, (key) => (this.#queues.size > 0 ? this.#queues.get(key)?.first : undefined));
  }

  /**
   * Repeats attempts until one gets the lock. Rejects with the error of the last attempt when the wait is over, or with
   * the reason of the signal.
   * @param onWait called once, if the first attempt doesn't get the lock
   */
  wait(key: string, settings: LockSettings, collector: KeyCollector, onWait: () => void): Wait {
    let waiter: Waiter;
    const lock = new Promise<HeldLock>((resolve, reject) => {
      waiter = new Waiter(this, key, settings, collector, onWait, resolve, reject);
      this.signals.add(settings.signal, waiter);
      waiter.start();
    });
    return { lock, stop: (reason) => waiter.stop(reason) };
  }

  /** Must be called when this process has released the key or lost it. */
  onLocalRelease(key: string, owner = ''): void {
    if (this.turns.find(key)?.wasPassedOnBy(owner)) return;
    this.#priorityQueues.get(key)?.first?.onLocalRelease();
    this.#queues.get(key)?.first?.onLocalRelease();
  }

  /** Must be called when another store decides. It would not wake the calls in the queue of the previous one. */
  wakeAll(): void {
    for (const { first } of [...this.#priorityQueues.values(), ...this.#queues.values()]) first?.wake();
  }

  queueOf(key: string, hasPriority = false): WaitQueue {
    const queues = hasPriority ? this.#priorityQueues : this.#queues;
    let queue = queues.get(key);
    if (!queue) queues.set(key, (queue = new WaitQueue(key, this.runtime)));
    return queue;
  }

  hasPriorityQueue(key: string): boolean {
    return this.#priorityQueues.has(key);
  }

  /** Must be called after a waiter has left the queue. */
  onLeave(queue: WaitQueue): void {
    const { key, first, queuedOwner, writer } = queue;
    const queues = this.#priorityQueues.get(key) === queue ? this.#priorityQueues : this.#queues;
    if (!first) queues.delete(key);
    if (queuedOwner !== undefined && !first?.joinsQueue) {
      queue.queuedOwner = undefined;
      this.store.leaveQueue?.(key, queuedOwner);
    }
    if (writer === undefined || first?.isReader === false) return;
    queue.writer = undefined;
    this.withdrawWriter(key, writer);
  }

  /** Lets the store admit readers again, unless another exclusive call continues the wait of this owner. */
  withdrawWriter(key: string, owner: string): void {
    for (const queue of [this.#queues.get(key), this.#priorityQueues.get(key)]) {
      if (queue?.first?.isReader === false) return void (queue.writer = owner);
    }
    this.store.shared?.withdrawWriter?.(key, owner);
  }

  /** Returns the last answer to the calls that wait for the key, if it was no grant. */
  lastFailureOf(key: string): FailedAttempt | undefined {
    return this.#queues.get(key)?.lastFailure;
  }
}

/** The calls of this process that wait for one key, in the order of arrival. They share one timer. */
class WaitQueue {
  /**
   * The owner of the attempt that is in the queue of the store for these calls, as far as known. The next attempt takes
   * its place.
   */
  queuedOwner: string | undefined = undefined;
  /** The owner of the last exclusive attempt that was refused. The store may keep readers away for it. */
  writer: string | undefined = undefined;
  first: Waiter | undefined = undefined;
  /** The last answer to the first call. The others send no requests, so they fail with the same reason. */
  lastFailure: FailedAttempt | undefined = undefined;
  /** Whether the store has answered any call of this queue. Until then, nothing shows that the key is busy. */
  isAnswered = false;
  readonly #waiters = new Set<Waiter>();
  /** Calls whose wait ended before the first answer. They keep waiting while the first call awaits the store. */
  readonly overdue: Waiter[] = [];
  readonly #timer: DeadlineTimer;

  constructor(
    readonly key: string,
    private readonly runtime: Pick<Runtime, 'clock' | 'timers'>,
  ) {
    this.#timer = new DeadlineTimer(runtime, () => this.#onTimer(), { keepAlive: true });
  }

  get waiters(): readonly Waiter[] {
    return [...this.#waiters];
  }

  get size(): number {
    return this.#waiters.size;
  }

  join(waiter: Waiter): void {
    this.#waiters.add(waiter);
    this.first ??= waiter;
  }

  leave(waiter: Waiter, hasKey: boolean): void {
    this.#waiters.delete(waiter);
    if (this.#waiters.size === 0) this.#timer.cancel();
    if (this.first !== waiter) return;
    const [next] = this.#waiters;
    this.first = next;
    if (!next) return;
    const canShare = hasKey && waiter.isReader && next.isReader;
    // If each reader that joins invited all others again, the work would be quadratic.
    const readers = canShare && !next.isJoining ? this.#leadingReaders() : [];
    const advance = (): void => {
      next.advance(hasKey && !canShare);
      if (this.first === next) this.#endOverdue();
      for (const reader of readers) void reader.joinHolders();
    };
    // After all settled promises: a call that has just got the key may release it at once, and several calls may give
    // up together.
    queueMicrotask(() => nextTick(() => runInBackground(advance)));
  }

  recordAnswer(failure: FailedAttempt | undefined): void {
    this.lastFailure = failure;
    this.isAnswered = true;
    this.#endOverdue();
  }

  #endOverdue(): void {
    if (this.overdue.length > 0) for (const waiter of this.overdue.splice(0)) waiter.onDue();
  }

  /** Returns the calls with `mode: 'shared'` that wait before the first exclusive one. */
  #leadingReaders(): readonly Waiter[] {
    const { waiters } = this;
    const end = waiters.findIndex(({ isReader }) => !isReader);
    return end < 0 ? waiters : waiters.slice(0, end);
  }

  /** Must be called when the `dueAt` of a waiter has become earlier. */
  schedule(dueAt: number): void {
    this.#timer.schedule(dueAt);
  }

  #onTimer(): void {
    const now = this.runtime.clock.monotonic();
    for (const waiter of this.waiters) if (waiter.dueAt <= now) waiter.onDue();
    let next = Number.POSITIVE_INFINITY;
    for (const { dueAt } of this.#waiters) next = Math.min(next, dueAt);
    this.#timer.schedule(next);
  }
}

/** One waiting call: first it waits behind the earlier calls of this process, then for the store. */
class Waiter implements WaitingCall, NextCall {
  /** When the wait or the pause is over, on the monotonic clock. */
  dueAt: number;
  owner: string | undefined = undefined;
  previousOwner: string | undefined = undefined;
  atFront = false;
  /** Whether `joinHolders` makes an attempt. */
  isJoining = false;
  /** Whether the store has queues. */
  readonly joinsQueue: boolean;
  readonly #expiresAt: number;
  #queue: WaitQueue;
  #state: 'queued' | 'requesting' | 'pausing' | 'ended' = 'queued';
  /** Whether its last attempt is in the queue of the store. */
  #isInStoreQueue = false;
  /** Notifications that arrived while an attempt was in progress. */
  #wasWoken = false;
  #wasReleasedLocally = false;
  #failures = 0;
  #unsubscribe: (() => void) | undefined = undefined;
  /** Only if a test uses fake timers: ends the pause in real time. */
  #cancelRealTimer: (() => void) | undefined = undefined;

  constructor(
    private readonly waiters: Waiters,
    key: string,
    private readonly settings: LockSettings,
    private readonly collector: KeyCollector,
    private onWait: (() => void) | undefined,
    private readonly resolve: (lock: HeldLock) => void,
    private readonly reject: (reason: unknown) => void,
  ) {
    this.joinsQueue = waiters.store.leaveQueue !== undefined;
    this.#expiresAt = waiters.runtime.clock.monotonic() + settings.waitMs;
    this.dueAt = this.#expiresAt;
    this.#queue = waiters.queueOf(key);
  }

  get key(): string {
    return this.#queue.key;
  }

  get isReader(): boolean {
    return this.settings.mode === 'shared';
  }

  get canTakeOver(): boolean {
    const isIdle = (this.#state === 'pausing' || this.#state === 'queued') && !this.isJoining;
    return isIdle && !this.isReader && this.collector.keys.length === 1 && !this.waiters.hasPriorityQueue(this.key);
  }

  takeOver(): void {
    runInBackground(() => this.#attempt());
  }

  /** Joins the queue of its key, unless that is full, and makes an attempt if no other call waits. */
  start(): void {
    const queue = this.#queue;
    // Calls with priority are few, and have already waited.
    if (queue.size >= this.settings.maxWaiting && !this.atFront) {
      return this.#fail(new LockBusyError(queue.key, undefined, 0, { waiting: queue.size }));
    }
    if (queue.size === 0) this.waiters.turns.find(queue.key)?.waitBegan(this.waiters.runtime.clock.monotonic());
    queue.join(this);
    this.advance();
  }

  /**
   * Makes an attempt if this call is the first in its queue.
   * @param isHeldHere whether another call of this process has just got the key, so that an attempt can only join the
   *   queue of the store
   */
  advance(isHeldHere = false): void {
    if (this.#state !== 'queued' || this.isJoining) return;
    if (this.#queue.first === this) {
      const mustPause = isHeldHere && !this.joinsQueue && !this.#wasReleasedLocally;
      return mustPause ? this.#pause(this.#queueCheckMs()) : this.#attempt();
    }
    this.#queue.schedule(this.dueAt);
    this.#reportWait();
  }

  onDue(): void {
    if (this.#state === 'pausing') return this.#attempt();
    if (this.#state !== 'queued') return;
    const { key, lastFailure, isAnswered, first, overdue } = this.#queue;
    if (!isAnswered && first && first.#state === 'requesting') {
      this.dueAt = Number.POSITIVE_INFINITY;
      return void overdue.push(this);
    }
    const { waitMs } = this.settings;
    this.#fail(lastFailure ? lastFailure.error(waitMs) : new LockBusyError(key, undefined, waitMs));
  }

  /** Called when another reader of this process has got the key. This one can have it as well, ahead of the queue. */
  async joinHolders(): Promise<void> {
    if (this.#state !== 'queued' || this.isJoining) return;
    this.isJoining = true;
    let outcome: HeldLock | FailedAttempt | undefined;
    try {
      outcome = await this.collector.attempt();
    } catch {
      // The call reports the error if it happens again when the call is first in its queue.
    }
    this.isJoining = false;
    if (!outcome || isFailedAttempt(outcome)) return this.advance();
    if (this.#hasEnded) return void outcome.release();
    this.resolve(outcome);
    this.#end(true);
  }

  get #hasEnded(): boolean {
    return this.#state === 'ended';
  }

  /** Called by the store when the key may be free, or may have been handed over to this call. */
  wake(): void {
    if (this.#state === 'pausing') runInBackground(() => this.#attempt());
    else this.#wasWoken = true;
  }

  /** Called when this process has released the key. If the call is in the queue of the store, the store wakes it. */
  onLocalRelease(): void {
    if (this.#state !== 'pausing') this.#wasReleasedLocally = true;
    else if (!this.#isInStoreQueue) this.wake();
  }

  stop(reason: unknown): void {
    if (this.#state !== 'ended') this.#fail(reason);
  }

  #attempt(): void {
    const queue = this.#queue;
    const { collector, waiters } = this;
    const now = waiters.runtime.clock.monotonic();
    const isLast = now >= this.#expiresAt;
    // Calls with priority go first. In the queue of the store, they already are before this one.
    if (!this.atFront && !this.joinsQueue && !isLast && waiters.hasPriorityQueue(this.key)) {
      return this.#pause(this.#queueCheckMs());
    }
    const standBackMs = waiters.turns.find(this.key)?.standBackMs(now) ?? 0;
    if (standBackMs > 0 && !isLast) {
      this.#pause(standBackMs);
      return this.#listenForRelease();
    }
    this.#cancelRealTimer?.();
    this.#state = 'requesting';
    this.dueAt = Number.POSITIVE_INFINITY;
    this.#wasWoken = false;
    this.#wasReleasedLocally = false;
    this.previousOwner = queue.queuedOwner;
    try {
      const attempt = collector.attempt(this);
      // From now on the attempt may be in the queue of the store. Its answer may arrive after this call has ended.
      if (this.joinsQueue) queue.queuedOwner = this.owner;
      attempt.then(
        (outcome) => this.#onOutcome(outcome, isLast),
        (error: unknown) => this.stop(error),
      );
    } catch (error) {
      this.stop(error);
    }
  }

  #onOutcome(outcome: HeldLock | FailedAttempt, wasLast: boolean): void {
    const isRefused = isFailedAttempt(outcome);
    if (isRefused) this.waiters.turns.refused(this.key);
    if (this.#state === 'ended') {
      if (!isRefused) void outcome.release();
      else if (this.#mayBeInStoreQueue(outcome)) this.waiters.store.leaveQueue?.(this.key, this.owner!);
      if (isRefused && !this.isReader) this.waiters.withdrawWriter(this.key, this.owner!);
      return;
    }
    if (!isRefused) return this.#succeed(outcome);
    this.#state = 'pausing';
    if (!this.isReader) this.#queue.writer = this.owner;
    this.#isInStoreQueue = this.joinsQueue && outcome.queued === true;
    if (!this.#mayBeInStoreQueue(outcome)) this.#queue.queuedOwner = undefined;
    if (outcome.busyKey === this.key) this.#queue.recordAnswer(outcome);
    // A last attempt would wait for the same outage again.
    const isTooLate = outcome.kind === 'unavailable' && this.waiters.runtime.clock.monotonic() >= this.#expiresAt;
    if (wasLast || isTooLate || outcome.kind === 'permanent') return this.#fail(outcome.error(this.settings.waitMs));
    if (outcome.busyKey !== this.key) return this.#waitForOtherKey(outcome.busyKey);
    if (this.#isInStoreQueue) this.#stopListening();
    else if (outcome.kind === 'busy') this.#listenForRelease();
    if (this.#wasWoken || (this.#wasReleasedLocally && !this.#isInStoreQueue)) return this.#attempt();
    this.#pause(this.#pauseMsAfter(outcome), outcome.retryAfterMs);
  }

  #succeed(lock: HeldLock): void {
    this.#queue.queuedOwner = undefined;
    this.resolve(lock);
    this.#end(true);
    this.waiters.turns.granted(this.key);
  }

  /** The call has got the key that it waited for, and lacks another one. */
  #waitForOtherKey(key: string): void {
    this.#reportWait();
    this.#leaveQueue(true);
    this.atFront = this.collector.hadKey(key);
    this.#queue = this.waiters.queueOf(key, this.atFront);
    this.#failures = 0;
    this.#state = 'queued';
    this.dueAt = this.#expiresAt;
    this.start();
  }

  /** Also true if that is unknown, because the answer was lost. */
  #mayBeInStoreQueue({ queued }: FailedAttempt): boolean {
    return this.joinsQueue && queued !== false;
  }

  #reportWait(): void {
    this.onWait?.();
    this.onWait = undefined;
  }

  #pause(ms: number, retryAfterMs = Number.POSITIVE_INFINITY): void {
    this.#reportWait();
    this.#state = 'pausing';
    const pauseMs = Math.max(SHORTEST_PAUSE_MS, Math.min(ms, retryAfterMs));
    const { runtime } = this.waiters;
    this.dueAt = Math.min(this.#expiresAt, runtime.clock.monotonic() + pauseMs);
    this.#queue.schedule(this.dueAt);
    // A test that doesn't advance its fake clock still gets the key when it is released. Only the end of the wait
    // follows the fake clock.
    if (hasFakeTimers(runtime)) {
      this.#cancelRealTimer?.();
      this.#cancelRealTimer = realTime(runtime).timers.start(() => this.wake(), pauseMs);
    }
  }

  #pauseMsAfter({ kind, retryAfterMs, shared, backlogMs }: FailedAttempt): number {
    // Thousands of refused calls that try again sooner would take the CPU from those that were accepted.
    if (backlogMs !== undefined) return backlogMs * (0.5 + this.waiters.runtime.random.fraction());
    // An early retry could take the key from the process whose turn is next.
    if (kind === 'busy' && this.waiters.turns.find(this.key)?.othersComeFirst) return this.#queueCheckMs();
    if (!this.#isInStoreQueue) return BACKOFF.pauseMs(this.#failures++, this.waiters.runtime.random);
    // The standby of an election waits for months. A release wakes it, and the refusal says when a crash frees the key.
    const isStandby = this.settings.isElection && retryAfterMs !== undefined && !shared;
    return isStandby ? Math.min(this.settings.ttlMs, LONGEST_STANDBY_CHECK_MS) : this.#queueCheckMs();
  }

  /** The store wakes calls in its queue. They still check from time to time, because notifications can be lost. */
  #queueCheckMs(): number {
    return LONGEST_QUEUE_CHECK_MS * (0.5 + this.waiters.runtime.random.fraction() / 2);
  }

  #listenForRelease(): void {
    const { store, turns } = this.waiters;
    const { key } = this;
    const wake = (): void => this.wake();
    this.#unsubscribe ??= turns.isEnabled
      ? turns.onRelease(key, wake)
      : store.onRelease?.(key, wake, this.joinsQueue ? this.owner : undefined);
  }

  #stopListening(): void {
    this.#unsubscribe?.();
    this.#unsubscribe = undefined;
  }

  #fail(reason: unknown): void {
    this.#end(false);
    this.reject(reason);
  }

  #end(hasKey: boolean): void {
    // No other attempt can take the place of one that may still get the lock. Its answer then either releases the lock
    // or leaves the queue.
    if (this.#state === 'requesting') this.#queue.queuedOwner = undefined;
    this.#state = 'ended';
    this.waiters.signals.remove(this.settings.signal, this);
    this.#leaveQueue(hasKey);
  }

  #leaveQueue(hasKey: boolean): void {
    const queue = this.#queue;
    this.#cancelRealTimer?.();
    if (hasKey) queue.recordAnswer(undefined);
    queue.leave(this, hasKey);
    // The next call continues the subscription, by which other processes see that this one still waits.
    if (this.#unsubscribe && queue.first && this.waiters.turns.isEnabled) queue.first.#listenForRelease();
    this.#stopListening();
    this.waiters.onLeave(queue);
  }
}

import { DeadlineTimer } from '../../common/deadline-timer.js';
import { afterPromises, runInBackground, type Runtime } from '../../common/runtime.js';
import type { FailedAttempt } from './acquirer.js';

/** What a queue needs from its calls. `Waiter` describes the members. */
export interface QueuedCall {
  readonly dueAt: number;
  readonly isReader: boolean;
  readonly isJoining: boolean;
  advance(isHeldHere: boolean): void;
  onDue(): void;
  joinHolders(): Promise<void>;
}

/** The calls of this process that wait for one key, in the order of arrival. They share one timer. */
export class WaitQueue<Waiter extends QueuedCall> {
  /**
   * The owner of the attempt that is in the queue of the store for these calls, as far as known. The next attempt takes
   * its place.
   */
  #queuedOwner: string | undefined = undefined;
  /** The owner of the last exclusive attempt that was refused. The store may keep readers away for it. */
  #writer: string | undefined = undefined;
  #first: Waiter | undefined = undefined;
  #lastFailure: FailedAttempt | undefined = undefined;
  #isAnswered = false;
  #grants = 0;
  readonly #waiters = new Set<Waiter>();
  #exclusiveCalls = 0;
  /** Readers that get the key together with the first call, unless that is refused. */
  readonly #companions = new Set<Waiter>();
  /** Calls whose wait ended before the first answer. They keep waiting while the first call awaits the store. */
  readonly #overdue: Waiter[] = [];
  readonly #timer: DeadlineTimer;

  constructor(
    readonly key: string,
    private readonly runtime: Pick<Runtime, 'clock' | 'timers'>,
  ) {
    this.#timer = new DeadlineTimer(runtime, () => this.#onTimer(), { keepAlive: true });
  }

  get size(): number {
    return this.#waiters.size;
  }

  get hasOnlyReaders(): boolean {
    return this.#exclusiveCalls === 0 && this.#first?.isReader !== false;
  }

  get first(): Waiter | undefined {
    return this.#first;
  }

  /** The last answer to the first call. The others send no requests, so they fail with the same reason. */
  get lastFailure(): FailedAttempt | undefined {
    return this.#lastFailure;
  }

  /** Whether the store has answered any call of this queue. Until then, nothing shows that the key is busy. */
  get isAnswered(): boolean {
    return this.#isAnswered;
  }

  /** How many of its calls have got the key. */
  get grants(): number {
    return this.#grants;
  }

  join(waiter: Waiter): void {
    this.#waiters.add(waiter);
    if (!waiter.isReader) this.#exclusiveCalls++;
    this.#first ??= waiter;
  }

  /** The call no longer counts as waiting. If it is the first, it stays that until `leave`. */
  stopWaiting(waiter: Waiter): void {
    if (!this.#waiters.delete(waiter)) return;
    if (waiter.isReader) this.#companions.delete(waiter);
    else this.#exclusiveCalls--;
    if (this.#waiters.size === 0) this.#timer.cancel();
  }

  leave(waiter: Waiter, hasKey: boolean): void {
    this.stopWaiting(waiter);
    if (this.first !== waiter) return;
    const [next] = this.#waiters;
    this.#first = next;
    if (!next) return;
    const canShare = hasKey && waiter.isReader && next.isReader;
    // If each reader that joins invited all others again, the work would be quadratic.
    const readers = canShare && !next.isJoining ? this.#leadingReaders() : [];
    const advance = (): void => {
      next.advance(hasKey && !canShare);
      if (this.first === next) this.#endOverdue();
      for (const reader of readers) void reader.joinHolders();
    };
    // The readers must ask before the first one can release the key, which would then go to another process.
    if (canShare) return runInBackground(advance);
    // A call that has just got the key may release it at once, and several calls may give up together.
    afterPromises(() => runInBackground(advance));
  }

  /** An attempt is on its way into the queue of the store. */
  placeRequested(owner: string): void {
    this.#queuedOwner = owner;
  }

  /** No later attempt can take over the place in the queue of the store. */
  placeEnded(): void {
    this.#queuedOwner = undefined;
  }

  /** Returns the owner whose place in the queue of the store the caller must take over or leave. */
  takePlace(): string | undefined {
    const owner = this.#queuedOwner;
    this.placeEnded();
    return owner;
  }

  writerWaits(owner: string): void {
    this.#writer = owner;
  }

  /** Returns the owner for which the store may keep readers away. The caller must withdraw it. */
  takeWriter(): string | undefined {
    const owner = this.#writer;
    this.#writer = undefined;
    return owner;
  }

  addCompanion(reader: Waiter): void {
    this.#companions.add(reader);
  }

  /** Returns each companion only once, so that a refusal costs the same however many readers wait. */
  takeCompanions(): readonly Waiter[] {
    const companions = [...this.#companions];
    this.#companions.clear();
    return companions;
  }

  /** Makes a call whose wait is over due again after the first answer. */
  keepUntilAnswer(waiter: Waiter): void {
    this.#overdue.push(waiter);
  }

  recordAnswer(failure: FailedAttempt | undefined): void {
    this.#lastFailure = failure;
    if (!failure) this.#grants++;
    this.#isAnswered = true;
    this.#endOverdue();
  }

  #endOverdue(): void {
    if (this.#overdue.length > 0) for (const waiter of this.#overdue.splice(0)) waiter.onDue();
  }

  /** Returns the calls with `mode: 'shared'` that wait before the first exclusive one. */
  #leadingReaders(): readonly Waiter[] {
    const readers: Waiter[] = [];
    for (const waiter of this.#waiters) {
      if (!waiter.isReader) break;
      readers.push(waiter);
    }
    return readers;
  }

  /** Must be called when the `dueAt` of a waiter has become earlier. */
  schedule(dueAt: number): void {
    this.#timer.schedule(dueAt);
  }

  #onTimer(): void {
    const now = this.runtime.clock.monotonic();
    for (const waiter of [...this.#waiters]) if (waiter.dueAt <= now) waiter.onDue();
    let next = Number.POSITIVE_INFINITY;
    for (const { dueAt } of this.#waiters) next = Math.min(next, dueAt);
    this.#timer.schedule(next);
  }
}

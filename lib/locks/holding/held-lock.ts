import { inspect } from 'node:util';
import { now, type Timestamp } from '../../common/deadline.js';
import { LockLostError, LockOptionsError, renewalError, type LossReason } from '../../common/errors.js';
import { parallelOption } from '../../common/lock-key.js';
import type { Capabilities } from '../../stores/capabilities.js';
import type { CompletedWork } from '../completed-work.js';
import { encodedFirst } from '../key-spellings.js';
import { Lock } from '../lock.js';
import type { LockSettings, TransferOptions } from '../lock.options.js';
import type { HoldingContext } from './holding-context.js';
import { InnerHolders } from './inner-holders.js';
import { InnerWork } from './inner-work.js';
import { Lease } from './lease.js';
import { Lifecycle, type LivingLock, type LockReceiver, type ReleaseSender } from './lifecycle.js';
import { MarkedRelease, type Completion } from './marked-release.js';

/** What the store has granted. */
export interface Grant {
  readonly keys: readonly [string, ...string[]];
  readonly owner: string;
  /** The owner of each key, if several attempts acquired them. */
  readonly owners?: readonly string[] | undefined;
  readonly fencingToken: number;
  /** Read before the request was sent. The lease counts from here. */
  readonly sentAt: Timestamp;
  /** Set if a keeper has lent the keys instead: the kept lock of each one. */
  readonly lenders?: readonly HeldLock[];
}

/** What all locks of a manager share. */
export interface HeldLockContext extends HoldingContext<HeldLock> {
  readonly capabilities: Capabilities;
  readonly completedWork: CompletedWork;
  /** Ends the lock, and returns the ticket for the next process. */
  transfer(lock: HeldLock, settings: LockSettings, options: TransferOptions): Promise<string>;
}

export type LockSummary = Pick<Lock, 'key' | 'keys' | 'mode' | 'slots' | 'held'> & {
  readonly fencingToken: number | undefined;
};

/**
 * How the application uses a lock.
 * - `unused`: no caller has received it. It ends without events and warnings, and without `minHold`.
 * - `acquired`: a caller has it.
 * - `scoped`: its work runs in a `LockScope`, as with `withLock`, so the async context of that work has the lock.
 * - `awaitsMark`: that work has `once`, and will be marked as done. Without the mark, a release would let it run twice.
 */
type Usage = 'unused' | 'acquired' | 'scoped' | 'awaitsMark';

/** Give it a `completion` only if the lock `endsWithNextRelease`. */
export type HolderRelease = (completion?: Completion) => Promise<boolean>;

const ORIGINAL = Symbol('original lock');

const WORK_HAS_THROWN =
  'its work has thrown an error, so it is released. It was not lost. Stop the tasks that the work has started.';
const LEADER_STILL_WORKS =
  'its leader has stepped down a whole `ttl` ago. End both callbacks of the leader when the signal of the lock aborts.';

/** The handle of a granted lock. `Lifecycle` has its state, `Renewal` keeps it alive, and `InnerHolders` share it. */
export class HeldLock extends Lock implements LivingLock {
  readonly keys: readonly [string, ...string[]];
  readonly key: string;
  readonly owner: string;
  readonly owners: readonly string[] | undefined;
  /** What the store has granted. Events and logs also contain it for parallel holders, which have no fencing token. */
  readonly token: number;
  readonly lenders: readonly HeldLock[] | undefined;
  indexInSet = 0;
  /** A function, because a deep copy or a deep Proxy would replace a plain reference too. */
  private readonly [ORIGINAL] = (): HeldLock => this;
  readonly #settings: LockSettings;
  readonly #context: HeldLockContext;
  readonly #lease: Lease;
  readonly #life: Lifecycle<HeldLock>;
  #usage: Usage = 'unused';
  #innerHolders: InnerHolders | undefined = undefined;
  #innerWork: InnerWork | undefined = undefined;
  #isHandedOver = false;

  constructor(grant: Grant, settings: LockSettings, context: HeldLockContext, at: Timestamp) {
    super();
    this.keys = encodedFirst(grant.keys, settings);
    this.key = this.keys[0];
    this.owner = grant.owner;
    this.owners = grant.owners && this.keys.map((key) => grant.owners![grant.keys.indexOf(key)]!);
    this.token = grant.fencingToken;
    this.lenders = grant.lenders;
    this.#settings = settings;
    this.#context = context;
    this.#lease = new Lease(settings, grant.sentAt);
    this.#life = new Lifecycle<HeldLock>(this, this.#lease, context);
    this.#life.start(at);
  }

  // The members of `Lock`, which the application uses. Here, `this` can be a Proxy or a copy of the lock.

  get fencingToken(): number {
    const option = parallelOption(this);
    if (option === undefined) return this.token;
    const reason = `it has ${option}, and parallel holders would refuse each other's writes. Use a lock without it.`;
    throw new LockOptionsError('use of fencingToken of lock', this.key, reason);
  }

  override get slots(): number | undefined {
    return this.unwrap().#settings.slots;
  }

  override get mode(): 'exclusive' | 'shared' {
    return this.unwrap().#settings.mode;
  }

  get held(): boolean {
    const lock = this.unwrap();
    lock.#life.deliverInterruption();
    return lock.#life.isValid;
  }

  get remaining(): number {
    const lock = this.unwrap();
    lock.#life.deliverInterruption();
    return lock.#life.remainingMs;
  }

  get loss(): LockLostError | undefined {
    return this.unwrap().#life.loss;
  }

  get signal(): AbortSignal {
    return this.unwrap().#life.openSignal();
  }

  assertHeld(): void {
    const lock = this.unwrap();
    lock.assertValid();
    lock.#innerWork?.throwIfAskedToStop();
  }

  async renew(): Promise<void> {
    this.assertValid();
    const error = await this.unwrap().#life.renewal.renewNow();
    const { remaining } = this;
    if (error !== undefined && remaining > 0) throw renewalError(this.key, error, remaining);
    this.assertValid();
  }

  async complete(): Promise<void> {
    const lock = this.unwrap();
    const { once } = lock.#settings;
    if (once === undefined) {
      throw new LockOptionsError('once', once, 'pass the name of the work when you acquire the lock.');
    }
    lock.#throwIfEnded();
    const isOwner = await lock.#context.completedWork.add(lock, once, lock.#settings);
    lock.stopAwaitingMark();
    if (isOwner) return;
    lock.abort('taken');
    lock.assertValid();
  }

  async transfer(options: TransferOptions): Promise<string> {
    const lock = this.unwrap();
    // Work that hands its lock over stops in this process, as a shutdown asks it to.
    lock.#life.withdrawInterruption();
    const ticket = await lock.#context.transfer(lock, lock.#settings, options);
    lock.#life.markTransferred();
    return ticket;
  }

  release(): Promise<boolean> {
    const lock = this.unwrap();
    const life = lock.#life;
    if (lock.awaitsMark && life.isValid) lock.#context.listener.onEarlyRelease(lock);
    else if (lock.isReentered) lock.#innerHolders!.outerReleased(life.renewal.renewals);
    else return life.release();
    return Promise.resolve(life.isValid);
  }

  /** For loggers. Unlike `held`, it doesn't count as a check by the work. */
  toJSON(): LockSummary {
    const { key, keys, mode, slots } = this;
    const fencingToken = parallelOption(this) === undefined ? this.token : undefined;
    return { key, keys, mode, slots, fencingToken, held: this.unwrap().#life.isValid };
  }

  [inspect.custom](): object {
    return this.toJSON();
  }

  // What calls, jobs and the shutdown do with the lock.

  /** For the checks of the package. Unlike `assertHeld`, it lets a run continue until the timeout of a shutdown. */
  assertValid(): void {
    const lock = this.unwrap();
    lock.#life.deliverInterruption();
    lock.#throwIfEnded();
  }

  /** Called before the method of a scheduled job begins under this lock. */
  trackInnerWork(): InnerWork {
    return (this.#innerWork = new InnerWork(this, this.#context));
  }

  deliverTo(receiver: LockReceiver): void {
    this.#usage = 'acquired';
    this.#life.settleWith(receiver);
  }

  enterScope(): void {
    if (this.#usage === 'acquired') this.#usage = 'scoped';
  }

  startAwaitingMark(): void {
    this.#usage = 'awaitsMark';
  }

  stopAwaitingMark(): void {
    if (this.awaitsMark) this.#usage = 'scoped';
  }

  /** Stores a mark under the first key, apart from that of `once`. Returns false if the lock is not held any more. */
  addMark(name: string): Promise<boolean> {
    return this.#context.completedWork.add(this, name, { ...this.#settings, aliases: [], usesFirstKeyOnly: true });
  }

  /** Whether the grant has shown that the first key lacked this mark. False also if that is unknown. */
  wasGrantedWithout(mark: string): boolean {
    const { markQuery } = this.#settings;
    return markQuery?.grantOf(this)?.hasNoMarks === true && markQuery.names.includes(mark);
  }

  /** Resolves with whether the store has answered. Unlike `renew`, this is no check by the work, and never rejects. */
  async requestRenewal(): Promise<boolean> {
    return (await this.#life.renewal.renewNow()) === undefined;
  }

  /**
   * Call this when a server is reachable again. If it has forgotten its locks, Redis grants them again after the default
   * ttl. The next renewal of a longer lock would show that loss too late.
   */
  storeReturned(defaultTtlMs: number): void {
    if (this.ttlMs > defaultTtlMs) this.#life.renewal.bringForward();
  }

  /** Keeps the lock for a re-entered call, a borrower or a keeper. Returns the release function of that holder. */
  addHolder(): HolderRelease {
    const holders = (this.#innerHolders ??= new InnerHolders());
    holders.entered();
    return async (completion) => {
      holders.left();
      if (!holders.isReleaseDue) return this.#life.isValid;
      if (holders.hasOuterFailed) this.abortRemainingWork();
      return (completion && this.releaseAsDone(completion)) ?? this.release();
    };
  }

  /**
   * Aborts the signal before the release of work that has thrown or was cancelled, because its promises can still run.
   * The lock is not lost. Re-entered calls share the signal, so it aborts when the last of them has ended.
   */
  abortRemainingWork(explanation: string = WORK_HAS_THROWN): void {
    if (this.isReentered) this.#innerHolders!.outerFailed();
    else this.#life.abortSignal(this.loss ?? this.toLostError('released', explanation));
  }

  /** Like `release`, but `send` sends the request that ends the lock. */
  releaseWith(send: ReleaseSender): Promise<boolean> {
    return this.#life.release(send);
  }

  /** Marks the work as done with the release. Returns undefined if the lock has ended, or other calls still hold it. */
  releaseAsDone(completion: Completion): Promise<boolean> | undefined {
    if (this.isReentered || !this.#life.isValid) return undefined;
    const release = new MarkedRelease(this, this.#lease, completion, this.#context);
    return this.#life.release(() => release.send(), true);
  }

  /** Frees the key despite `minHold`, for a caller whose work has never begun. */
  releaseUnused(): Promise<boolean> {
    return this.releaseWith(() => this.#context.client.release(this, 0));
  }

  /** Takes over the rest of the `minHold` of a call that has borrowed its keys. */
  keepFor(ms: number): void {
    this.#lease.keepFor(ms, now(this.#context.clock));
  }

  /** Asks the work to stop for a shutdown. */
  interrupt(): void {
    this.#life.interrupt();
  }

  /** Returns a function that removes `listener`. Unlike with `signal`, a shutdown does not assume that the work knows. */
  watchLoss(listener: () => void): () => void {
    return this.#life.watchLoss(listener);
  }

  /** Another instance repeats the work if the shutdown ends this lock, and the holder logs that in place of the loss. */
  handOver(): void {
    this.#isHandedOver = true;
  }

  get isHandedOver(): boolean {
    return this.#isHandedOver;
  }

  /** After a shutdown has ended the lock, its key is still renewed until the release, or until this call. */
  stopRetainingKey(): void {
    this.#life.stopRetainingKey();
  }

  /** Ends the lock now, whatever the store says. */
  abort(reason: LossReason, explanation?: string): void {
    this.#life.abort(reason, explanation);
  }

  /** Returns the error for a caller that relies on this lock after it has ended. */
  toLostError(reason: LossReason, explanation?: string): LockLostError {
    // An election has no option `maxHold`.
    if (reason === 'max-hold' && this.isElection) explanation = LEADER_STILL_WORKS;
    return new LockLostError({ key: this.key, fencingToken: this.token }, reason, undefined, false, explanation);
  }

  // The package itself reads these members. Unlike `held`, they never end a lock that a shutdown has interrupted.

  /** Returns the lock itself, if the application passes a Proxy or a copy of it, which has no private fields. */
  unwrap(): HeldLock {
    return this[ORIGINAL]();
  }

  get label(): string | undefined {
    return this.#settings.label;
  }

  get formerKeys(): readonly string[] | undefined {
    return this.#settings.former?.keys;
  }

  get autoRenew(): boolean {
    return this.#settings.autoRenew;
  }

  get ttlMs(): number {
    return this.#settings.ttlMs;
  }

  get hasMaxHold(): boolean {
    return Number.isFinite(this.#settings.maxHoldMs);
  }

  /** Undefined unless this is the lock of a scheduled run. */
  get innerWork(): InnerWork | undefined {
    return this.#innerWork;
  }

  get hasOnce(): boolean {
    return this.#settings.once !== undefined;
  }

  get isElection(): boolean {
    return this.#settings.isElection === true;
  }

  get isReported(): boolean {
    return this.#usage !== 'unused';
  }

  get hasScope(): boolean {
    return this.#usage === 'scoped' || this.awaitsMark;
  }

  get awaitsMark(): boolean {
    return this.#usage === 'awaitsMark';
  }

  get isReentered(): boolean {
    return this.#innerHolders?.isEmpty === false;
  }

  /** Whether the lock is valid, and has only one holder left, which is not its own call. */
  get endsWithNextRelease(): boolean {
    return this.#innerHolders?.isLastAfterOuter === true && this.#life.isValid;
  }

  get isJustOutlived(): boolean {
    return this.#innerHolders?.isOutlivedAt(this.#life.renewal.renewals) === true;
  }

  get hasEnded(): boolean {
    return this.#life.hasEnded;
  }

  /** Whether the release has begun, also after a loss. */
  get isReleased(): boolean {
    return this.#life.state.name === 'released' || this.isTransferred;
  }

  get isTransferred(): boolean {
    return this.#life.state.name === 'transferred';
  }

  /** Whether a successful renewal is overdue. */
  get isLate(): boolean {
    return this.#lease.isLate(now(this.#context.clock));
  }

  /** Whether the lock is valid, but should be renewed before work begins under it. */
  get isStale(): boolean {
    const { clock, client } = this.#context;
    return this.#lease.isStale(now(clock), client.sessionRemainingMs) && this.#life.isValid;
  }

  /** When the request that got the lock was sent. */
  get heldSince(): Timestamp {
    return this.#lease.heldSince;
  }

  /** How long the lock has been held, or was held until its release began or its loss was noticed, in ms. */
  get heldMs(): number {
    return (this.#life.state.endedAt ?? this.#context.clock.monotonic()) - this.heldSince.monotonic;
  }

  /** How much of its `minHold` is left, in ms. */
  get keepForMs(): number {
    return this.#lease.keepForMs(now(this.#context.clock));
  }

  /** When the key is free if its release fails, in ms since 1970. */
  get freeAt(): number {
    const { state } = this.#life;
    const at = now(this.#context.clock);
    const expiresAt = 'expiresAt' in state ? state.expiresAt : Number.POSITIVE_INFINITY;
    return at.wall + Math.max(expiresAt - at.monotonic, this.#lease.keepForMs(at));
  }

  #throwIfEnded(): void {
    if (this.#life.endIfExpired(now(this.#context.clock))) throw this.loss ?? this.toLostError('released');
  }
}

/** Keeps `withLock` from marking the work of `once` as done, for work that has failed without an error. */
export function leaveUndone(lock: Lock): void {
  if (lock instanceof HeldLock) lock.stopAwaitingMark();
}

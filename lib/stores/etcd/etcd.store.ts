import { startDeadline, type Deadline } from '../../common/deadline.js';
import { describeFailures, isPermanent, LockOptionsError, LockUnavailableError } from '../../common/errors.js';
import { toNodeFailure } from '../../common/node-failure.js';
import { realTime, type Runtime } from '../../common/runtime.js';
import type { AcquireResult, KeyPage, KeyQuery, LockState } from '../lock-store.js';
import type { LockStore, QueueEntry, StoreContext, StoreHealth, StoreObserver } from '../lock-store.js';
import { MAX_LOG_ENTRIES, type SharedLogs } from '../support/shared-logs.js';
import { Conflicts } from '../support/conflicts.js';
import { HOUR_MS, runHourly } from '../support/hourly.js';
import { describeConflict, PROTOCOL_VERSION } from '../support/protocol-version.js';
import { TokenProposer } from '../support/token-proposer.js';
import { UndoQueue } from '../support/undo-queue.js';
import { EtcdClient, isLeaseMissing, type Outcome } from './etcd-client.js';
import type { EtcdSettings } from './etcd.options.js';
import { FenceKeeper, toDigits } from './fence-keeper.js';
import type { Grpc } from './grpc.js';
import { keyNames, type KeyNames } from './key-names.js';
import { Leases, type LeaseMoment } from './leases.js';
import { branch, hasValue, isAbove, isAbsent, isEmpty, isUnchanged, put, range, remove } from './requests.js';
import type { Condition, KeyValue, Operation } from './requests.js';
import { readFirst, TURN_MS, WaitQueue } from './wait-queue.js';

/** The value of a lock in etcd, as JSON. */
interface LockRecord {
  readonly owner: string;
  /** Distinguishes two attempts of the same owner. */
  readonly token: number;
  /** The owner has released the key, which stays taken until this time, in ms since 1970. */
  readonly keptUntil?: number;
  /** The same time, as etcd counts it. */
  readonly leaseAtEnd?: LeaseMoment;
}

/** A key that this process has locked, or released and kept. */
interface OwnLock {
  readonly key: string;
  readonly owner: string;
  readonly token: number;
  readonly isKept: boolean;
  /** The `LockRecord` as it is in etcd. */
  readonly value: string;
  /** When the lock was last written. */
  readonly revision: number;
  readonly end: Deadline;
  readonly cancelTimer: () => void;
  /** Resolves when the lock was deleted in etcd after its end. */
  removal?: Promise<unknown>;
}

/** Something that is remembered for a limited time, as JSON. */
interface Remembered<T> {
  readonly content: T;
  /** In ms since 1970. Its lease ends later. */
  readonly until: number;
}

/** A transaction of etcd has at most 128 operations. */
const LONGEST_PAGE = 100;

/**
 * Locks keys in an etcd cluster. A lock is an entry under a lease that is longer than its ttl. So this process deletes
 * the entry when the ttl ends, and etcd does so later if the process has died.
 */
export class EtcdStore implements LockStore {
  readonly #client: EtcdClient;
  readonly #queue: WaitQueue;
  readonly #ownLocks = new Map<string, OwnLock>();
  readonly #undos: UndoQueue;
  readonly #fences: FenceKeeper;
  readonly #stopChecks: () => void;
  readonly #tokens: TokenProposer;
  private readonly names: KeyNames;
  private readonly leases: Leases;

  constructor(
    grpc: Grpc,
    settings: EtcdSettings,
    { namespace, log }: StoreContext,
    private readonly runtime: Runtime,
  ) {
    const names = (this.names = keyNames(namespace));
    // Servers respond in real time, also if a test has fake timers.
    const client = (this.#client = new EtcdClient(grpc, settings, names.root, realTime(runtime), log));
    const leases = (this.leases = new Leases(client, realTime(runtime)));
    this.#undos = new UndoQueue(realTime(runtime));
    this.#queue = new WaitQueue({ client, names, leases, runtime });
    this.#fences = new FenceKeeper(client, names, leases, runtime);
    this.#stopChecks = runHourly(realTime(runtime), () => this.#fences.check(), HOUR_MS);
    this.#tokens = new TokenProposer(runtime, () => void this.#fences.check().catch(() => undefined));
  }

  /** If no server responds, the store works as soon as one does. Throws a `LockOptionsError` if that can never work. */
  async open(): Promise<void> {
    try {
      await this.#checkProtocol();
      await this.#fences.check().catch(() => undefined);
    } catch (error) {
      if (!(error instanceof LockUnavailableError)) throw error;
      if (isPermanent(error)) throw new LockOptionsError('store', 'etcd', describeFailures(error.causes));
    }
  }

  /** Checks that all instances understand each other, and with that also the connection and the login. */
  async #checkProtocol(): Promise<void> {
    const { root } = this.names;
    const name = `${root}protocol`;
    const highest = Number((await this.#client.read('', name))?.value ?? 0);
    const conflict = highest > 0 ? describeConflict(highest, `all keys that begin with ${root}`) : undefined;
    if (conflict !== undefined) throw new LockOptionsError('store', 'etcd', `${conflict}.`);
    // Without the permission to write, the command line can still list locks.
    if (highest < PROTOCOL_VERSION)
      await this.#client.run('', [], [put(name, `${PROTOCOL_VERSION}`, 0)]).catch(() => undefined);
  }

  async acquire(key: string, owner: string, ttlMs: number, entry?: QueueEntry): Promise<AcquireResult> {
    await this.#ownLocks.get(key)?.removal;
    const waiter = entry && this.#queue.find(key);
    const seen = await waiter?.look();
    if (seen === 'wait') return { acquired: false, retryAfterMs: TURN_MS };
    if (typeof seen === 'object' && !(await this.#isLeftOver(key, seen))) return this.#toRefusal(seen);
    // A call that wants to wait, but is not in the queue yet, must not overtake the others.
    const conditions = entry && !waiter ? [isEmpty(this.names.queue(key))] : [];
    const attempt = (): Promise<AcquireResult> => this.#attempt(key, owner, ttlMs, conditions);
    return attempt().catch((error: unknown) => {
      if (isLeaseMissing(error)) return attempt();
      throw error;
    });
  }

  async #attempt(key: string, owner: string, ttlMs: number, conditions: readonly Condition[]): Promise<AcquireResult> {
    const end = startDeadline(this.runtime.clock, ttlMs);
    const [lock, fence] = [this.names.lock(key), this.names.fence(key)];
    const conflicts = new Conflicts(key, 'etcd', this.runtime);
    for (let token = this.#tokens.propose(); ;) {
      const [lease, fenceLease] = await Promise.all([
        this.leases.lasting(ttlMs, key),
        this.#fences.leaseFor(key, token),
      ]);
      const value = toText({ owner, token });
      const grant = [put(fence, toDigits(token), fenceLease), put(lock, value, lease)];
      const ifFree = branch([isAbove(fence, toDigits(token - 1))], [range(fence)], grant);
      const attempt = branch([isAbsent(lock), ...conditions], [ifFree], [range(lock)]);
      // The last write never runs. etcd doesn't check the space and the rights for nested ones, so without it, a lock
      // would be granted that can't be renewed.
      const outcome = this.leases.write(key, [], [attempt], [put(lock, '', 0)]);
      outcome.catch(() => this.#undo(key, value, token, fenceLease, end));
      const { ranges, revision } = await outcome;
      const found = ranges[0]?.[0];
      // The lock can be from an earlier try, whose answer was lost.
      if (ranges.length === 0 || found?.value === value) {
        this.#tokens.granted(token);
        this.#setOwn({ key, owner, token, value, revision: found?.revision ?? revision, end, isKept: false });
        return { acquired: true, fencingToken: token };
      }
      if (found?.key === lock && (await this.#isLeftOver(key, found))) {
        await this.#remove(key, found.value);
        continue;
      }
      if (found?.key !== fence) return found ? this.#toRefusal(found) : { acquired: false };
      token = Number(found.value) + 1;
      if (!Number.isSafeInteger(token)) {
        const reason = 'the fence of the key is not a token, so another program may have written it';
        throw new LockUnavailableError(key, [toNodeFailure('etcd', { reason, kind: 'permanent' })]);
      }
      await conflicts.backOff();
    }
  }

  async renew(key: string, owner: string, ttlMs: number): Promise<boolean> {
    const own = this.#findOwned(key, owner);
    if (!own) return false;
    const end = startDeadline(this.runtime.clock, ttlMs);
    const lock = this.names.lock(key);
    const lease = await this.leases.lasting(ttlMs, key);
    // The revision ensures that a renewal that arrives after a later one can't shorten the lock.
    const renewAt = (revision: number): Promise<Outcome> => {
      const conditions = [hasValue(lock, own.value), isUnchanged(lock, revision)];
      return this.leases.write(key, conditions, [put(lock, own.value, lease)], [range(lock)]);
    };
    const conflicts = new Conflicts(key, 'etcd', this.runtime);
    let outcome = await renewAt(own.revision);
    for (let found = outcome.ranges[0]?.[0]; found?.value === own.value; found = outcome.ranges[0]?.[0]) {
      // An earlier renewal has succeeded, but its answer was lost.
      await conflicts.backOff();
      outcome = await renewAt(found.revision);
    }
    // The lock can have expired or ended in the meantime.
    if (this.#ownLocks.get(key) !== own || own.removal) return false;
    if (outcome.succeeded) this.#setOwn({ ...own, revision: outcome.revision, end });
    else this.#forget(own);
    return outcome.succeeded;
  }

  async release(key: string, owner: string, keepForMs = 0): Promise<boolean> {
    const own = this.#findOwned(key, owner);
    if (!own) return false;
    this.#forget(own);
    if (keepForMs <= 0) return this.#repeatOnFailure(() => this.#remove(key, own.value));
    const end = startDeadline(this.runtime.clock, keepForMs);
    return this.#repeatOnFailure(() => this.#keep(own, end));
  }

  /** Replaces a lock by an entry that keeps its key taken until `end`. Returns whether the lock existed. */
  async #keep(own: OwnLock, end: Deadline): Promise<boolean> {
    const { key, owner, token } = own;
    const lock = this.names.lock(key);
    const keptUntil = Math.floor(this.runtime.clock.wall() + end.remaining);
    const leaseAtEnd = await this.leases.momentOf(end, key);
    const value = toText({ owner, token, keptUntil, leaseAtEnd });
    const write = put(lock, value, leaseAtEnd.id);
    const { succeeded, isRepeated } = await this.leases.write(key, [hasValue(lock, own.value)], [write]);
    if (!succeeded && !isRepeated) return false;
    // After a late answer, this process can have locked the key again.
    if (!this.#ownLocks.has(key)) this.#setOwn({ ...own, value, end, isKept: true });
    return true;
  }

  /**
   * Returns the outcome of the first try to end a lock, and continues in the background if that fails. The end of the ttl
   * is no reason to stop, because etcd restarts all leases after an outage.
   */
  #repeatOnFailure(send: () => Promise<boolean>): Promise<boolean> {
    const sendAgain = (): Promise<unknown> =>
      send().catch((error: LockUnavailableError) => {
        if (!isPermanent(error)) throw error;
      });
    const outcome = send();
    outcome.catch(() => this.#undos.add(sendAgain, startDeadline(this.runtime.clock, Number.POSITIVE_INFINITY)));
    return outcome;
  }

  /** The previous owner can be in another process. */
  async transfer(key: string, owner: string, newOwner: string, ttlMs: number): Promise<boolean> {
    await this.#ownLocks.get(key)?.removal;
    const end = startDeadline(this.runtime.clock, ttlMs);
    const lock = this.names.lock(key);
    const found = await this.#client.read(key, lock);
    if (!found) return false;
    const { token, ...previous } = toRecord(found);
    if (previous.owner !== owner || previous.keptUntil !== undefined) return false;
    const value = toText({ owner: newOwner, token });
    const lease = await this.leases.lasting(ttlMs, key);
    const conditions = [hasValue(lock, found.value)];
    const outcome = await this.leases.write(key, conditions, [put(lock, value, lease)], [range(lock)]);
    // An earlier try, whose answer was lost, can have succeeded.
    if (!outcome.succeeded && outcome.ranges[0]![0]?.value !== value) return false;
    this.#setOwn({ key, owner: newOwner, token, value, revision: outcome.revision, end, isKept: false });
    return true;
  }

  async raiseFence(key: string, owner: string, fencingToken: number): Promise<boolean> {
    const fence = this.names.fence(key);
    const lease = await this.#fences.leaseFor(key, fencingToken);
    const [higher, raised] = [toDigits(fencingToken), put(fence, toDigits(fencingToken), lease)];
    const outcome = await this.#writeAsOwner(key, owner, branch([isAbove(fence, higher)], [range(fence)], [raised]));
    return outcome !== undefined && outcome.ranges.length === 0;
  }

  async markDone(key: string, owner: string, work: string, rememberForMs: number): Promise<boolean> {
    const name = this.names.done(key) + work;
    const lease = await this.leases.lasting(rememberForMs, key, name);
    const mark = put(name, this.#remember(work, rememberForMs), lease);
    return (await this.#writeAsOwner(key, owner, mark)) !== undefined;
  }

  async isDone(key: string, work: string): Promise<boolean> {
    return this.#recall(await this.#client.read(key, this.names.done(key) + work)) !== undefined;
  }

  appendToLog(log: string, entry: string, keepForMs: number): Promise<void> {
    return this.appendAllToLog(log, [entry], keepForMs);
  }

  /** @internal */
  async appendAllToLog(log: string, added: readonly string[], keepForMs: number): Promise<void> {
    const name = this.names.log(log);
    const lease = await this.leases.lasting(keepForMs, log);
    const conflicts = new Conflicts(log, 'etcd', this.runtime);
    for (let found = await this.#client.read(log, name); ;) {
      const entries = [...(this.#recall<readonly string[]>(found) ?? []), ...added].slice(-MAX_LOG_ENTRIES);
      const write = put(name, this.#remember(entries, keepForMs), lease);
      // Another instance can have changed the log in the meantime.
      const outcome = await this.leases.write(log, [isUnchanged(name, found?.revision ?? 0)], [write], [range(name)]);
      if (outcome.succeeded) return;
      found = outcome.ranges[0]![0];
      // An earlier try has succeeded, but its answer was lost.
      if (outcome.isRepeated && added.every((entry) => this.#recall<readonly string[]>(found)?.includes(entry))) return;
      await conflicts.backOff();
    }
  }

  async readLogs(names?: readonly string[]): Promise<SharedLogs> {
    const root = this.names.log('');
    // By default, etcd accepts 128 operations in a transaction.
    const named = names && names.length <= 128 ? names.map((log) => range(this.names.log(log))) : undefined;
    const { ranges } = await this.#client.run('', [], named ?? [range(root, { isPrefix: true })]);
    const logs = ranges.flat().map((found) => [found.key.slice(root.length), this.#recall<string[]>(found)] as const);
    return new Map(logs.flatMap(([name, entries]) => (entries ? [[name, entries]] : [])));
  }

  async inspect(key: string): Promise<LockState> {
    await this.#ownLocks.get(key)?.removal;
    const lastDone = range(this.names.done(key), { isPrefix: true, sort: 'last changed first', limit: 1 });
    const waiters = range(this.names.queue(key), { isPrefix: true });
    const entries = [range(this.names.lock(key)), range(this.names.fence(key)), lastDone, waiters];
    const { ranges } = await this.#client.run(key, [], entries);
    const [lock, fence, done] = ranges.map(([found]) => found);
    const work = this.#recall<string>(done);
    return {
      ...(await this.#toState(key, lock, fence)),
      ...(work === undefined ? {} : { lastDone: work }),
      waiters: ranges[3]!.length,
    };
  }

  /** Lists the keys in the order of their bytes. The cursor is the last key of the page. */
  async list({ prefix, limit, cursor }: KeyQuery): Promise<KeyPage> {
    if (cursor !== undefined && !cursor.startsWith(prefix)) {
      throw new LockOptionsError('cursor', cursor, 'give the cursor of the previous page.');
    }
    await Promise.all([...this.#ownLocks.values()].flatMap(({ removal }) => removal ?? []));
    const root = this.names.lock('');
    const size = Math.min(limit, LONGEST_PAGE);
    const from = cursor === undefined ? {} : { from: `${root}${cursor}\0` };
    const page = await this.#client.run('', [], [range(root + prefix, { isPrefix: true, limit: size + 1, ...from })]);
    const locks = page.ranges[0]!.slice(0, size).map((lock) => ({ key: lock.key.slice(root.length), lock }));
    const fences = locks.map(({ key }) => range(this.names.fence(key)));
    const { ranges } = await this.#client.run('', [], fences);
    const states = await Promise.all(
      locks.map(async ({ key, lock }, index) => ({ key, ...(await this.#toState(key, lock, ranges[index]![0])) })),
    );
    const keys = states.filter(({ locked }) => locked);
    return page.ranges[0]!.length > size ? { keys, cursor: locks.at(-1)!.key } : { keys };
  }

  async forceRelease(key: string, owner?: string): Promise<boolean> {
    await this.#ownLocks.get(key)?.removal;
    const conflicts = new Conflicts(key, 'etcd', this.runtime);
    for (;;) {
      const found = await this.#client.read(key, this.names.lock(key));
      if (!found || (owner !== undefined && toRecord(found).owner !== owner)) return false;
      if (await this.#remove(key, found.value)) return true;
      await conflicts.backOff();
    }
  }

  onRelease(key: string, wake: () => void): () => void {
    return this.#queue.join(key, wake);
  }

  observe(observer: StoreObserver): () => void {
    return this.#client.observe(observer);
  }

  checkHealth(): Promise<StoreHealth> {
    return this.#client.checkHealth(this.names.lock(''));
  }

  async close(): Promise<void> {
    this.#undos.close();
    this.#stopChecks();
    for (const { cancelTimer } of this.#ownLocks.values()) cancelTimer();
    this.#queue.close();
    this.#client.close();
  }

  /** Returns undefined if this owner does not hold the key. */
  async #writeAsOwner(key: string, owner: string, operation: Operation): Promise<Outcome | undefined> {
    const own = this.#findOwned(key, owner);
    if (!own) return undefined;
    const outcome = await this.leases.write(key, [hasValue(this.names.lock(key), own.value)], [operation]);
    return outcome.succeeded ? outcome : undefined;
  }

  /**
   * Deletes the lock of a failed attempt, and tries again until `end`, when the lock expires. If the attempt is still on
   * its way, its token is too low when it arrives.
   */
  #undo(key: string, value: string, token: number, fenceLease: number, end: Deadline): void {
    const [lock, fence] = [this.names.lock(key), this.names.fence(key)];
    const raise = branch([isAbove(fence, toDigits(token - 1))], [], [put(fence, toDigits(token), fenceLease)]);
    const removal = branch([hasValue(lock, value)], [remove(lock)]);
    const send = (): Promise<unknown> =>
      this.leases.write(key, [], [raise, removal]).catch((error: LockUnavailableError) => {
        // If the cluster refuses this for such a reason, it has refused the attempt as well.
        if (!isLeaseMissing(error) && !isPermanent(error)) throw error;
      });
    this.#undos.add(send, end);
  }

  /** Deletes the lock with this value, and returns whether it existed. */
  async #remove(key: string, value: string): Promise<boolean> {
    const lock = this.names.lock(key);
    const success = [remove(lock), readFirst(this.names, key)];
    const { succeeded, isRepeated, ranges } = await this.#client.run(key, [hasValue(lock, value)], success);
    this.#queue.skipDead(key, ranges[0]?.[0]);
    return succeeded || isRepeated;
  }

  /** Remembers a lock of this process, and deletes it when its time is over. */
  #setOwn(lock: Omit<OwnLock, 'cancelTimer' | 'removal'>): void {
    this.#ownLocks.get(lock.key)?.cancelTimer();
    const onEnd = (): void => {
      own.removal = this.#repeatOnFailure(() => this.#remove(own.key, own.value)).catch(() => undefined);
      void own.removal.then(() => this.#forget(own));
    };
    const own: OwnLock = { ...lock, cancelTimer: this.runtime.timers.start(onEnd, lock.end.remaining) };
    this.#ownLocks.set(own.key, own);
  }

  #forget(own: OwnLock): void {
    own.cancelTimer();
    if (this.#ownLocks.get(own.key) === own) this.#ownLocks.delete(own.key);
  }

  #findOwned(key: string, owner: string): OwnLock | undefined {
    const own = this.#ownLocks.get(key);
    return own?.owner === owner && !own.isKept && own.end.remaining > 0 ? own : undefined;
  }

  /** Whether a released key was kept for long enough. Its entry still exists if the process that released it is gone. */
  async #isLeftOver(key: string, lock: KeyValue): Promise<boolean> {
    const { keptUntil, leaseAtEnd } = toRecord(lock);
    if (keptUntil === undefined || keptUntil > this.runtime.clock.wall()) return false;
    // The clock of this process may be ahead.
    return !leaseAtEnd || !(await this.leases.isBefore(leaseAtEnd, key));
  }

  #toRefusal(lock: KeyValue): AcquireResult {
    const { owner, keptUntil } = toRecord(lock);
    const kept = keptUntil === undefined ? {} : ({ released: true, retryAfterMs: this.#msUntil(keptUntil) } as const);
    return { acquired: false, owner, ...kept };
  }

  async #toState(key: string, lock: KeyValue | undefined, fence: KeyValue | undefined): Promise<LockState> {
    const known = fence ? { fencingToken: Number(fence.value) } : {};
    if (!lock || (await this.#isLeftOver(key, lock))) return { locked: false, ...known };
    const { owner, keptUntil } = toRecord(lock);
    const own = this.#ownLocks.get(key);
    const remaining = own?.value === lock.value ? { remainingMs: Math.ceil(own.end.remaining) } : {};
    const kept = keptUntil === undefined ? {} : ({ released: true, remainingMs: this.#msUntil(keptUntil) } as const);
    return { locked: true, ...known, owner, ...remaining, ...kept };
  }

  /** At least 1, because clocks differ, and the key is still taken. */
  #msUntil(time: number): number {
    return Math.max(1, Math.ceil(time - this.runtime.clock.wall()));
  }

  #remember<T>(content: T, forMs: number): string {
    const remembered: Remembered<T> = { content, until: this.runtime.clock.wall() + forMs };
    return JSON.stringify(remembered);
  }

  #recall<T>(found: KeyValue | undefined): T | undefined {
    if (!found) return undefined;
    const { content, until } = JSON.parse(found.value) as Remembered<T>;
    return until > this.runtime.clock.wall() ? content : undefined;
  }
}

function toText(record: LockRecord): string {
  return JSON.stringify(record);
}

function toRecord({ value }: KeyValue): LockRecord {
  return JSON.parse(value) as LockRecord;
}

import { SAME_WAIT } from '../../../../lib/stores/redis/node/arrival-lua.js';
import { hash } from 'node:crypto';
import { WAITING_WRITER_MS } from '../../../../lib/stores/lock-store.js';
import { managerOf } from '../../../../lib/stores/support/owner.js';
import { handOffChannel, releaseChannel } from '../../../../lib/stores/redis/node/key-names.js';
import type { NodeReply, NodeRequest } from '../../../../lib/stores/redis/node/lock-node.js';
import { HAND_OFF_MS, READER_SECRET } from '../../../../lib/stores/redis/node/lua.js';
import { tagOf } from '../../../../lib/stores/redis/node/mark-lua.js';
import { READERS } from '../../../../lib/stores/redis/node/reader-lua.js';
import { formatQueue, indexOf, nameOf, parseQueue, sortedPlace, toStamp } from './model-queue.js';
import type { QueueEntry, Stamp } from './model-queue.js';

export interface ModelSettings {
  readonly retentionMs: number;
  readonly quarantineMs: number;
}

interface Entry<T> {
  readonly value: T;
  readonly expiresAt: number;
}

/** A subscribed connection. Returns whether the server counts it: a replica delivers messages without being counted. */
export type Subscriber = (channel: string, message: string) => boolean;

const QUEUE_MS = 60_000;
const DONE: NodeReply = { status: 'yes', token: 0 };
const REFUSED: NodeReply = { status: 'no', token: 0 };

/**
 * The effects of the Lua scripts on one Redis, in memory. `lock-scripts.spec.ts` and `queue-model.spec.ts` compare it with the scripts on a real server, so the results of the simulations
 * also apply to the scripts.
 *
 * Subclasses in `mutations.ts` override the protected methods to break the protocol.
 */
export class ModelNode {
  protected readonly locks = new Map<string, Entry<string>>();
  protected readonly fences = new Map<string, Entry<number>>();
  readonly #queues = new Map<string, Entry<string>>();
  /** Completed work, by key and name. */
  readonly #marks = new Map<string, Entry<string>>();
  readonly #lastDone = new Map<string, Entry<string>>();
  /** The readers that hold a key, with their ends. Only valid while the lock is `READERS`. */
  readonly #readers = new Map<string, Map<string, number>>();
  /** The last token of a key when an exclusive attempt announced that it waits for readers. */
  readonly #writers = new Map<string, Entry<number>>();
  /** Until when each process waits for the readers of a key. Only valid with the entry in `#writers`. */
  readonly #writerEnds = new Map<string, Map<string, number>>();
  readonly #subscribers = new Set<Subscriber>();
  #markedAt: number | undefined;

  constructor(
    protected readonly settings: ModelSettings,
    /** The wall clock of the server, in whole ms. While it stands still, entries expire only by `expireLock` and `expireFence`. */
    protected readonly clock: () => number,
  ) {}

  serve(request: NodeRequest): NodeReply {
    return this.refuseAsMarked(request) ?? this.#markBeforeRelease(request) ?? this.#serveVerb(request);
  }

  /** Returns the reply to an attempt if the key has one of its marks. */
  protected refuseAsMarked({ key, unlessMarked = [] }: NodeRequest): NodeReply | undefined {
    const marks = unlessMarked.filter((name) => this.isDone(key, name));
    return marks.length > 0 ? { status: 'no', token: 0, marks } : undefined;
  }

  /** Writes the marks of a release. Returns a reply only if the owner does not hold the key. */
  #markBeforeRelease(request: NodeRequest): NodeReply | undefined {
    const { key, owner, marks } = request;
    if (!marks) return undefined;
    if (this.holder(key) !== owner) {
      return this.read(this.#marks, `${key} ${marks[0]!.name}`) === owner ? DONE : this.refuseNonOwner(request);
    }
    for (const { name, rememberForMs } of marks) this.writeMark(key, name, rememberForMs, owner);
    if (request.verb === 'release') this.#wakeAll(key, tagOf(marks[0]!.name));
    return undefined;
  }

  /** @param owner only for a mark that a release has written */
  protected writeMark(key: string, work: string, ms: number, owner = ''): void {
    this.write(this.#marks, `${key} ${work}`, owner, ms);
    this.write(this.#lastDone, key, work, ms);
  }

  #serveVerb(request: NodeRequest): NodeReply {
    switch (request.verb) {
      case 'acquire':
        return this.#acquire(request);
      case 'queue':
        return this.#acquireOrQueue(request);
      case 'leave':
        return this.#leaveQueue(request);
      case 'repair':
        return this.#repair(request);
      case 'ping':
        return this.#remainingQuarantineMs > 0
          ? { status: 'quarantined', remainingMs: this.#remainingQuarantineMs }
          : DONE;
      case 'inspect':
        return this.#inspect(request);
      case 'isDone':
        return this.#findMark(request);
      case 'share':
        return this.#share(request);
      case 'renewShared':
        return this.#renewShared(request);
      case 'unshare':
        return this.#unshare(request);
      case 'announceWriter':
      case 'withdrawWriter':
        return this.#changeWriters(request);
      case 'renew':
      case 'transfer':
      case 'raiseFence':
      case 'release':
      case 'undo':
      case 'markDone':
        if (request.verb === 'undo' && this.holder(request.key) === READERS) return this.#unshare(request);
        if (this.holder(request.key) !== request.owner) return this.refuseNonOwner(request);
        return this[request.verb](request);
    }
  }

  holder(key: string): string | undefined {
    return this.read(this.locks, key);
  }

  fence(key: string): number {
    return this.read(this.fences, key) ?? 0;
  }

  /** The readers that hold the key, in the order of their last requests. */
  readers(key: string): string[] {
    return [...this.#readersOf(key).keys()];
  }

  /** The queue as the script stores it. An empty queue means that there are subscribers, but no waiting attempts. */
  queue(key: string): string | undefined {
    return this.read(this.#queues, key);
  }

  isDone(key: string, work: string): boolean {
    return this.read(this.#marks, `${key} ${work}`) !== undefined;
  }

  /** Returns the ms until the lock expires, or -2 if there is none, like PTTL. */
  remaining(key: string): number {
    return this.holder(key) === undefined ? -2 : this.locks.get(key)!.expiresAt - this.clock();
  }

  /** Returns the ms until the fence expires, or -2 if there is none, like PTTL. */
  fenceRemaining(key: string): number {
    return this.read(this.fences, key) === undefined ? -2 : this.fences.get(key)!.expiresAt - this.clock();
  }

  expireLock(key: string): void {
    this.locks.delete(key);
  }

  expireFence(key: string): void {
    this.fences.delete(key);
  }

  /** Has the effect of FLUSHALL, or of a restart without data. */
  forgetAll(): void {
    this.locks.clear();
    this.fences.clear();
    this.#queues.clear();
    this.#writers.clear();
    this.#marks.clear();
    this.#lastDone.clear();
    this.#markedAt = undefined;
  }

  /** Returns a function with the effect of a restart from a snapshot of this moment. Only for exclusive locks and marks. */
  snapshot(): () => void {
    const [locks, fences, marks] = [[...this.locks], [...this.fences], [...this.#marks]];
    const markedAt = this.#markedAt;
    return () => {
      this.forgetAll();
      for (const [key, entry] of locks) this.locks.set(key, entry);
      for (const [key, entry] of fences) this.fences.set(key, entry);
      for (const [key, entry] of marks) this.#marks.set(key, entry);
      this.#markedAt = markedAt;
    };
  }

  /** Ends the quarantine, as if the node had been running for a long time. */
  endQuarantine(): void {
    this.#markedAt = this.clock() - this.settings.quarantineMs;
  }

  subscribe(subscriber: Subscriber): void {
    this.#subscribers.add(subscriber);
  }

  /** Closes all connections. */
  disconnect(): void {
    this.#subscribers.clear();
  }

  protected nextToken(key: string, proposal: number): number {
    const last = this.read(this.fences, key);
    const min = last === undefined ? (this.clock() - this.settings.retentionMs / 2) * 1000 : last + 1;
    return Math.max(min, proposal);
  }

  protected grant({ key, owner, ttlMs, minToken }: NodeRequest): NodeReply {
    this.write(this.locks, key, owner, ttlMs);
    const granted = this.nextToken(key, minToken);
    // A proposal is a time, so it determines its own retention, even if the clock of the client is behind.
    if (granted === minToken)
      this.write(this.fences, key, granted, this.fenceExpiresAt(granted) + ttlMs - this.clock());
    else this.writeFence(key, granted, ttlMs);
    return { status: 'yes', token: granted };
  }

  protected raiseFence({ key, minToken }: NodeRequest): NodeReply {
    const lastToken = this.fence(key);
    if (lastToken > minToken) return { status: 'no', token: lastToken };
    this.writeFence(key, minToken, Math.max(this.remaining(key), 0));
    return DONE;
  }

  protected transfer({ key, newOwner, ttlMs }: NodeRequest): NodeReply {
    this.write(this.locks, key, newOwner!, ttlMs);
    const fence = this.read(this.fences, key);
    if (fence !== undefined) this.#extendFence(key, fence, ttlMs);
    return { status: 'yes', token: fence ?? 0 };
  }

  protected release({ key, owner, ttlMs, alwaysPublishes }: NodeRequest): NodeReply {
    if (ttlMs === 0) return { status: 'yes', token: this.#handOff(key, owner, alwaysPublishes) };
    this.write(this.locks, key, `released/${owner}`, ttlMs);
    if (this.queue(key) === '') this.#publish(releaseChannel(key), owner);
    else this.#wakeFirst(key);
    return DONE;
  }

  /** Answers a renewal, transfer, `raiseFence`, release, undo or `markDone` whose sender does not hold the lock. */
  protected refuseNonOwner(_request: NodeRequest): NodeReply {
    return REFUSED;
  }

  /** Whether an entry goes before its neighbor in the queue. */
  protected passes(this: void, one: Stamp, other: Stamp): boolean {
    return one.arrival < other.arrival && one.deadline - one.arrival <= (other.deadline - other.arrival) * SAME_WAIT;
  }

  /** A fence is kept until the clock has passed its token by the retention. */
  protected fenceExpiresAt(token: number): number {
    return Math.floor(token / 1000) + this.settings.retentionMs;
  }

  /** Returns when the key is free if no reader renews its lock: when the last one expires. */
  protected endOfReaders(ends: readonly number[]): number {
    return Math.max(...ends);
  }

  /** Returns the readers that still hold the key after one of them has released it. */
  protected remainingReaders(readers: Map<string, number>, owner: string): Map<string, number> {
    readers.delete(owner);
    return readers;
  }

  protected writeFence(key: string, token: number, lockMs: number): void {
    const earliest = this.clock() + this.settings.retentionMs;
    this.write(this.fences, key, token, Math.max(this.fenceExpiresAt(token), earliest) + lockMs - this.clock());
  }

  protected read<T>(entries: Map<string, Entry<T>>, key: string): T | undefined {
    const entry = entries.get(key);
    if (entry && entry.expiresAt > this.clock()) return entry.value;
    entries.delete(key);
    return undefined;
  }

  protected write<T>(entries: Map<string, Entry<T>>, key: string, value: T, ms: number): void {
    entries.set(key, { value, expiresAt: this.clock() + ms });
  }

  private renew({ key, owner, ttlMs }: NodeRequest): NodeReply {
    this.write(this.locks, key, owner, ttlMs);
    const fence = this.read(this.fences, key);
    if (fence !== undefined) this.#extendFence(key, fence, ttlMs);
    return { status: 'yes', token: fence ?? 0 };
  }

  private undo({ key }: NodeRequest): NodeReply {
    this.locks.delete(key);
    return DONE;
  }

  private markDone({ key, work = '', ttlMs }: NodeRequest): NodeReply {
    this.writeMark(key, work, ttlMs);
    return DONE;
  }

  #findMark({ key, work = '' }: NodeRequest): NodeReply {
    if (this.isDone(key, work)) return DONE;
    const remainingMs = this.#remainingQuarantineMs;
    return remainingMs > 0 ? { status: 'quarantined', remainingMs } : REFUSED;
  }

  #acquire(request: NodeRequest): NodeReply {
    const refusal = this.#quarantineReply(request.key);
    if (refusal) return refusal;
    return this.holder(request.key) === undefined ? this.grant(request) : this.#busyReply(request.key);
  }

  #repair({ key, owner, ttlMs, minToken }: NodeRequest): NodeReply {
    if (this.holder(key) !== undefined) return REFUSED;
    this.write(this.locks, key, owner, ttlMs);
    const lastToken = Math.max(this.fence(key), minToken);
    if (lastToken > 0) this.writeFence(key, lastToken, ttlMs);
    return DONE;
  }

  #inspect({ key }: NodeRequest): NodeReply {
    const owner = this.holder(key);
    const lastDone = this.read(this.#lastDone, key);
    const known = { token: this.fence(key), ...(lastDone === undefined ? {} : { lastDone }) };
    if (owner === undefined) return { status: 'no', ...known };
    const readers = this.#readersOf(key).size;
    const state = { owner, remainingMs: this.remaining(key), ...(readers > 0 ? { readers } : {}) };
    return { status: 'yes', ...known, state };
  }

  #share(request: NodeRequest): NodeReply {
    const { key, owner, ttlMs, minToken, queuePlace } = request;
    // Without a token, the request repairs a lock.
    const refusal = minToken > 0 ? this.#quarantineReply(key) : undefined;
    if (refusal) return refusal;
    const isRefused = minToken > 0 && this.read(this.#writers, key) === this.fence(key);
    const holder = this.holder(key);
    const isExclusive = holder !== undefined && holder !== READERS;
    const isHandedOver = isExclusive && holder === queuePlace?.previousOwner;
    const entries = this.#readQueue(key);
    const index = indexOf(entries, queuePlace?.previousOwner);
    if (!isHandedOver && (isExclusive || isRefused)) {
      this.#joinQueue(request, entries, index);
      if (isExclusive) return this.#busyReply(key);
      const remainingMs = this.#writers.get(key)!.expiresAt - this.clock();
      return { status: 'no', token: 0, holder: { owner: READERS, remainingMs } };
    }
    if (index >= 0) this.#writeQueue(key, entries.toSpliced(index, 1));
    this.#writeReaders(key, this.#readersOf(key).set(owner, this.clock() + ttlMs));
    if (holder !== READERS) this.#wakeAll(key, READER_SECRET);
    return { status: 'yes', token: minToken };
  }

  #wakeFirst(key: string): void {
    for (const entry of this.#readQueue(key)) if (this.#wake(entry) > 0) return;
  }

  #wakeAll(key: string, startOfSecret: string): void {
    for (const entry of this.#readQueue(key)) if (entry.secret.startsWith(startOfSecret)) this.#wake(entry);
  }

  #changeWriters({ verb, key, owner }: NodeRequest): NodeReply {
    const isAnnounced = this.read(this.#writers, key) === this.fence(key);
    const ends = isAnnounced ? this.#writerEnds.get(key)! : new Map<string, number>();
    ends.set(managerOf(owner), verb === 'announceWriter' ? this.clock() + WAITING_WRITER_MS : 0);
    const expiresAt = Math.max(...ends.values());
    this.#writerEnds.set(key, ends);
    this.#writers.set(key, { value: this.fence(key), expiresAt });
    if (isAnnounced && expiresAt <= this.clock() && this.queue(key) !== undefined) {
      this.#wakeAll(key, READER_SECRET);
      this.#publish(releaseChannel(key), READERS);
    }
    return DONE;
  }

  #renewShared({ key, owner, ttlMs }: NodeRequest): NodeReply {
    const readers = this.#readersOf(key);
    if (!readers.delete(owner)) return REFUSED;
    this.#writeReaders(key, readers.set(owner, this.clock() + ttlMs));
    return DONE;
  }

  /** Also serves an `undo`, which does not notify waiters. */
  #unshare({ verb, key, owner }: NodeRequest): NodeReply {
    const readers = this.#readersOf(key);
    if (!readers.has(owner)) return REFUSED;
    const remaining = this.remainingReaders(readers, owner);
    if (remaining.size > 0) this.#writeReaders(key, remaining);
    else if (verb === 'undo') this.locks.delete(key);
    else this.#handOff(key, READERS);
    return DONE;
  }

  /** Returns the readers that hold the key now. */
  #readersOf(key: string): Map<string, number> {
    if (this.holder(key) !== READERS) return new Map();
    return new Map([...this.#readers.get(key)!].filter(([, end]) => end > this.clock()));
  }

  #writeReaders(key: string, readers: Map<string, number>): void {
    this.#readers.set(key, readers);
    this.locks.set(key, { value: READERS, expiresAt: this.endOfReaders([...readers.values()]) });
  }

  #acquireOrQueue(request: NodeRequest): NodeReply {
    const { key, owner, queuePlace } = request;
    const refusal = this.#quarantineReply(key);
    if (refusal) return refusal;
    const previousOwner = queuePlace?.previousOwner;
    const [first] = this.#readQueue(key);
    if (this.holder(key) === undefined && first && first.owner !== previousOwner) this.#handOffToFirst(key, owner);
    const entries = this.#readQueue(key);
    const index = indexOf(entries, previousOwner);
    const holder = this.holder(key);
    if (holder !== undefined && holder !== previousOwner) {
      this.#joinQueue(request, entries, index);
      return this.#busyReply(key);
    }
    if (index >= 0) this.#writeQueue(key, entries.slice(index + 1));
    return this.grant(request);
  }

  /** @param index the place of the previous attempt, or -1 */
  #joinQueue({ key, owner, ttlMs, queuePlace }: NodeRequest, entries: QueueEntry[], index: number): void {
    if (!queuePlace) return this.#writeQueue(key, entries);
    const { atFront, arrival, secret } = queuePlace;
    const [replaced] = index >= 0 ? entries.splice(index, 1) : [];
    const stamp = arrival && !atFront ? toStamp(arrival, this.clock(), replaced) : undefined;
    const start = replaced ? index : atFront ? 0 : entries.length;
    const place = stamp ? sortedPlace(entries, start, stamp, this.passes) : start;
    this.#writeQueue(key, entries.toSpliced(place, 0, { owner, stamp, ms: Math.min(ttlMs, HAND_OFF_MS), secret }));
  }

  #leaveQueue({ key, owner }: NodeRequest): NodeReply {
    const entries = this.#readQueue(key);
    const index = indexOf(entries, owner);
    if (index >= 0) this.#writeQueue(key, entries.toSpliced(index, 1));
    const holder = this.holder(key);
    if (holder === owner) this.#handOff(key, owner);
    else if (index === 0 && (holder === undefined || holder.startsWith('released/'))) this.#wakeFirst(key);
    return DONE;
  }

  /** Hands the key to the first waiting attempt, or deletes the lock. Returns how many subscribers learn that it is free. */
  #handOff(key: string, owner: string, alwaysPublishes = false): number {
    const queue = this.queue(key);
    if (queue) this.#handOffToFirst(key, owner);
    else if (queue !== undefined || alwaysPublishes) return this.#notifyRelease(key, owner);
    else this.locks.delete(key);
    return 0;
  }

  /** Skips attempts whose process is no longer subscribed. */
  #handOffToFirst(key: string, releasedBy: string): void {
    const entries = this.#readQueue(key);
    let isHandedOver = false;
    while (entries.length > 0 && !isHandedOver) {
      const first = entries.shift()!;
      this.write(this.locks, key, first.owner, first.ms);
      isHandedOver = this.#wake(first) > 0;
    }
    if (!isHandedOver) return void this.#notifyRelease(key, releasedBy);
    this.#writeQueue(key, entries);
  }

  /** Returns the number of subscribers that the server counts. */
  #wake(entry: QueueEntry): number {
    const message = `${nameOf(entry)}  `;
    return this.#publish(handOffChannel('', entry.owner), message + hash('sha1', message + entry.secret));
  }

  #notifyRelease(key: string, owner: string): number {
    this.locks.delete(key);
    this.#queues.delete(key);
    return this.#publish(releaseChannel(key), owner);
  }

  /** Returns the number of subscribers that the server counts. */
  #publish(channel: string, message: string): number {
    return [...this.#subscribers].filter((subscriber) => subscriber(channel, message)).length;
  }

  #readQueue(key: string): QueueEntry[] {
    return parseQueue(this.queue(key) ?? '');
  }

  #writeQueue(key: string, entries: readonly QueueEntry[]): void {
    this.write(this.#queues, key, formatQueue(entries), QUEUE_MS);
  }

  /** Never shortens the retention. */
  #extendFence(key: string, token: number, lockMs: number): void {
    this.write(this.fences, key, token, Math.max(this.fenceRemaining(key), this.settings.retentionMs + lockMs));
  }

  /** Returns the refusal of a node in quarantine. Undefined if it is not in quarantine. */
  #quarantineReply(key: string): NodeReply | undefined {
    const remainingMs = this.#remainingQuarantineMs;
    if (remainingMs <= 0) return undefined;
    return this.holder(key) === undefined ? { status: 'quarantined', remainingMs } : this.#busyReply(key);
  }

  #busyReply(key: string): NodeReply {
    return { status: 'no', token: 0, holder: { owner: this.holder(key)!, remainingMs: this.remaining(key) } };
  }

  get #remainingQuarantineMs(): number {
    const { quarantineMs } = this.settings;
    if (quarantineMs === 0) return 0;
    this.#markedAt ??= this.clock();
    return Math.min(this.#markedAt + quarantineMs - this.clock(), quarantineMs);
  }
}

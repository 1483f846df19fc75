import { LockOptionsError, LockUnavailableError } from '../../common/errors.js';
import { checkNamespace } from '../../common/lock-key.js';
import { toNodeFailure } from '../../common/node-failure.js';
import { quote } from '../../common/redact.js';
import { realTime, type Runtime } from '../../common/runtime.js';
import { HeldKeys, type HeldKey } from '../support/held-keys.js';
import { tokenAfter, type AcquireResult, type KeyPage, type KeyQuery, type LockState } from '../lock-store.js';
import type { LockStore, QueueEntry, StoreContext, StoreHealth, StoreObserver } from '../lock-store.js';
import { MAX_LOG_ENTRIES, type SharedLogs } from '../support/shared-logs.js';
import { Conflicts } from '../support/conflicts.js';
import { runHourly } from '../support/hourly.js';
import { cleanUp } from './cleanup.js';
import { checkEnsemble } from './health.js';
import {
  encodeRecord,
  lockName,
  readKey,
  takenPath,
  type KeyNode,
  type LockRecord,
  type Remembered,
} from './key-node.js';
import { PathBudget, SESSION_FULL } from './path-budget.js';
import {
  classify,
  create,
  CREATE_TYPE,
  getChildren,
  getData,
  hasCode,
  nodeExists,
  remove,
  setData,
} from './requests.js';
import { ignoreMissing, ServerError, sync, transaction, type Access, type NodeData, type Request } from './requests.js';
import { RootNode } from './root-node.js';
import { Session } from './session.js';
import { WaitQueue, type Place } from './wait-queue.js';
import type { ZooKeeperSettings } from './zookeeper.options.js';

/** A lock of this process. `id.lock` is the path of the node of the key. */
interface HeldNode extends HeldKey {
  /** The path of the node that exists as long as the lock. */
  readonly path: string;
  /** The node of the key, as the grant has written it. */
  readonly granted: KeyNode;
  /** Identifies its paths in the budget. */
  readonly reservation: object;
  record: LockRecord;
}

interface Attempt {
  readonly key: string;
  readonly node: string;
  readonly owner: string;
  readonly ttlMs: number;
  readonly reservation: object;
  place: Place | undefined;
  /** The name of a lock whose creation was not answered. */
  unconfirmed?: string | undefined;
}

type Folder = 'keys' | 'done' | 'logs';
type Refusal = AcquireResult & { readonly acquired: false };

const FOLDERS: readonly Folder[] = ['keys', 'done', 'logs'];
/** The node that says when the next cleanup is due. */
const CLEANUP = 'cleanup';
/** How long a process may take to lock a free key when it is first in the queue. Then the next one tries. */
const FIRST_IN_QUEUE_MS = 100;
const MAX_RELEASED = 1000;
/** How many nodes are read at the same time. */
const BATCH = 500;

/**
 * Locks keys in a ZooKeeper ensemble. A lock is an ephemeral node of the session of its process. This process deletes
 * the node when the ttl ends, and the servers delete all nodes of a session that has ended.
 */
export class ZooKeeperStore implements LockStore {
  readonly #root: string;
  readonly #access: Access;
  readonly #session: Session;
  readonly #held: HeldKeys<HeldNode>;
  readonly #queue: WaitQueue;
  readonly #budget: PathBudget = new PathBudget(() => this.#session.id !== 0n);
  readonly #settings: ZooKeeperSettings;
  /** The nodes of keys that this process has released. Until another process uses such a key, no request has to read it. */
  readonly #released = new Map<string, KeyNode>();
  #cancelCleanup: (() => void) | undefined;

  constructor(
    settings: ZooKeeperSettings,
    { namespace, log }: Pick<StoreContext, 'namespace' | 'log'>,
    private readonly runtime: Runtime,
  ) {
    if (namespace !== undefined) checkNamespace(namespace);
    this.#root = `${settings.path}/fenced-locks${namespace === undefined ? '' : `-${namespace}`}`;
    this.#settings = settings;
    this.#access = settings.credentials ? 'creator' : 'everybody';
    this.#held = new HeldKeys(runtime, (held) => this.#delete(held));
    const listener = {
      holdsLocks: () => this.#held.size > 0,
      onNodeChanged: (path?: string) => this.#queue.wake(path),
      onSessionLost: () => {
        this.#released.clear();
        this.#budget.onSessionLost();
        for (const held of this.#held.loseAll()) this.#budget.free(held.reservation);
        this.#queue.wake();
      },
    };
    const root = new RootNode(this.#root, [...FOLDERS, CLEANUP], this.#access);
    this.#session = new Session(root, settings, listener, realTime(runtime), log);
    this.#queue = new WaitQueue(this.#session, this.#budget, this.#access, runtime.random);
  }

  /** Connects, in the background if no server responds. Throws a `LockOptionsError` if that can never work. */
  async open(): Promise<void> {
    await this.#session.open();
    this.#cancelCleanup = runHourly(this.runtime, () => this.#cleanUp());
  }

  async acquire(key: string, owner: string, ttlMs: number, entry?: QueueEntry): Promise<AcquireResult> {
    const node = this.#pathOf('keys', key);
    const place = this.#queue.findPlace(node, owner, entry);
    const attempt: Attempt = { key, node, owner, ttlMs, place, reservation: {} };
    // Without an answer, this process would not know whether it has to delete the lock.
    const mustFinish = (): boolean => attempt.unconfirmed !== undefined;
    const conflicts = new Conflicts(key, this.#session.name, this.runtime);
    try {
      for (;;) {
        const result = await this.#runFor(key, () => this.#attempt(attempt), mustFinish);
        if (!result?.acquired) this.#budget.free(attempt.reservation);
        if (result) return result;
        await conflicts.backOff();
      }
    } catch (error) {
      if (mustFinish()) this.#budget.abandon(attempt.reservation);
      else this.#budget.free(attempt.reservation);
      throw error;
    }
  }

  /** Returns undefined if the key has changed during the attempt. */
  async #attempt(attempt: Attempt): Promise<AcquireResult | undefined> {
    const { node, owner, place } = attempt;
    if (attempt.unconfirmed !== undefined) await this.#session.request(sync(node));
    const released = place || attempt.unconfirmed !== undefined ? undefined : this.#released.get(node);
    // If it is outdated, the transaction fails, and the next attempt reads the node.
    this.#released.delete(node);
    const found = released ?? (await readKey(this.#session, node));
    if (found.record?.owner === owner && found.locks.some((name) => name === attempt.unconfirmed)) {
      const lock = await this.#find(`${node}/${attempt.unconfirmed}`);
      if (lock?.status.session === this.#session.id) return this.#grant(attempt, found.record, found.version!);
    }
    attempt.unconfirmed = undefined;
    // The call has made another attempt or ended meanwhile, so nobody would delete a node in the queue.
    if (place && place.owner !== owner) return { acquired: false };
    const refusal = this.#toRefusal(found);
    if (place && (refusal || !this.#queue.isTurnOf(place, found))) {
      if (this.#queue.reserve(place)) {
        const isQueued = await this.#queue.wait(place, found, !refusal);
        return isQueued
          ? { ...(refusal ?? { acquired: false, retryAfterMs: FIRST_IN_QUEUE_MS }), queued: true }
          : undefined;
      }
      // The call waits outside of the queue, and asks again after a pause.
      this.#queue.forget(node, owner);
      attempt.place = undefined;
    }
    return refusal ?? this.#create(attempt, found);
  }

  async #create(attempt: Attempt, { record: last, version, waiters }: KeyNode): Promise<AcquireResult | undefined> {
    const { key, node, owner, place, reservation } = attempt;
    if (version !== undefined && !Number.isSafeInteger(last?.token)) {
      throw new Error('the node of the key has no token, so another program may have written it');
    }
    const token = tokenAfter(last?.token ?? 0, this.runtime.clock.wall());
    const record: LockRecord = { token, owner, ...(last?.lastDone ? { lastDone: last.lastDone } : {}) };
    const data = encodeRecord(record, this.#session.time);
    const places = place ? waiters.filter((name) => name.startsWith(place.name)) : [];
    const paths = [`${node}/${lockName(record)}`, takenPath(node)];
    if (!this.#budget.reserveLock(reservation, paths)) {
      const causes = [toNodeFailure(this.#session.name, { reason: SESSION_FULL })];
      throw new LockUnavailableError(key, causes, `Lock ${quote(key)} is unavailable: ${SESSION_FULL}.`);
    }
    attempt.unconfirmed = lockName(record);
    const isCreated = await this.#run(
      last ? setData(node, data, version) : this.#createNode(node, data),
      ...paths.map((path) => create(path, '', 'ephemeral', this.#access)),
      ...places.map((name) => remove(`${node}/${name}`)),
    ).catch((error: unknown) => {
      // A refusal has created nothing.
      if (error instanceof ServerError || error instanceof LockOptionsError) attempt.unconfirmed = undefined;
      throw error;
    });
    attempt.unconfirmed = undefined;
    return isCreated ? this.#grant(attempt, record, last ? version! + 1 : 0) : undefined;
  }

  #grant({ key, node, owner, ttlMs, reservation }: Attempt, record: LockRecord, version: number): AcquireResult {
    this.#queue.forget(node, owner);
    // An earlier lock of this process can have been released by force.
    const replaced = this.#held.find(node);
    if (replaced) this.#budget.free(replaced.reservation);
    const granted = { record, version, locks: [], waiters: [] };
    const path = `${node}/${lockName(record)}`;
    this.#held.add({ key, id: { lock: node }, owner, path, granted, record, reservation }, ttlMs);
    return { acquired: true, fencingToken: record.token };
  }

  async renew(key: string, owner: string, ttlMs: number): Promise<boolean> {
    const held = this.#findOwned(key, owner);
    if (!held) return false;
    // The session keeps the lock, but another process can have released it by force.
    const found = await this.#runFor(key, () => this.#find(held.path));
    if (this.#findOwned(key, owner) !== held) return false;
    if (found) this.#held.renew(held, ttlMs);
    else {
      this.#held.remove(held);
      this.#budget.free(held.reservation);
    }
    return found !== undefined;
  }

  async release(key: string, owner: string, keepForMs = 0): Promise<boolean> {
    const held = this.#findOwned(key, owner);
    if (!held) return false;
    this.#held.remove(held);
    return this.#delete(held, keepForMs);
  }

  /** Deletes the node of a lock. Returns false if it did not exist. */
  async #delete({ key, id, path, granted, record, reservation }: HeldNode, keepForMs = 0): Promise<boolean> {
    const { time } = this.#session;
    const kept = { ...record, keptUntil: time + keepForMs };
    const requests = [
      remove(path),
      remove(takenPath(id.lock)),
      ...(keepForMs > 0 ? [setData(id.lock, encodeRecord(kept, time))] : []),
    ];
    let tries = 0;
    const deleteNode = (): Promise<boolean> => {
      tries++;
      return this.#run(...requests);
    };
    const isDeleted = await this.#runFor(key, deleteNode, () => true).catch((error: unknown) => {
      this.#budget.abandon(reservation);
      throw error;
    });
    this.#budget.free(reservation);
    if (isDeleted && keepForMs === 0 && record === granted.record) {
      if (this.#released.size >= MAX_RELEASED) this.#released.clear();
      this.#released.set(id.lock, granted);
    }
    // An earlier try can have deleted it, although its answer was lost.
    return isDeleted || tries > 1;
  }

  async raiseFence(key: string, owner: string, fencingToken: number): Promise<boolean> {
    const held = this.#findOwned(key, owner);
    if (!held || held.record.token > fencingToken) return false;
    held.record = { ...held.record, token: fencingToken };
    return this.#runFor(key, () => this.#run(...this.#writeRecord(held)));
  }

  async markDone(key: string, owner: string, work: string, rememberForMs: number): Promise<boolean> {
    const held = this.#findOwned(key, owner);
    if (!held) return false;
    const lastDone = { content: work, until: this.#session.time + rememberForMs };
    held.record = { ...held.record, lastDone };
    const [path, data] = [this.#pathOf('done', key, work), JSON.stringify(lastDone)];
    return this.#runFor(key, async () => {
      const creation = this.#createNode(path, data);
      // The mark can exist already. Then the transaction fails as a whole. The cleanup can delete an old mark meanwhile.
      for (const write of [creation, setData(path, data), creation]) {
        if (await this.#run(...this.#writeRecord(held), write)) return true;
      }
      return false;
    });
  }

  isDone(key: string, work: string): Promise<boolean> {
    const path = this.#pathOf('done', key, work);
    return this.#runFor(key, async () => {
      await this.#session.request(sync(path));
      return this.#recall(await this.#find(path)) !== undefined;
    });
  }

  appendToLog(log: string, entry: string, keepForMs: number): Promise<void> {
    return this.appendAllToLog(log, [entry], keepForMs);
  }

  /** @internal */
  appendAllToLog(log: string, added: readonly string[], keepForMs: number): Promise<void> {
    const path = this.#pathOf('logs', log);
    return this.#runFor(log, async () => {
      const conflicts = new Conflicts(log, this.#session.name, this.runtime);
      for (;;) {
        const found = await this.#find(path);
        const entries = [...(this.#recall<readonly string[]>(found) ?? []), ...added].slice(-MAX_LOG_ENTRIES);
        const data = JSON.stringify({ content: entries, until: this.#session.time + keepForMs });
        if (await this.#run(found ? setData(path, data, found.status.version) : this.#createNode(path, data))) return;
        await conflicts.backOff();
      }
    });
  }

  readLogs(wanted?: readonly string[]): Promise<SharedLogs> {
    return this.#runFor('', async () => {
      const names = wanted ?? (await this.#session.request(getChildren(this.#pathOf('logs')))).map(decodeURIComponent);
      const read = async (log: string): Promise<[string, readonly string[] | undefined]> => {
        return [log, this.#recall(await this.#find(this.#pathOf('logs', log)))];
      };
      const logs = await Promise.all(names.map(read));
      return new Map(logs.filter((log): log is [string, readonly string[]] => log[1] !== undefined));
    });
  }

  async inspect(key: string): Promise<LockState> {
    const node = this.#pathOf('keys', key);
    const found = await this.#runFor(key, () => readKey(this.#session, node));
    const { record, waiters } = found;
    if (!record) return { locked: false };
    const { token, owner, lastDone } = record;
    const known = {
      fencingToken: token,
      ...(lastDone && lastDone.until > this.#session.time ? { lastDone: lastDone.content } : {}),
    };
    const refusal = this.#toRefusal(found);
    if (!refusal) return { locked: false, ...known };
    const { released, retryAfterMs = this.#held.findOwned(node, owner)?.lease.remaining } = refusal;
    return {
      locked: true,
      ...known,
      owner,
      waiters: waiters.length,
      ...(retryAfterMs === undefined ? {} : { remainingMs: Math.ceil(retryAfterMs) }),
      ...(released ? { released } : {}),
    };
  }

  /** Lists the keys in order. The cursor is the last key that was read. */
  async list({ prefix, limit, cursor }: KeyQuery): Promise<KeyPage> {
    const names = await this.#runFor('', () => this.#session.request(getChildren(this.#pathOf('keys'))));
    const isWanted = (key: string): boolean => key.startsWith(prefix) && (cursor === undefined || key > cursor);
    const found = names.map(decodeURIComponent).filter(isWanted).sort();
    const batch = found.slice(0, BATCH);
    const states = await Promise.all(batch.map(async (key) => ({ key, ...(await this.inspect(key)) })));
    const locked = states.filter((state) => state.locked);
    const keys = locked.slice(0, limit);
    if (locked.length > limit) return { keys, cursor: keys.at(-1)!.key };
    return found.length > BATCH ? { keys, cursor: batch.at(-1)! } : { keys };
  }

  forceRelease(key: string, owner?: string): Promise<boolean> {
    const node = this.#pathOf('keys', key);
    return this.#runFor(key, async () => {
      await this.#session.request(sync(node));
      const conflicts = new Conflicts(key, this.#session.name, this.runtime);
      for (;;) {
        const found = await readKey(this.#session, node);
        const { record, version, locks } = found;
        if (!record || !this.#toRefusal(found) || (owner ?? record.owner) !== record.owner) return false;
        const free = encodeRecord({ ...record, keptUntil: 0 }, this.#session.time);
        const release =
          locks.length === 0 ? [setData(node, free, version)] : locks.map((name) => remove(`${node}/${name}`));
        if (await this.#run(...release)) return true;
        await conflicts.backOff();
      }
    });
  }

  leaveQueue(key: string, owner: string): void {
    this.#queue.leave(this.#pathOf('keys', key), owner);
  }

  onLoss(key: string, owner: string, lost: () => void): () => void {
    return this.#held.onLoss(this.#pathOf('keys', key), owner, lost);
  }

  sessionRemainingMs(): number {
    return this.#session.remainingMs;
  }

  observe(observer: StoreObserver): () => void {
    return this.#session.reachability.observe(observer);
  }

  checkHealth(): Promise<StoreHealth> {
    return checkEnsemble(this.#session, this.#probe(), this.#settings, realTime(this.runtime));
  }

  /** Creates and deletes a node in one transaction. Like a lock, that needs a quorum, the rights and room in the quota. */
  async #probe(): Promise<void> {
    if (this.#budget.isFull) throw new Error(SESSION_FULL);
    // The name of a key never has a dot.
    const path = `${this.#pathOf('keys')}/.health`;
    const requests = [this.#createNode(path, ''), remove(path)];
    // The first try repairs a missing folder.
    const send = async (): Promise<unknown> =>
      (await this.#run(...requests)) || this.#session.request(transaction(requests));
    const { id } = this.#session;
    await send().catch((error: unknown) => {
      // This process has given the session up, as after a blocked event loop. That says nothing about the servers.
      if (id === 0n || id === this.#session.id) throw error;
      return send();
    });
  }

  clockCorrection(): number {
    return this.#session.clock.correctionMs;
  }

  async close(): Promise<void> {
    this.#cancelCleanup?.();
    await this.#session.close();
  }

  #findOwned(key: string, owner: string): HeldNode | undefined {
    return this.#held.findOwned(this.#pathOf('keys', key), owner);
  }

  /** Returns why the key can't be locked, or undefined if it is free. */
  #toRefusal({ record, locks }: KeyNode): Refusal | undefined {
    if (!record) return undefined;
    const { owner, keptUntil = 0 } = record;
    if (locks.length > 0) return { acquired: false, owner };
    const retryAfterMs = Math.ceil(keptUntil - this.#session.time);
    return retryAfterMs > 0 ? { acquired: false, owner, released: true, retryAfterMs } : undefined;
  }

  /** Writes the record of a lock, if its node still exists. */
  #writeRecord({ id, path, record }: HeldNode): Request[] {
    return [nodeExists(path), setData(id.lock, encodeRecord(record, this.#session.time))];
  }

  #createNode(path: string, data: string): Request {
    return create(path, data, 'persistent', this.#access);
  }

  /** Runs all requests or none. Returns false if that is impossible, because a node exists, is missing or has changed. */
  async #run(...requests: readonly Request[]): Promise<boolean> {
    try {
      await this.#session.request(transaction(requests));
      return true;
    } catch (error) {
      // The folder of a new node may have been deleted.
      if (hasCode(error, 'NO_NODE') && requests.some(({ type }) => type === CREATE_TYPE)) {
        await this.#session.repairRoot();
      }
      if (hasCode(error, 'NO_NODE', 'NODE_EXISTS', 'BAD_VERSION')) return false;
      throw error;
    }
  }

  #find(path: string): Promise<NodeData | undefined> {
    return this.#session.request(getData(path)).catch(ignoreMissing);
  }

  #recall<T>(found: NodeData | undefined): T | undefined {
    const remembered = found && (JSON.parse(found.data) as Remembered<T>);
    return remembered && remembered.until > this.#session.time ? remembered.content : undefined;
  }

  /**
   * Repeats `callback` if the connection breaks. Rejects with a `LockUnavailableError` if no server responds. While
   * `mustFinish` returns true, it waits for a server instead, until the session has ended.
   */
  async #runFor<T>(key: string, callback: () => Promise<T>, mustFinish = (): boolean => false): Promise<T> {
    try {
      return await this.#session.untilAnswered(callback, mustFinish);
    } catch (error) {
      if (error instanceof LockUnavailableError) throw error;
      throw new LockUnavailableError(key, [toNodeFailure(this.#session.name, classify(error))]);
    }
  }

  #pathOf(folder: Folder, ...names: readonly string[]): string {
    return [this.#root, folder, ...(names.length > 0 ? [names.map(toName).join(':')] : [])].join('/');
  }

  #cleanUp(): Promise<void> {
    // Some process deletes nodes after a day. A new node can have the same version.
    this.#released.clear();
    const folders = FOLDERS.map((folder) => this.#pathOf(folder));
    return cleanUp(this.#session, `${this.#root}/${CLEANUP}`, folders);
  }
}

/** Names of nodes must not contain slashes and control characters, or consist of dots. */
function toName(text: string): string {
  return encodeURIComponent(text).replaceAll('.', '%2E');
}

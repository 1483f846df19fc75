import { semaphoreOf } from '../../common/lock-key.js';
import type { Runtime } from '../../common/runtime.js';
import type { HeldLock, HolderRelease } from '../holding/held-lock.js';
import type { Completion } from '../holding/marked-release.js';
import type { LockEventReporter } from '../lock-events.js';
import type { LockSettings } from '../lock.options.js';
import type { Shutdown } from '../shutdown/shutdown.js';
import type { TaskGroup } from '../shutdown/task-group.js';
import type { Keeper } from './keeper.js';
import { saveUnderNewLock, type MarkerContext, type PendingMarker } from './pending-marker.js';
import { ReentryTurns } from '../holding/reentry-turns.js';

export interface KeepingContext extends MarkerContext {
  readonly runtime: Runtime;
  readonly shutdown: Shutdown;
  readonly reporter: LockEventReporter;
  /** The locks that have lasted beyond their work. */
  readonly keptLocks: WeakSet<HeldLock>;
  /** The keys whose keeper has ended, until they are free. */
  readonly releasing: Map<string, Promise<unknown>>;
}

interface KeptKey {
  readonly lock: HeldLock;
  /** Whether it is lent only to calls that have the keeper itself. */
  isReserved: boolean;
  /** How many borrowers have had their turn. */
  turnCount: number;
}

/** A call that asks the store for keys which it would rather borrow. */
interface KeyWaiter {
  /** Rises with each call. */
  readonly id: number;
  readonly notify: () => void;
}

/** The keys of one manager that one keeper has, and the markers that wait for its success. */
export class KeptKeys {
  /** For the calls that borrow these keys. */
  readonly turns: ReentryTurns;
  /** By the key that a call asks for, which for a slot is that of its semaphore. */
  readonly #keys = new Map<string, KeptKey>();
  readonly #olderThanSnapshot = new WeakSet<HeldLock>();
  readonly #releases = new Map<HeldLock, HolderRelease>();
  readonly #markers: PendingMarker[] = [];
  /** By each name of their work, with the first key and with all keys, because an import can have thousands. */
  readonly #markersByName = new Map<string, PendingMarker[]>();
  readonly #waitersByKey = new Map<string, Set<KeyWaiter>>();
  #lastWaiterId = 0;
  #group: TaskGroup | undefined;

  constructor(
    readonly keeper: Keeper,
    private readonly context: KeepingContext,
  ) {
    this.turns = new ReentryTurns(context.runtime);
    keeper.onEnd(() => this.#end());
  }

  /** The group of the call whose lock came last. */
  get group(): TaskGroup | undefined {
    return this.#group;
  }

  /** The lock that it has had for the longest time. */
  get firstLock(): HeldLock | undefined {
    return this.#keys.values().next().value?.lock;
  }

  lockOf(key: string): HeldLock | undefined {
    const lock = this.#keys.get(key)?.lock;
    return this.keeper.isOpen && lock && !lock.loss && !lock.isReleased ? lock : undefined;
  }

  isReserved(key: string): boolean {
    return this.#keys.get(key)?.isReserved === true;
  }

  /** From now on, these keys are lent only to calls that have the keeper itself. */
  reserve(keys: readonly string[]): void {
    for (const kept of this.#find(keys)) kept.isReserved = true;
  }

  isOlderThanSnapshot(lock: HeldLock): boolean {
    return this.#olderThanSnapshot.has(lock);
  }

  /** For a lock that was held before the first statement of the keeper, whether it keeps that lock or not. */
  noteBeforeSnapshot(lock: HeldLock): void {
    this.#olderThanSnapshot.add(lock);
  }

  /** Rises each time a borrower of one of these keys gets its turn. */
  countTurns(keys: readonly string[]): number {
    return this.#find(keys).reduce((sum, { turnCount }) => sum + turnCount, 0);
  }

  turnTaken(keys: readonly string[]): void {
    for (const kept of this.#find(keys)) kept.turnCount++;
  }

  /** Lets calls borrow the keys of a lock, without delaying its release. */
  lend(lock: HeldLock, group: TaskGroup, reservedKeys: readonly string[] = []): void {
    this.#group = group;
    const keys = lock.slots === undefined ? lock.keys : lock.keys.map(semaphoreOf);
    for (const key of keys)
      if (this.#keys.get(key)?.lock !== lock) this.#keys.set(key, { lock, isReserved: false, turnCount: 0 });
    this.reserve(reservedKeys);
    const waiters = new Set(keys.flatMap((key) => [...(this.#waitersByKey.get(key) ?? [])]));
    // The calls take their turns in the order of these notifications.
    for (const { notify } of [...waiters].sort((one, other) => one.id - other.id)) notify();
  }

  /** The lock lasts until the end of the keeper, unless `maxHold`, a shutdown or a fault ends it before. */
  keep(lock: HeldLock, group: TaskGroup, reservedKeys: readonly string[] = []): void {
    if (!this.keeper.isOpen || lock.hasEnded) return;
    if (this.#releases.has(lock)) return this.reserve(reservedKeys);
    this.context.keptLocks.add(lock);
    this.#releases.set(lock, lock.addHolder());
    // A shutdown waits for the release, also of a lost lock.
    if (!this.keeper.awaitsRelease) lock.watchLoss(() => void Promise.resolve().then(() => this.#release(lock)));
    this.lend(lock, group, reservedKeys);
  }

  /** Calls `listener` when one of these keys can be borrowed. Returns a function that removes it. */
  onLent(keys: readonly string[], listener: () => void): () => void {
    const waiter = { id: ++this.#lastWaiterId, notify: listener };
    for (const key of keys) this.#waitersByKey.getOrInsertComputed(key, () => new Set()).add(waiter);
    return () => {
      for (const key of keys) {
        const waiters = this.#waitersByKey.get(key);
        waiters?.delete(waiter);
        if (waiters?.size === 0) this.#waitersByKey.delete(key);
      }
    };
  }

  addMarker(marker: PendingMarker): void {
    const { lock, settings } = marker;
    this.#markers.push(marker);
    for (const name of [...namesOf(lock.key, settings), ...namesOf(lock.keys, settings)])
      this.#markersByName.getOrInsert(name, []).push(marker);
  }

  /** Whether the keeper has this work already, although the store has no marker yet. */
  hasDone(keys: readonly string[], settings: LockSettings): boolean {
    const names = namesOf(settings.usesFirstKeyOnly ? keys[0]! : keys, settings);
    return names.some((name) => this.#markersByName.get(name)?.some(({ isUndone }) => !isUndone));
  }

  #find(keys: readonly string[]): KeptKey[] {
    return keys.flatMap((key) => this.#keys.get(key) ?? []);
  }

  async #end(): Promise<void> {
    const { releasing } = this.context;
    const keys = this.keeper.awaitsRelease ? [] : [...this.#keys.keys()];
    const { promise: repeated, resolve: onRepeat } = Promise.withResolvers<void>();
    const saved = this.#saveAndRelease(onRepeat);
    // The caller of a commit doesn't wait for an outage. Its markers follow in the background, under their keys.
    const released = this.keeper.awaitsRelease ? saved : Promise.race([saved, repeated]);
    for (const key of keys) releasing.set(key, released);
    await released;
    for (const key of keys) if (releasing.get(key) === released) releasing.delete(key);
  }

  async #saveAndRelease(onRepeat: () => void): Promise<void> {
    const markers = this.#markers.filter(({ isDue }) => isDue);
    const only = markers.length === 1 ? markers[0] : undefined;
    if (only?.completion && only.lock.endsWithNextRelease) {
      await this.#release(only.lock, { ...only.completion, onRepeat });
    } else {
      const byKey = Map.groupBy(markers, ({ lock }) => lock.key);
      await Promise.all(Array.from(byKey.values(), (ofOneKey) => this.#save(ofOneKey, onRepeat)));
    }
    await Promise.all([...this.#releases.keys()].map((lock) => this.#release(lock)));
  }

  /** @param markers those with the same first key */
  async #save(markers: readonly PendingMarker[], onRepeat: () => void): Promise<void> {
    const { context } = this;
    const { lock } = markers[0]!;
    const holder = this.#keys.get(lock.key)?.lock ?? lock;
    // A keeper that awaits the release fails with that loss, so its work doesn't count.
    if (holder.loss && !this.keeper.awaitsRelease) {
      const saved = this.#release(holder).then(() => saveUnderNewLock(context, markers, onRepeat));
      context.shutdown.waitFor(saved);
      await saved;
    } else {
      await Promise.all(markers.map((marker) => marker.save(context, holder, onRepeat)));
    }
  }

  async #release(lock: HeldLock, completion?: Completion): Promise<void> {
    const release = this.#releases.get(lock);
    this.#releases.delete(lock);
    await release?.(completion);
  }
}

function namesOf(keys: string | readonly string[], { once, aliases = [] }: LockSettings): string[] {
  return [once, ...aliases].map((name) => JSON.stringify([keys, name]));
}

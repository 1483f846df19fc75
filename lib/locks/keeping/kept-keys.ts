import { semaphoreOf } from '../../common/lock-key.js';
import type { Runtime } from '../../common/runtime.js';
import type { HeldLock, HeldLockContext, HolderRelease } from '../holding/held-lock.js';
import type { Completion } from '../holding/marked-release.js';
import type { LockEventReporter } from '../lock-events.js';
import type { LockWarnings } from '../lock-warnings.js';
import type { LockSettings } from '../lock.options.js';
import type { Shutdown } from '../shutdown/shutdown.js';
import type { TaskGroup } from '../shutdown/task-group.js';
import type { Keeper, KeptWork } from './keeper.js';
import { ReentryTurns } from '../holding/reentry-turns.js';

/** The completion marker of work that has ended. The last of its keepers saves it, unless one of them has undone the work. */
export class PendingMarker {
  readonly #work: readonly KeptWork[];

  /**
   * @param lock the lock of the work, whose keys are kept
   * @param completion set if the release of that lock can save the marker
   */
  constructor(
    readonly lock: HeldLock,
    readonly settings: LockSettings,
    readonly completion: Completion | undefined,
    private readonly keepers: readonly Keeper[],
  ) {
    this.#work = keepers.map((keeper) => keeper.workEnded());
  }

  get isUndone(): boolean {
    return this.#work.some(({ isUndone }) => isUndone);
  }

  get isDue(): boolean {
    return !this.isUndone && !this.keepers.some(({ isOpen }) => isOpen);
  }
}

export interface KeepingContext {
  readonly runtime: Runtime;
  readonly holding: HeldLockContext;
  readonly shutdown: Shutdown;
  readonly reporter: LockEventReporter;
  readonly warnings: LockWarnings;
  /** The locks that have lasted beyond their work. */
  readonly keptLocks: WeakSet<HeldLock>;
  /** The keys whose keeper has ended, until they are free. */
  readonly releasing: Map<string, Promise<unknown>>;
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
  readonly #locks = new Map<string, HeldLock>();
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
    return this.#locks.values().next().value;
  }

  lockOf(key: string): HeldLock | undefined {
    const lock = this.#locks.get(key);
    return this.keeper.isOpen && lock && !lock.loss && !lock.isReleased ? lock : undefined;
  }

  /** Lets calls borrow the keys of a lock, without delaying its release. */
  lend(lock: HeldLock, group: TaskGroup): void {
    this.#group = group;
    const keys = lock.slots === undefined ? lock.keys : lock.keys.map(semaphoreOf);
    for (const key of keys) this.#locks.set(key, lock);
    const waiters = new Set(keys.flatMap((key) => [...(this.#waitersByKey.get(key) ?? [])]));
    // The calls take their turns in the order of these notifications.
    for (const { notify } of [...waiters].sort((one, other) => one.id - other.id)) notify();
  }

  /** The lock lasts until the end of the keeper, unless `maxHold`, a shutdown or a fault ends it before. */
  keep(lock: HeldLock, group: TaskGroup): void {
    if (!this.keeper.isOpen || this.#releases.has(lock) || lock.hasEnded) return;
    this.context.keptLocks.add(lock);
    this.#releases.set(lock, lock.addHolder());
    // A shutdown waits for the release, also of a lost lock.
    if (!this.keeper.awaitsRelease) lock.watchLoss(() => void Promise.resolve().then(() => this.#release(lock)));
    this.lend(lock, group);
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

  async #end(): Promise<void> {
    const { releasing } = this.context;
    const keys = this.keeper.awaitsRelease ? [] : [...this.#locks.keys()];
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
    if (only?.completion && only.lock.endsWithNextRelease)
      await this.#release(only.lock, { ...only.completion, onRepeat });
    else await Promise.all(markers.map((marker) => this.#save(marker, onRepeat)));
    await Promise.all([...this.#releases.keys()].map((lock) => this.#release(lock)));
  }

  async #save({ lock, settings }: PendingMarker, onRepeat: () => void): Promise<void> {
    const { holding, warnings } = this.context;
    const holder = this.#locks.get(lock.key) ?? lock;
    try {
      if (!(await holding.completedWork.add(holder, settings.once!, settings, lock.keys, onRepeat)))
        holder.abort('taken');
      if (holder.loss) throw holder.loss;
    } catch (error) {
      warnings.notMarked(lock, error);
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

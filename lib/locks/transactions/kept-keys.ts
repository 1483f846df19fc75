import type { Runtime } from '../../common/runtime.js';
import type { CompletedWork } from '../completed-work.js';
import type { HeldLock } from '../holding/held-lock.js';
import { ReentryTurns } from '../holding/reentry-turns.js';
import type { LockWarnings } from '../lock-warnings.js';
import type { LockSettings } from '../lock.options.js';
import type { TransactionWatch, UncommittedWork } from './transaction-watch.js';

/** The completion marker of work that waits for its commit. */
interface Marker {
  /** The lock of the work. Its keys are kept. */
  readonly lock: HeldLock;
  readonly settings: LockSettings;
  readonly work: UncommittedWork;
}

export interface KeepingContext {
  readonly runtime: Runtime;
  readonly completedWork: CompletedWork;
  readonly warnings: LockWarnings;
  /** The keys whose transaction has ended, until they are free. */
  readonly releasing: Map<string, Promise<unknown>>;
}

/** The keys of one manager that one transaction keeps, and the markers that it saves after its commit. */
export class KeptKeys {
  /** For the calls of the transaction that use these keys. */
  readonly turns: ReentryTurns;
  readonly #locks = new Map<string, HeldLock>();
  readonly #releases = new Map<HeldLock, () => Promise<boolean>>();
  readonly #markers: Marker[] = [];
  /** By the first key and each name of their work, because an import can have thousands. */
  readonly #markersByName = new Map<string, Marker[]>();
  readonly #waiters = new Set<() => void>();

  constructor(
    readonly watch: TransactionWatch,
    private readonly context: KeepingContext,
  ) {
    this.turns = new ReentryTurns(context.runtime);
    watch.onEnd(() => this.#end());
  }

  lockOf(key: string): HeldLock | undefined {
    const lock = this.#locks.get(key);
    return lock && !lock.loss && !lock.isReleased ? lock : undefined;
  }

  /** The lock lasts until the end of the transaction, unless `maxHold`, a shutdown or a fault ends it before. */
  keep(lock: HeldLock): void {
    if (!this.watch.isOpen || this.#releases.has(lock) || lock.hasEnded) return;
    this.#releases.set(lock, lock.addHolder());
    for (const key of lock.keys) this.#locks.set(key, lock);
    // A transaction may never end, and a shutdown waits for the release.
    lock.watchLoss(() => void Promise.resolve().then(() => this.#release(lock)));
    for (const notify of [...this.#waiters]) notify();
  }

  /** Calls `listener` when further keys are kept. Returns a function that removes it. */
  onKept(listener: () => void): () => void {
    this.#waiters.add(listener);
    return () => void this.#waiters.delete(listener);
  }

  markAfterCommit(lock: HeldLock, settings: LockSettings): void {
    const marker = { lock, settings, work: this.watch.workEnded() };
    this.#markers.push(marker);
    for (const name of namesOf(lock.key, settings)) {
      this.#markersByName.set(name, [...(this.#markersByName.get(name) ?? []), marker]);
    }
  }

  /** Whether the transaction has this work already, although the store has no marker yet. */
  hasDone(keys: readonly string[], settings: LockSettings): boolean {
    const isSame = ({ lock, work }: Marker): boolean =>
      !work.isUndone && (settings.usesFirstKeyOnly === true || JSON.stringify(lock.keys) === JSON.stringify(keys));
    return namesOf(keys[0]!, settings).some((name) => this.#markersByName.get(name)?.some(isSame));
  }

  async #end(): Promise<void> {
    const { releasing } = this.context;
    const keys = [...this.#locks.keys()];
    const released = this.#saveMarkers().then(() =>
      Promise.all([...this.#releases.keys()].map((lock) => this.#release(lock))),
    );
    for (const key of keys) releasing.set(key, released);
    await released;
    for (const key of keys) if (releasing.get(key) === released) releasing.delete(key);
  }

  #saveMarkers(): Promise<unknown> {
    const saved = this.#markers.filter(({ work }) => !work.isUndone);
    return Promise.all(saved.map((marker) => this.#save(marker)));
  }

  async #save({ lock, settings }: Marker): Promise<void> {
    const { completedWork, warnings } = this.context;
    const holder = this.#locks.get(lock.key) ?? lock;
    const { keys, key, ttlMs, mode } = lock;
    const stored = {
      keys,
      key,
      ttlMs,
      mode,
      owner: ownerOf(holder, key),
      owners: undefined,
      get hasEnded(): boolean {
        return holder.hasEnded;
      },
    };
    try {
      if (!(await completedWork.add(stored, settings.once!, settings))) holder.abort('taken');
      if (holder.loss) throw holder.loss;
    } catch (error) {
      warnings.notMarked(lock, error);
    }
  }

  async #release(lock: HeldLock): Promise<void> {
    const release = this.#releases.get(lock);
    this.#releases.delete(lock);
    await release?.();
  }
}

export function ownerOf({ keys, owner, owners }: HeldLock, key: string): string {
  return owners?.[keys.indexOf(key)] ?? owner;
}

function namesOf(key: string, { once, aliases = [] }: LockSettings): string[] {
  return [once, ...aliases].map((name) => JSON.stringify([key, name]));
}

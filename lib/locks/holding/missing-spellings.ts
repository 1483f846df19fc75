import { semaphoreOf } from '../../common/lock-key.js';
import type { LockSettings } from '../lock.options.js';
import type { HeldLock } from './held-lock.js';

type Acquire = (keys: readonly [string], settings: LockSettings) => Promise<HeldLock>;

/** For each outer lock, the further spellings that its re-entered calls hold at the moment. */
const heldInside = new WeakMap<HeldLock, Map<string, HeldLock>>();

/**
 * The other spelling of the keys, for a template that re-enters a lock on only one of them. Code by hand locks only the
 * spelling that it has written. Calls inside of this one share them.
 */
export class MissingSpellings {
  readonly #releases: (() => Promise<unknown>)[] = [];

  private constructor(
    private readonly outer: HeldLock,
    private readonly keys: readonly string[],
    private readonly acquireKey: (key: string) => Promise<HeldLock>,
  ) {}

  /** Returns undefined if `outer` has all spellings of the keys. */
  static missingIn(outer: HeldLock, settings: LockSettings, acquire: Acquire): MissingSpellings | undefined {
    if (!settings.spellings) return undefined;
    const held = outer.slots === undefined ? outer.keys : outer.keys.map(semaphoreOf);
    const { plain, encoded } = settings.spellings;
    const missing = [...new Set([...plain, ...encoded])].filter((key) => !held.includes(key));
    // The options of the outer lock say how long the work may last.
    const request = { ...settings, autoRenew: true, maxHoldMs: Number.POSITIVE_INFINITY };
    return missing.length > 0 ? new MissingSpellings(outer, missing, (key) => acquire([key], request)) : undefined;
  }

  /** Call this when the call has its turn. `release` must follow, also after an error. */
  async acquire(): Promise<void> {
    const locks = heldInside.getOrInsertComputed(this.outer, () => new Map());
    for (const key of this.keys) {
      const shared = locks.get(key);
      if (shared && !shared.hasEnded) {
        this.#releases.push(shared.addHolder());
        continue;
      }
      const lock = await this.acquireKey(key);
      lock.watchLoss(() => this.outer.abort(lock.loss!.reason));
      locks.set(key, lock);
      this.#releases.push(() => lock.release());
    }
  }

  async release(): Promise<void> {
    await Promise.all(this.#releases.map((release) => release()));
  }
}

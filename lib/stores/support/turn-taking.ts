import type { LockStore } from '../lock-store.js';

/** The release that ends the turn of a process. */
export interface TurnEnd {
  /** Call it before the release resolves if other processes wait for the key, with their number if that is known. */
  readonly othersWait?: (processes?: number) => void;
  /** Whether that number is worth extra work. */
  readonly needsCount?: boolean;
  /** Whether another process has had the key since the previous turn of this one. It may stand back at present. */
  readonly followsOther?: boolean;
}

/** What a release means for the turn of its process. */
export interface TurnRelease extends TurnEnd {
  /** Set if the turn continues. It calls `acquire` for the key. Send both in one round trip if that saves time. */
  readonly acquireNext?: () => void;
}

/** What a store with `takesTurns` implements. No public type has the fourth arguments, so that wrappers compile. */
export interface TurnTakingStore extends LockStore {
  release(key: string, owner: string, keepForMs?: number, turn?: TurnRelease): Promise<boolean>;
  onRelease?(key: string, wake: () => void, owner?: string, onReported?: (releasedBy: string) => void): () => void;
}

/**
 * The capability of a store to let processes take turns at a key. Its methods go through `release` and `onRelease` of
 * the store, because a subclass or a wrapper must see each release, and may change its key.
 */
export class TurnTaking {
  constructor(private readonly store: Pick<TurnTakingStore, 'takesTurns' | 'release' | 'onRelease'>) {}

  /** Asks the store each time, because a deferred store has its final members only when it is open. */
  get isSupported(): boolean {
    return this.store.takesTurns === true;
  }

  /** Releases the key for the next call of this process. Behind a wrapper, `acquireNext` may be called late or never. */
  passOn(key: string, owner: string, acquireNext: () => void): Promise<boolean> {
    return this.store.release(key, owner, undefined, { acquireNext });
  }

  /** Releases the key for all processes. */
  endTurn(key: string, owner: string, end: TurnEnd): Promise<boolean> {
    return this.store.release(key, owner, undefined, end);
  }

  /** @param onReported called before `wake` if a release is the reason, with its owner, or '' if that is unknown */
  onTurnEnd(key: string, wake: () => void, onReported: (releasedBy: string) => void): (() => void) | undefined {
    return this.store.onRelease?.(key, wake, undefined, onReported);
  }
}

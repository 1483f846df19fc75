import type { LockStore } from '../lock-store.js';

/** A store with `takesTurns`. This is no part of `LockStore`, so that wrappers can pass its arguments to any store. */
export interface TurnTakingStore extends LockStore {
  release(key: string, owner: string, keepForMs?: number, turn?: TurnRelease): Promise<boolean>;
  /** @param onReported called before `wake` if a release is the reason, with its owner, or '' if that is unknown */
  onRelease?(key: string, wake: () => void, owner?: string, onReported?: (releasedBy: string) => void): () => void;
}

/** What a release means for the turn of its process. */
export interface TurnRelease {
  /** Set if the turn continues. It calls `acquire` for the key. Send both in one round trip, and wake nobody. */
  readonly acquireNext?: () => void;
  /** Call it before the release resolves if other processes wait for the key, with their number if that is known. */
  readonly othersWait?: (processes?: number) => void;
  /** Whether that number is worth extra work. */
  readonly needsCount?: boolean;
}

import { YoungMap } from '../../common/young-map.js';
import type { AcquireResult, LockStore, QueueEntry } from '../lock-store.js';
import type { Mark, MarkedGrant } from './marked-grant.js';

/**
 * What a store with `combinesMarks` implements: it reads marks with an attempt, and writes them with the release. No
 * public type has the fifth argument, so that wrappers compile. If one drops it, marks take requests of their own.
 */
export interface MarkCombiningStore extends LockStore {
  /**
   * @param unlessMarked if the key has one of these marks, the attempt is refused with `marks`, and takes no place in a
   *   queue. The further keys of a lock get an empty list, so that a store can send all keys together.
   */
  acquire(
    key: string,
    owner: string,
    ttlMs: number,
    entry?: QueueEntry,
    unlessMarked?: readonly string[],
  ): Promise<AcquireResult>;
}

/** The marks that a store has to write with releases. */
export class ReleaseMarks {
  readonly #byOwner = new YoungMap<string, { readonly key: string; readonly marks: readonly Mark[] }>();

  toGrant(key: string, owner: string, fencingToken: number, hasNoMarks: boolean): AcquireResult {
    const releaseWith: MarkedGrant['releaseWith'] = async (marks, release) => {
      const entry = { key, marks };
      this.#byOwner.set(owner, entry);
      try {
        return await release();
      } finally {
        if (this.#byOwner.get(owner) === entry) this.#byOwner.delete(owner);
      }
    };
    return { acquired: true, fencingToken, marks: { hasNoMarks, releaseWith } };
  }

  /** Returns an empty list for the further keys of a lock with marks, and undefined for other locks. */
  find(key: string, owner: string): readonly Mark[] | undefined {
    // A look-up would hash the owner, even in an empty map.
    const entry = this.#byOwner.size > 0 ? this.#byOwner.get(owner) : undefined;
    return entry && (entry.key === key ? entry.marks : []);
  }
}

import type { AcquireResult } from '../../stores/lock-store.js';
import type { MarkedGrant } from '../../stores/support/marked-grant.js';
import type { StoredLock } from '../holding/store-client.js';

/** Ends an attempt whose query has `found` marks. No caller sees it, so a repeat of completed work saves a stack trace. */
export const MARKS_FOUND: Error = new Error('The attempt has found completion markers.');

/** The marks that the attempts of one call look for, in a store with `combinesMarks`, and what they have learned. */
export class MarkQuery {
  #found: readonly string[] | undefined;
  #isAnswered = false;
  /** By owner, because the answer to an attempt that the call has given up can arrive last. */
  readonly #grants = new Map<string, MarkedGrant>();

  constructor(
    /** The first key of the lock, which has its marks. */
    private readonly key: string,
    readonly names: readonly string[],
  ) {}

  /** The marks that have refused an attempt. That ends the wait for the key. */
  get found(): readonly string[] | undefined {
    return this.#found;
  }

  /** Whether the store has looked for the marks at all. A wrapper may not pass them on. */
  get isAnswered(): boolean {
    return this.#isAnswered;
  }

  namesFor(key: string): readonly string[] {
    return key === this.key ? this.names : [];
  }

  answered(key: string, owner: string, result: AcquireResult): void {
    if (key !== this.key || !result.marks) return;
    this.#isAnswered = true;
    if (result.acquired) this.#grants.set(owner, result.marks);
    else if (result.marks.length > 0) this.#found = result.marks;
  }

  grantOf({ owner, owners }: Pick<StoredLock, 'owner' | 'owners'>): MarkedGrant | undefined {
    return this.#grants.get(owners?.[0] ?? owner);
  }
}

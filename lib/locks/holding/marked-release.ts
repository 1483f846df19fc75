import { now } from '../../common/deadline.js';
import type { LossReason } from '../../common/errors.js';
import { allTrue } from '../../common/promises.js';
import type { Mark, MarkedGrant } from '../../stores/support/marked-grant.js';
import type { CompletedWork } from '../completed-work.js';
import type { HoldingContext } from './holding-context.js';
import { KeyRetention } from './key-retention.js';
import type { Lease } from './lease.js';
import type { LivingLock } from './lifecycle.js';
import type { StoredLock } from './store-client.js';

/** The marks of completed work, and the grant whose release writes them. */
export interface Completion {
  readonly grant: MarkedGrant;
  readonly marks: readonly Mark[];
  /** Called when the store has confirmed the marks. */
  onMarked(): void;
  /** Called if the store has not confirmed the marks. The key is then released without them. */
  onUnmarked(error: unknown): void;
  /** Called before each further attempt. */
  readonly onRepeat?: () => void;
}

/**
 * The release that also marks the work of a lock as done. While the store does not confirm it, it is repeated for a
 * ttl, and the first key is renewed. That key has the marks, so the others are released at once.
 */
export class MarkedRelease {
  readonly #firstKey: StoredLock;
  #furtherKeys: Promise<boolean> | undefined;
  #isRepeating = true;
  #retention: KeyRetention | undefined;
  #reportedLoss: LossReason | undefined;

  constructor(
    private readonly lock: LivingLock,
    private readonly lease: Lease,
    private readonly completion: Completion,
    private readonly context: HoldingContext<never> & { readonly completedWork: CompletedWork },
  ) {
    this.#firstKey = partOf(lock, 0, 1);
  }

  /** Resolves with whether the store still had the lock. Rejects with a `LockLostError` if it is lost meanwhile. */
  send(): Promise<boolean> {
    const ofFirstKey = this.#releaseFirstKey();
    return this.lock.keys.length === 1 ? ofFirstKey : allTrue([ofFirstKey, this.#furtherKeys ?? RELEASED]);
  }

  async #releaseFirstKey(): Promise<boolean> {
    const { lock, completion } = this;
    const { client, completedWork } = this.context;
    const stopWatching = client.onLoss?.(this.#firstKey, (reason = 'disconnected') => (this.#reportedLoss = reason));
    const findLoss = (): LossReason | undefined => this.#reportedLoss ?? this.lease.endReason(now(this.context.clock));
    const writer = {
      keys: lock.keys,
      ttlMs: lock.ttlMs,
      get hasEnded(): boolean {
        return findLoss() !== undefined;
      },
    };
    let isOwner: boolean | undefined;
    try {
      isOwner = await completedWork.writeForTtl(writer, () => this.#write(), completion.onRepeat);
    } catch (error) {
      completion.onUnmarked(error);
    }
    this.#isRepeating = false;
    this.#retention?.stop();
    stopWatching?.();
    if (isOwner) {
      completion.onMarked();
      return true;
    }
    const loss = findLoss();
    // A lost lock is released as well, because a minority of nodes may still have it.
    const released = client.release(this.#firstKey, isOwner === undefined ? this.#keepForMs : 0);
    if (isOwner === undefined) return released;
    await released.catch(() => undefined);
    throw lock.toLostError(loss ?? 'taken');
  }

  async #write(): Promise<boolean> {
    const { lock, lease, completion, context } = this;
    try {
      return await completion.grant.releaseWith(completion.marks, () => this.#sendReleases());
    } catch (error) {
      // A renewal that is due must be sent during the pause. On PostgreSQL, it would wait behind the next request.
      if (this.#isRepeating && lock.autoRenew) this.#retention ??= new KeyRetention(this.#firstKey, lease, context);
      throw error;
    }
  }

  #sendReleases(): Promise<boolean> {
    const { lock } = this;
    const { client } = this.context;
    const released = client.release(this.#firstKey, this.#keepForMs);
    this.#furtherKeys ??= lock.keys.length > 1 ? client.release(partOf(lock, 1), this.#keepForMs) : RELEASED;
    return released;
  }

  get #keepForMs(): number {
    return this.lease.keepForMs(now(this.context.clock));
  }
}

const RELEASED = Promise.resolve(true);

function partOf({ keys, owner, owners, ttlMs, mode }: StoredLock, from: number, to?: number): StoredLock {
  const part = keys.slice(from, to) as [string, ...string[]];
  const ownersOfPart = owners?.slice(from, to);
  return {
    keys: part,
    key: part[0],
    owner: ownersOfPart?.[0] ?? owner,
    owners: ownersOfPart,
    ttlMs,
    mode,
    hasEnded: false,
  };
}

import { TICKET_INFIX } from '../../support/owner.js';
import { lockName } from '../node/key-names.js';
import type { NodeReply, NodeRequest, RenewalBatch } from '../node/lock-node.js';

/** A key that this instance may rely on. Times are on the monotonic clock. */
export interface Grant {
  /** The name of the lock in Redis. */
  readonly name: string;
  readonly owner: string;
  /** 0 for a reader, which can't be reclaimed. */
  token: number;
  endsAt: number;
  /**
   * - `marking`: its release has marks, and Redis has not confirmed it.
   * - `releasing`: its release keeps the key for a `minHold`, and Redis has not confirmed it.
   * - `kept`: Redis has had the key under that `minHold`.
   * - `forgotten`: Redis no longer has this reader. Its work may not have stopped, so it counts until its lease ends.
   */
  state: 'held' | 'marking' | 'releasing' | 'kept' | 'forgotten';
  /** When the instance has learned that the lock was deleted. Its holder may not know that yet. */
  revokedAt?: number | undefined;
  /** The origin on which the lock was last written back. */
  reclaimedOn?: string;
}

/** Returns how an instance names a lock to the others. */
export function grantId(owner: string, name: string): string {
  return `${owner}\n${name}`;
}

/**
 * Follows the requests of a node, and so knows its locks. The lock manager doesn't know those of a half-finished attempt,
 * nor the keys under `minHold`. A ticket is no grant, because its issuer can't know whether it was used.
 */
export class Grants {
  readonly #grants = new Map<string, Grant>();

  constructor(private readonly root: string) {}

  /** Returns the grants that have not expired, and forgets the others. */
  findValid(now: number): Grant[] {
    for (const [id, { endsAt }] of this.#grants) if (endsAt <= now) this.#grants.delete(id);
    return [...this.#grants.values()];
  }

  /** Must also be called if the request can't be sent. A lock ends with its release, whatever becomes of that. */
  requestSent({ verb, key, owner, ttlMs, minToken, marks }: NodeRequest, now: number): void {
    const endsLock = verb === 'release' || verb === 'undo' || verb === 'unshare' || verb === 'transfer';
    if (!endsLock && verb !== 'raiseFence') return;
    const id = grantId(owner, lockName(key, this.root));
    const grant = this.#grants.get(id);
    if (!grant || isReleased(grant) || grant.state === 'forgotten') return;
    if (verb === 'raiseFence') grant.token = Math.max(grant.token, minToken);
    else if (marks) grant.state = 'marking';
    else if (verb === 'release' && ttlMs > 0) Object.assign(grant, { state: 'releasing', endsAt: now + ttlMs });
    else this.#grants.delete(id);
  }

  /** Must be called for each reply that the sender of the request gets. */
  replyDelivered(request: NodeRequest, reply: NodeReply, sentAt: number): void {
    const { verb, key, owner, newOwner = owner, ttlMs, marks } = request;
    if (reply.status === 'quarantined') return;
    const isDone = reply.status === 'yes';
    if (verb === 'acquire' || verb === 'queue' || verb === 'share' || verb === 'transfer') {
      if (!isDone || newOwner.includes(TICKET_INFIX)) return;
      const name = lockName(key, this.root);
      const token = verb === 'share' ? 0 : reply.token;
      const grant: Grant = { name, owner: newOwner, token, endsAt: sentAt + ttlMs, state: 'held' };
      this.#grants.set(grantId(newOwner, name), grant);
    } else if (verb === 'renew' || verb === 'renewShared') {
      const id = grantId(owner, lockName(key, this.root));
      if (isDone) this.#renewed(id, ttlMs, sentAt);
      else this.#refused(id);
    } else if (marks || (verb === 'release' && ttlMs > 0)) {
      const id = grantId(owner, lockName(key, this.root));
      if (isDone) this.#released(id, ttlMs, sentAt);
      else this.#refused(id);
    }
  }

  /** A lock that the batch has not renewed gets a request of its own. */
  batchRenewed({ count, names, owners, ttlMs }: RenewalBatch, refused: readonly number[], sentAt: number): void {
    const skipped = new Set(refused);
    for (const [index, owner] of owners.split('\n', count).entries())
      if (!skipped.has(index)) this.#renewed(grantId(owner, names[index]!), ttlMs, sentAt);
  }

  reclaimed(grant: Grant, origin: string, value: string): void {
    grant.reclaimedOn = origin;
    if (value !== grant.owner) grant.state = 'kept';
  }

  /** A revoked lock is not reclaimed. It still keeps the pause until it ends, because anybody can publish a message. */
  revoke(id: string, now: number): void {
    const grant = this.#grants.get(id);
    if (grant && isReleased(grant)) this.#grants.delete(id);
    else if (grant) grant.revokedAt = now;
  }

  revokeAll(now: number): void {
    for (const grant of this.#grants.values()) grant.revokedAt = now;
  }

  #renewed(id: string, ttlMs: number, sentAt: number): void {
    const grant = this.#grants.get(id);
    if (!grant || isReleased(grant)) return;
    grant.endsAt = Math.max(grant.endsAt, sentAt + ttlMs);
    if (grant.revokedAt !== undefined && grant.revokedAt < sentAt) grant.revokedAt = undefined;
  }

  #released(id: string, keepForMs: number, sentAt: number): void {
    const grant = this.#grants.get(id);
    if (keepForMs === 0) this.#grants.delete(id);
    else if (grant && grant.state !== 'kept') Object.assign(grant, { state: 'kept', endsAt: sentAt + keepForMs });
  }

  /** Redis also refuses the repetition of a release that it has carried out. */
  #refused(id: string): void {
    const grant = this.#grants.get(id);
    if (grant?.token === 0) grant.state = 'forgotten';
    else if (grant?.state !== 'kept') this.#grants.delete(id);
  }
}

/** Whether only a `minHold` keeps the key. */
export function isReleased({ state }: Grant): boolean {
  return state === 'releasing' || state === 'kept';
}

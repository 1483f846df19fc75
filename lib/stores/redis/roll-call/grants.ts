import type { Clock } from '../../../common/runtime.js';
import { YoungMap } from '../../../common/young-map.js';
import { TICKET_INFIX } from '../../support/owner.js';
import type { NodeReply, NodeRequest, RenewalBatch } from '../node/lock-node.js';

/** The owners of a process differ in their counter, which is at most this far from their end. */
const HASHED_LENGTH = 16;

/** A key that this instance may rely on. Times are on the monotonic clock. */
export interface Grant {
  readonly key: string;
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

/**
 * Follows the requests of a node, and so knows its locks. The lock manager doesn't know those of a half-finished attempt,
 * nor the keys under `minHold`. A ticket is no grant, because its issuer can't know whether it was used.
 */
export class Grants {
  /** By `hashOf` the owner. Each attempt has its own owner, so the lists are short. */
  readonly #grants = new YoungMap<number, Grant[]>();

  constructor(private readonly clock: Pick<Clock, 'monotonic'>) {}

  /** Returns the grants that have not expired, and forgets the others. */
  findValid(): Grant[] {
    const now = this.clock.monotonic();
    for (const grant of this.#all) if (grant.endsAt <= now) this.#delete(grant);
    return this.#all;
  }

  /** Must also be called if the request can't be sent. A lock ends with its release, whatever becomes of that. */
  requestSent({ verb, key, owner, ttlMs, minToken, marks }: NodeRequest): void {
    const endsLock = verb === 'release' || verb === 'undo' || verb === 'unshare' || verb === 'transfer';
    if (!endsLock && verb !== 'raiseFence') return;
    const grant = this.#find(owner, key);
    if (!grant || isReleased(grant) || grant.state === 'forgotten') return;
    if (verb === 'raiseFence') grant.token = Math.max(grant.token, minToken);
    else if (marks) grant.state = 'marking';
    else if (verb === 'release' && ttlMs > 0)
      Object.assign(grant, { state: 'releasing', endsAt: this.clock.monotonic() + ttlMs });
    else this.#delete(grant);
  }

  /** Must be called for each reply that the sender of the request gets. */
  replyDelivered(request: NodeRequest, reply: NodeReply, sentAt: number): void {
    const { verb, key, owner, newOwner = owner, ttlMs, marks } = request;
    if (reply.status === 'quarantined') return;
    const isDone = reply.status === 'yes';
    if (verb === 'acquire' || verb === 'queue' || verb === 'share' || verb === 'transfer') {
      if (!isDone || newOwner.includes(TICKET_INFIX)) return;
      const token = verb === 'share' ? 0 : reply.token;
      return this.#add({ key, owner: newOwner, token, endsAt: sentAt + ttlMs, state: 'held' });
    }
    const isRenewal = verb === 'renew' || verb === 'renewShared';
    const awaitsReply = isRenewal || marks !== undefined || (verb === 'release' && ttlMs > 0);
    const grant = awaitsReply ? this.#find(owner, key) : undefined;
    if (!grant) return;
    if (!isDone) this.#refused(grant);
    else if (isRenewal) this.#renewed(grant, ttlMs, sentAt);
    else this.#released(grant, ttlMs, sentAt);
  }

  /** A lock that the batch has not renewed gets a request of its own. */
  batchRenewed({ locks, ttlMs }: RenewalBatch, refused: readonly number[], sentAt: number): void {
    const skipped = new Set(refused);
    for (const [index, { owner, key }] of locks.entries()) {
      const grant = this.#find(owner, key);
      if (grant && !skipped.has(index)) this.#renewed(grant, ttlMs, sentAt);
    }
  }

  reclaimed(grant: Grant, origin: string, value: string): void {
    grant.reclaimedOn = origin;
    if (value !== grant.owner) grant.state = 'kept';
  }

  /** A revoked lock is not reclaimed. It still keeps the pause until it ends, because anybody can publish a message. */
  revoke(owner: string, key: string): void {
    const grant = this.#find(owner, key);
    if (grant && isReleased(grant)) this.#delete(grant);
    else if (grant) grant.revokedAt = this.clock.monotonic();
  }

  revokeAll(): void {
    const now = this.clock.monotonic();
    for (const grant of this.#all) grant.revokedAt = now;
  }

  get #all(): Grant[] {
    return this.#grants.values().flat();
  }

  #find(owner: string, key: string): Grant | undefined {
    return this.#grants.get(hashOf(owner))?.find((grant) => grant.key === key && grant.owner === owner);
  }

  #add(grant: Grant): void {
    const hash = hashOf(grant.owner);
    const others = this.#grants.get(hash)?.filter(({ key, owner }) => key !== grant.key || owner !== grant.owner);
    this.#grants.set(hash, others ? [...others, grant] : [grant]);
  }

  #delete(grant: Grant): void {
    const hash = hashOf(grant.owner);
    const list = this.#grants.get(hash)!;
    if (list.length === 1) this.#grants.delete(hash);
    else list.splice(list.indexOf(grant), 1);
  }

  #renewed(grant: Grant, ttlMs: number, sentAt: number): void {
    if (isReleased(grant)) return;
    grant.endsAt = Math.max(grant.endsAt, sentAt + ttlMs);
    if (grant.revokedAt !== undefined && grant.revokedAt < sentAt) grant.revokedAt = undefined;
  }

  #released(grant: Grant, keepForMs: number, sentAt: number): void {
    if (keepForMs === 0) this.#delete(grant);
    else if (grant.state !== 'kept') Object.assign(grant, { state: 'kept', endsAt: sentAt + keepForMs });
  }

  /** Redis also refuses the repetition of a release that it has carried out. */
  #refused(grant: Grant): void {
    if (grant.token === 0) grant.state = 'forgotten';
    else if (grant.state !== 'kept') this.#delete(grant);
  }
}

/** Whether only a `minHold` keeps the key. */
export function isReleased({ state }: Grant): boolean {
  return state === 'releasing' || state === 'kept';
}

/** As keys of a `Map`, the owners themselves would make each lock 2 to 3 % slower. */
function hashOf(owner: string): number {
  let hash = 0;
  for (let index = Math.max(0, owner.length - HASHED_LENGTH); index < owner.length; index++)
    hash = (hash * 37 + owner.charCodeAt(index)) & 0xff_ff_ff;
  return hash;
}

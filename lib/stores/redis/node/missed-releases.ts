import type { NodeRequest } from './lock-node.js';

export interface MissedRequest {
  readonly request: NodeRequest;
  readonly timeoutMs: number;
}

/** Each takes a few hundred bytes. Locks whose release is not recorded expire with their ttl. */
const MAX_MISSED = 4096;
/** An owner that is not recorded costs one unnecessary message. */
const MAX_UNASKED = 65_536;

/** Records the releases that a node missed while it was down, except those of owners that never asked it for a lock. */
export class MissedReleases {
  #missed: MissedRequest[] = [];
  readonly #unasked = new Set<string>();

  requestNotSent({ request, timeoutMs }: MissedRequest): void {
    const { verb, owner } = request;
    if (verb === 'acquire' || verb === 'queue' || verb === 'share') {
      if (this.#unasked.size < MAX_UNASKED) this.#unasked.add(owner);
    } else if (!this.#unasked.delete(owner)) this.requestNotAnswered({ request, timeoutMs });
  }

  /** Records a request that was sent and may not have arrived. */
  requestNotAnswered(missed: MissedRequest): void {
    const { verb } = missed.request;
    const isRelease = verb === 'release' || verb === 'undo' || verb === 'unshare';
    // `leave` also frees a key that was handed to the attempt. It gets less room, because a hand-off soon expires.
    const limit = isRelease ? MAX_MISSED : verb === 'leave' ? MAX_MISSED / 4 : 0;
    if (this.#missed.length < limit) this.#missed.push(missed);
  }

  takeAll(): readonly MissedRequest[] {
    const missed = this.#missed;
    this.#missed = [];
    return missed;
  }

  /** Forgets who did not ask this node, because renewals can restore their locks on it from now on. */
  forget(): void {
    this.#unasked.clear();
  }
}

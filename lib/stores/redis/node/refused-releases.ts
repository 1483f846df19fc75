import { Backoff } from '../../../common/backoff.js';
import type { Timers } from '../../../common/runtime.js';
import type { NodeRequest } from './lock-node.js';
import type { MissedRequest } from './missed-releases.js';

/** A slot of a Cluster moves, a failover is in progress, or the server is not ready. The script has changed nothing. */
const REFUSED_FOR_NOW = /^(?:TRYAGAIN|ASK|MOVED|CLUSTERDOWN|READONLY|UNBLOCKED|MASTERDOWN|NOREPLICAS|LOADING|BUSY)\b/;
const BACKOFF = new Backoff(50, 1000);
/** About a minute. Most locks have expired by then. */
const MAX_REPEATS = 64;
/** Limits the load on a server that refuses everything. Locks whose release is not repeated expire with their ttl. */
const MAX_PENDING = 1024;

/** Repeats the releases that a connected node refuses for a while. No event says when it accepts them again. */
export class RefusedReleases {
  readonly #repeats = new WeakMap<NodeRequest, number>();
  readonly #cancelTimers = new Set<() => void>();
  #isClosed = false;

  constructor(
    private readonly send: (release: MissedRequest) => void,
    private readonly timers: Timers,
  ) {}

  requestFailed(failed: MissedRequest, reason: string): void {
    if (REFUSED_FOR_NOW.test(reason)) this.repeat(failed);
  }

  repeat(failed: MissedRequest): void {
    if (this.#isClosed || this.#cancelTimers.size >= limitFor(failed.request)) return;
    const repeats = this.#repeats.get(failed.request) ?? 0;
    if (repeats >= MAX_REPEATS) return;
    this.#repeats.set(failed.request, repeats + 1);
    const cancel = this.timers.start(() => {
      this.#cancelTimers.delete(cancel);
      this.send(failed);
    }, BACKOFF.pauseMs(repeats));
    this.#cancelTimers.add(cancel);
  }

  close(): void {
    this.#isClosed = true;
    for (const cancel of this.#cancelTimers) cancel();
    this.#cancelTimers.clear();
  }
}

/** Each refused attempt causes an `undo` or a `leave`, which must not take the room of the releases of held locks. */
function limitFor({ verb }: NodeRequest): number {
  if (verb === 'release' || verb === 'unshare') return MAX_PENDING;
  return verb === 'undo' || verb === 'leave' ? MAX_PENDING / 16 : 0;
}

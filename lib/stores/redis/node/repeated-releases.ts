import { Backoff } from '../../../common/backoff.js';
import type { Failure } from '../../../common/failure.js';
import type { Timers } from '../../../common/runtime.js';
import type { NodeRequest, NodeVerb } from './lock-node.js';

/** A slot of a Cluster moves, a failover is in progress, or the server is not ready. The script has changed nothing. */
const REFUSED_FOR_NOW = new Set<string | undefined>([
  'TRYAGAIN',
  'ASK',
  'MOVED',
  'CLUSTERDOWN',
  'READONLY',
  'UNBLOCKED',
  'MASTERDOWN',
  'NOREPLICAS',
  'LOADING',
  'BUSY',
]);
const BACKOFF = new Backoff(50, 1000);
/** About a minute. Most locks have expired by then. */
const MAX_REFUSALS = 64;

type Limits = Partial<Record<NodeVerb, number>>;
/**
 * A request is kept only while fewer than this many are owed. Each takes a few hundred bytes. `leave` also frees a key
 * that was handed to the attempt. It gets less room, because a hand-off soon expires.
 */
const LIMITS_IF_MISSED: Limits = { release: 4096, unshare: 4096, undo: 4096, leave: 1024 };
/** Lower, because they are a load on the server, and each refused attempt causes an `undo` or a `leave`. */
const LIMITS_IF_REFUSED: Limits = { release: 1024, unshare: 1024, undo: 64, leave: 64 };
/** The attempts and releases of about 4,000 locks. */
const RECENT_REQUESTS = 8192;
/** Keeping many costs time in each garbage collection. A few are kept, because a replica may have joined unnoticed. */
const RECENT_WITHOUT_REPLICAS = 256;
/** An attempt that is not recorded costs one unnecessary message. */
const MAX_UNASKED = 65_536;

/**
 * Sends releases again that the present primary of a node may lack. That is safe, because a release changes only the
 * lock of its owner. A lock whose release doesn't fit into the limits expires with its ttl.
 *
 * - A release is *owed* if the node has missed or refused it. It is repeated when the node is back, or after a pause.
 * - A *recent* release may have succeeded only on a primary that was then replaced. It is repeated on the next one.
 */
export class RepeatedReleases {
  readonly #owed = new Set<NodeRequest>();
  /** A ring, so that a lock costs two assignments. `#next` is the place of the oldest request. */
  #recent: NodeRequest[] = [];
  #next = 0;
  /** Attempts that were not sent, and so have nothing to release on this node. */
  readonly #unasked = new Set<string>();
  /** Releases that their repetition could overtake, and whether one is due after their reply. */
  readonly #unanswered = new Map<NodeRequest, boolean>();
  readonly #refusals = new WeakMap<NodeRequest, number>();
  /** The most refusals of a release that was repeated last. New ones must not use up its repetitions. */
  #mostRefusals = 0;
  #cancelTimer: (() => void) | undefined;
  #isClosed = false;

  constructor(
    private readonly send: (release: NodeRequest) => void,
    private readonly timers: Timers,
  ) {}

  /**
   * Returns whether the request is a release that a failover could take back.
   * @param mayHaveReplicas must not change back to false, because the ring can only grow
   */
  requestSent(request: NodeRequest, mayHaveReplicas = true): boolean {
    const { verb } = request;
    const isRelease = freesKey(verb);
    if (!isRelease && !takesKey(verb)) return false;
    // In an outage, attempts that fail at once would displace the releases that matter.
    if (this.#unasked.size > 0 && this.#unasked.delete(lockOf(request)) && verb === 'undo') return false;
    this.#recent[this.#next] = request;
    this.#next = (this.#next + 1) % (mayHaveReplicas ? RECENT_REQUESTS : RECENT_WITHOUT_REPLICAS);
    return isRelease;
  }

  /**
   * Holds back the repetition of a release until `requestEnded`. A Cluster redirects requests, so the repetition could
   * arrive first. The original would then find no lock, and its caller would take the lock for lost.
   */
  keepInOrder(request: NodeRequest): void {
    this.#unanswered.set(request, false);
  }

  requestEnded(request: NodeRequest): void {
    const isDue = this.#unanswered.get(request);
    this.#unanswered.delete(request);
    if (isDue && !this.#isClosed) this.send(request);
  }

  requestNotSent(request: NodeRequest): void {
    const { verb } = request;
    if (verb === 'acquire' || verb === 'queue' || verb === 'share') {
      if (this.#unasked.size < MAX_UNASKED) this.#unasked.add(lockOf(request));
    } else if (!this.#unasked.delete(lockOf(request))) this.requestNotAnswered(request);
  }

  /** Records a request that was sent and may not have arrived. */
  requestNotAnswered(request: NodeRequest): void {
    this.#owe(request, LIMITS_IF_MISSED);
  }

  /** Repeats a release that a connected node refuses for a while. No event says when it accepts them again. */
  requestFailed(request: NodeRequest, { serverCode }: Failure): void {
    const refusals = this.#refusals.get(request) ?? 0;
    if (this.#isClosed || !REFUSED_FOR_NOW.has(serverCode) || refusals >= MAX_REFUSALS) return;
    if (!this.#owe(request, LIMITS_IF_REFUSED)) return;
    this.#refusals.set(request, refusals + 1);
    this.#cancelTimer ??= this.timers.start(() => this.repeatOwed(), BACKOFF.pauseMs(this.#mostRefusals));
  }

  nodeRecovered(): void {
    // From now on, renewals can restore locks on this node that it was never asked for.
    this.#unasked.clear();
    this.repeatOwed();
  }

  primaryChanged(): void {
    const newestFirst = [...this.#recent.slice(this.#next), ...this.#recent.slice(0, this.#next)].reverse();
    this.#recent = [];
    this.#next = 0;
    // Only the last request of an owner counts, because direct users of the store may take a key again with it.
    const seen = new Set<string>();
    const releases: NodeRequest[] = [];
    for (const request of newestFirst) {
      const lock = lockOf(request);
      if (!seen.has(lock) && freesKey(request.verb)) releases.push(request);
      seen.add(lock);
    }
    for (const release of releases.reverse()) {
      if (this.#unanswered.has(release)) this.#unanswered.set(release, true);
      else this.#owed.add(release);
    }
    this.repeatOwed();
  }

  /** Returns false if no release is owed. */
  repeatOwed(): boolean {
    this.#stopTimer();
    const owed = [...this.#owed];
    this.#owed.clear();
    this.#mostRefusals = owed.reduce((most, release) => Math.max(most, this.#refusals.get(release) ?? 0), 0);
    for (const release of owed) this.send(release);
    return owed.length > 0;
  }

  close(): void {
    this.#isClosed = true;
    this.#stopTimer();
  }

  #owe(request: NodeRequest, limits: Limits): boolean {
    const hasRoom = this.#owed.size < (limits[request.verb] ?? 0);
    if (hasRoom) this.#owed.add(request);
    return hasRoom;
  }

  #stopTimer(): void {
    this.#cancelTimer?.();
    this.#cancelTimer = undefined;
  }
}

function freesKey(verb: NodeVerb): boolean {
  return verb === 'release' || verb === 'undo' || verb === 'unshare';
}

function takesKey(verb: NodeVerb): boolean {
  return verb === 'acquire' || verb === 'queue' || verb === 'share' || verb === 'transfer' || verb === 'repair';
}

/** An attempt at several keys has one owner for all of them. */
function lockOf({ key, owner, newOwner = owner }: NodeRequest): string {
  return `${newOwner}\n${key}`;
}

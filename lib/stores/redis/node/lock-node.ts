import type { Failure } from '../../../common/failure.js';
import type { PrimaryNode } from '../../fallback-store.js';
import type { QueueEntry, ReplicaHealth, StoreObserver } from '../../lock-store.js';
import type { Arrival } from '../../support/arrival.js';
import type { Mark } from '../../support/marked-grant.js';
import { TICKET_INFIX } from '../../support/owner.js';
import type { ServerClock } from '../../support/server-clock.js';
import type { LogArchive, SharedLogs } from '../../support/shared-logs.js';

/** What the script of a verb gets. lua.ts describes the variables. */
interface Signature {
  /** The variables for the names of its Redis keys, in the order of `pushKeyNames`. */
  readonly names: readonly string[];
  /** How many arguments it has in a batch: its owner, token, position in the queue or new owner, and secret. */
  readonly argumentCount: number;
}

const LOCK = ['lock', 'fence'];
const QUEUE = [...LOCK, 'queue'];
const MARK = [...QUEUE, 'lastDone', 'mark'];
const READER = [...QUEUE, 'writer', 'readers', 'group', 'subgroup'];
const WRITER = [...QUEUE, 'writer', 'writers'];

/**
 * The requests to a node.
 * - `acquire` takes a free key. `queue` also joins the queue of the key if it is taken, and `leave` leaves the queue.
 * - `raiseFence` raises the last token of a held key, so that a majority of the nodes has the same.
 * - `renew` extends a lock. `repair` restores it on a node that lost it.
 * - `transfer` makes `newOwner` the owner of a lock.
 * - `release` ends a lock and notifies the waiters. Its `token` is the number of subscribers that it has notified.
 *   `undo` removes an unsuccessful attempt, without a notification.
 * - `markDone` remembers that the work of a lock is done. `isDone` returns whether it is.
 * - `share`, `renewShared` and `unshare` are the `queue`, `renew` and `release` of readers, who hold a key together.
 *   `announceWriter` keeps new readers away for a while, because an exclusive attempt waits. `withdrawWriter` ends that.
 * - `inspect` reads a key. `ping` returns how long the quarantine still lasts.
 */
export const VERBS = {
  acquire: { names: LOCK, argumentCount: 2 },
  queue: { names: QUEUE, argumentCount: 4 },
  leave: { names: QUEUE, argumentCount: 1 },
  raiseFence: { names: LOCK, argumentCount: 2 },
  renew: { names: LOCK, argumentCount: 1 },
  repair: { names: LOCK, argumentCount: 2 },
  transfer: { names: LOCK, argumentCount: 3 },
  release: { names: ['lock', 'queue'], argumentCount: 1 },
  undo: { names: READER, argumentCount: 1 },
  markDone: { names: MARK, argumentCount: 1 },
  isDone: { names: MARK, argumentCount: 1 },
  share: { names: READER, argumentCount: 4 },
  renewShared: { names: READER, argumentCount: 1 },
  unshare: { names: READER, argumentCount: 1 },
  announceWriter: { names: WRITER, argumentCount: 1 },
  withdrawWriter: { names: WRITER, argumentCount: 1 },
  inspect: { names: [...QUEUE, 'lastDone', 'readers'], argumentCount: 1 },
  ping: { names: LOCK, argumentCount: 1 },
} satisfies Record<string, Signature>;

export type NodeVerb = keyof typeof VERBS;

export interface NodeRequest {
  readonly verb: NodeVerb;
  readonly key: string;
  readonly owner: string;
  /**
   * The key is free after this time, unless the lock is renewed. A `release` with 0 frees it immediately. For a
   * `markDone`, how long the node remembers the work.
   */
  readonly ttlMs: number;
  /** The last token of the key on this node is at least this one afterwards. 0 for requests that don't change it. */
  readonly minToken: number;
  /** For a `queue` or `share`. Without a place, the attempt does not join the queue, but the release of the key is published. */
  readonly queuePlace?: QueuePlace;
  /** For a `release`: publishes it, also if no refused attempt has asked for that. Only without a queue and a ttl. */
  readonly alwaysPublishes?: boolean;
  /** For a `transfer`. */
  readonly newOwner?: string;
  /** For a `markDone` or `isDone`: the name of the work. */
  readonly work?: string;
  /** For an `acquire` or `queue`: if the key has one of these marks, the node refuses, and changes nothing. Not empty. */
  readonly unlessMarked?: readonly string[];
  /** For a `release` or `undo`: the node writes these marks first. A repetition also succeeds. Not empty. */
  readonly marks?: readonly Mark[];
}

/** Where an attempt joins the queue: at the end, unless it says otherwise. */
export interface QueuePlace {
  readonly atFront?: boolean | undefined;
  /** Moves the attempt to its place in the order of arrival, unless it is `atFront`. */
  readonly arrival?: Arrival | undefined;
  /** The attempt takes over the place of this earlier one, if that is still in the queue. */
  readonly previousOwner?: string | undefined;
  /** Proves that the message about a hand-off comes from the lock scripts. */
  readonly secret: string;
}

export const PING: NodeRequest = { verb: 'ping', key: '', owner: '', ttlMs: 0, minToken: 0 };
/** A ping with a ttl fails if the node refuses writes. */
export const WRITING_PING: NodeRequest = { ...PING, ttlMs: 1 };

/** Whether the request can give a key a new holder. Without a token, a `share` only repairs a lock. */
export function asksForGrant({ verb, owner, minToken }: NodeRequest): boolean {
  if (verb === 'transfer') return owner.includes(TICKET_INFIX);
  return verb === 'acquire' || verb === 'queue' || (verb === 'share' && minToken > 0);
}

/** Whether this reply is only true if the node has forgotten nothing: a grant, or the answer that work is not done. */
export function reliesOnData(request: NodeRequest, { status }: NodeReply): boolean {
  return request.verb === 'isDone' ? status === 'no' : status === 'yes' && asksForGrant(request);
}

/** Whether this reply says that the lock of a holder is gone. */
export function missesLock(request: NodeRequest, { status }: NodeReply): boolean {
  return status === 'no' && isFromHolder(request);
}

export function isFromHolder({ verb }: NodeRequest): boolean {
  return HOLDER_VERBS.has(verb);
}

const HOLDER_VERBS = new Set<NodeVerb>(['renew', 'renewShared', 'release', 'unshare', 'markDone', 'transfer']);

/** A node may take at most this part of the ttl to answer. Otherwise too little of the lease would be left. */
export const TIMEOUTS_PER_TTL = 3;

export type NodeReply = (SuccessReply | RefusalReply | QuarantineReply) & {
  /** The clock of the server, in ms since 1970. Only for an `isDone`, a `ping`, or with `unlessMarked`. */
  readonly serverMs?: number;
  /** Only from a Cluster with a quarantine: the server process that has answered. Empty if it hides that. */
  readonly runId?: string;
};

/** The node did what the request asks for. */
export interface SuccessReply {
  readonly status: 'yes';
  /**
   * The last fencing token of the key: for an `acquire` or `queue`, the one that the node has just granted. For a
   * `share`, the `minToken` of the request. 0 if the key has none, or if the request does not read it.
   */
  readonly token: number;
  /** Only for an `inspect`. */
  readonly state?: NodeLockState;
  /** Only for an `inspect`: the work that was marked as done last, if the node still remembers it. */
  readonly lastDone?: string;
}

/** Another owner has the key, or nobody. For an `isDone`: the node has no mark. */
export interface RefusalReply {
  readonly status: 'no';
  /** As in a `SuccessReply`. */
  readonly token: number;
  /** Only for an `acquire`, `queue` or `share`. */
  readonly holder?: { readonly owner: string; readonly remainingMs: number };
  /** Instead of `holder`: those of `unlessMarked` that the key has. */
  readonly marks?: readonly string[];
  /** As in a `SuccessReply`. */
  readonly lastDone?: string;
}

/** The node may have forgotten locks, and grants none for this time. */
export interface QuarantineReply {
  readonly status: 'quarantined';
  readonly remainingMs: number;
  /** Whether a roll call can end it earlier. */
  readonly mayEndEarly?: boolean;
  /** Whether a flush of a single Redis can be its cause. */
  readonly mayFollowFlush?: boolean;
  /** Only for a `ping`: the time does not run yet, because only clients that write nothing have connected. */
  readonly isPending?: true;
}

export interface NodeLockState {
  readonly owner: string;
  readonly remainingMs: number;
  /** The number of attempts in the queue, if there are any. */
  readonly waiters?: number;
  /** The number of readers, if they hold the key. */
  readonly readers?: number;
}

export interface NodeScan {
  readonly keys: readonly string[];
  /** The cursor for the next part. Empty after the last one. */
  readonly cursor: string;
}

/** Receives the outcome of a request. Promises would take longer than all the rest of a request. */
export interface ReplyHandler {
  onReply(node: LockNode, reply: NodeReply): void;
  /** The node is unreachable, failed, or did not answer in time. */
  onFailure(node: LockNode, failure: Failure): void;
  /** A reply arrived after the timeout, so `onFailure` was called before. */
  onLateReply(node: LockNode, reply: NodeReply): void;
}

/** Receives the hand-offs of a node for the queued attempts of this process. */
export interface HandOffListener {
  /** Subscribes to the hand-offs for this owner's process. Calls `wake` each time the subscription starts to work. */
  listen(owner: string, wake: () => void): () => void;
  /** Returns the secret for the next attempt. Undefined: it must not queue, because a hand-off would not arrive. */
  expect(key: string, owner: string, place: QueueEntry, secretPrefix?: string): string | undefined;
  /** The node has answered this attempt, so the previous one is no longer in the queue. */
  attemptAnswered(owner: string): void;
  /** Nobody waits for this attempt any more, but it may still be in the queue of the node. */
  abandon(owner: string): void;
  /** This attempt has the key, or is no longer in the queue. */
  forget(owner: string): void;
  /** Called with the hand-off of an abandoned attempt. It must release the key, or the next attempts keep waiting. */
  onUnwanted?: ((key: string, owner: string) => void) | undefined;
}

/** Locks to renew for the same time. */
export interface RenewalBatch {
  readonly locks: readonly Pick<NodeRequest, 'key' | 'owner'>[];
  /** The key names of the locks, then those of the fences to extend. */
  readonly names: readonly string[];
  /** The owner of each lock, each followed by a line break: one long argument is much faster than many. */
  readonly owners: string;
  readonly ttlMs: number;
}

export interface BatchRenewalHandler extends Pick<ReplyHandler, 'onFailure'> {
  /** Renewed all locks except those with these indexes, which their owners no longer hold on this node. */
  onRenewed(node: LockNode, refused: readonly number[]): void;
}

/** The logs on one node. All methods reject if it does not answer. */
export interface NodeLogs {
  read(names?: readonly string[]): Promise<SharedLogs>;
  readonly archive: LogArchive;
}

/** One node that stores locks, or a simulated one. A request runs at any time after it was sent. */
export interface LockNode extends PrimaryNode {
  readonly name: string;
  /** The name, and where on the server the locks are. Clients in different places don't see each other's locks. */
  readonly place?: string;
  /** Compares the clock of this process with that of the node. */
  readonly clock?: ServerClock | undefined;
  /** Returns why the server can't store locks safely, such as a setting that lets it delete them. Undefined if it can. */
  configurationError?(): Failure | undefined;
  /** As in `LockStore`. */
  reportDataLoss?(withinMs: number): Promise<boolean>;
  /** Tells the holder, so that it doesn't write the lock back after a restart. Never rejects. */
  announceForcedRelease?(key: string, owner: string): Promise<void>;
  /** The replicas of its primaries, as last seen. Empty if it has none, and needs none. */
  readonly replicas?: readonly ReplicaHealth[];
  /** Updates `replicas`, and returns why they keep the node from granting locks, if they do. Never rejects. */
  checkReplicas?(timeoutMs: number): Promise<string | undefined>;
  /** Only on a node with queues. */
  readonly handOffs?: HandOffListener;
  /** Whether the listeners of this key are notified of releases at present. */
  isSubscribed?(key: string): boolean;
  /**
   * Sends one request. Calls `onReply` or `onFailure` once, and never before this method returns. While the
   * node is unreachable, the request fails immediately. With `failIfHanging`, also while it does not respond in time.
   */
  send(request: NodeRequest, timeoutMs: number, handler: ReplyHandler, failIfHanging?: boolean): void;
  /** Renews many locks, under the same rules as `send`. Missing if the node can't renew them in one call. */
  renewMany?(renewals: RenewalBatch, timeoutMs: number, handler: BatchRenewalHandler, failIfHanging?: boolean): void;
  /** Calls `listener` with the owner who released the key, or undefined if notifications may have been lost. */
  onRelease?(key: string, listener: (owner: string | undefined) => void): () => void;
  /** Notifies the observer when the node goes down or up, until the returned function is called. */
  observe?(observer: StoreObserver): () => void;
  /**
   * Returns a part of the locked keys with this prefix, in no particular order. Start with an empty cursor. The node
   * examines about `count` of its keys. Rejects if the node can't answer.
   */
  scan?(prefix: string, cursor: string, count: number): Promise<NodeScan>;
  readonly logs?: NodeLogs;
  /** Collects the following requests until `uncork`, to send them together. */
  cork?(): void;
  uncork?(): void;
  close(): Promise<void>;
}

/** For requests whose outcome doesn't matter to the sender. */
export const IGNORE_REPLY: ReplyHandler = {
  onReply: () => undefined,
  onFailure: () => undefined,
  onLateReply: () => undefined,
};

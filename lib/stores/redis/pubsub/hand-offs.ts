import { hash, randomUUID } from 'node:crypto';
import { monotonicEnd, validityMs, type Timestamp } from '../../../common/deadline.js';
import type { QueueEntry, HandOff } from '../../lock-store.js';
import { handOffChannel } from '../node/key-names.js';
import type { HandOffListener } from '../node/lock-node.js';
import { HAND_OFF_MS } from '../node/lua.js';
import type { Subscriptions } from './subscriptions.js';

/** An attempt of this process that is in the queue of a key. */
interface QueuedAttempt {
  readonly key: string;
  readonly secret: string;
  readonly sentAt: Timestamp;
  readonly leaseMs: number;
  readonly entry: QueueEntry;
  fencingToken: number | undefined;
}

/** `<owner> <token> <hash>`. The token can be missing. */
const MESSAGE = /^((\S+) (\d*) )([0-9a-f]{40})$/;
/** `<owner>/<ms>/<secret> …`, from an instance without a protocol version, which takes all of that for the owner. */
const UNVERSIONED_MESSAGE = /^(\S+)\/(\d+)\/([^\s/]+) /;
/** Many more than a short outage abandons. If a forgotten attempt gets the key, the next ones wait 2 s longer. */
const MAX_ABANDONED = 4096;
/** A token in a message must not be further ahead of the clock, or the attempt has to ask the server for the lock. */
const MAX_TOKEN_LEAD_MS = 86_400_000;
/** The part of its lease that a hand-off must have left. Otherwise a request to the server brings the whole ttl. */
const MIN_LEASE_LEFT = 2 / 3;

/**
 * Receives the hand-offs of one node. The release of a key makes the first attempt in the queue the owner for up to 2 s
 * (`HAND_OFF_MS`), and publishes a message to its process. So the attempt has the lock without another request. The
 * process only knows that this was after the attempt was sent, so the lease counts from there.
 *
 * **A token counts only directly after its announcement.** Scripts of earlier releases announce nothing, and offer the
 * same token to one attempt after the other. After such an offer, the attempt asks the server who the owner is.
 *
 * **Messages can't be forged.** Every user who may publish on this Redis can send messages to this channel, or repeat
 * them. So each attempt puts a new secret into the queue, and a message contains the hash of the owner, the token and
 * this secret. It can only make this process release attempts that it has abandoned, never a lock that it holds.
 */
export class HandOffs implements HandOffListener {
  onUnwanted: HandOffListener['onUnwanted'] = undefined;
  readonly #queued = new Map<string, QueuedAttempt>();
  /** Attempts that nobody waits for any more, but that may still be in the queue. The oldest comes first. */
  readonly #abandoned = new Map<string, QueuedAttempt>();
  /** Callers that wait until the subscription works, so that they can join the queue. */
  readonly #waitingToQueue = new Set<() => void>();
  /** The process of the last owner, including the slash, and its channel. */
  #process = '/';
  #channel = '';
  /** The message before the present one, which may be its announcement. */
  #lastMessage: string | undefined = undefined;

  constructor(
    private readonly subscriptions: Pick<Subscriptions, 'prefix' | 'subscribe' | 'hasSubscription' | 'isConfirmed'>,
    private readonly root?: string,
  ) {}

  listen(owner: string, wake: () => void): () => void {
    this.#waitingToQueue.add(wake);
    const channel = this.#channelOf(owner);
    // This subscription is never ended, so the next caller can join the queue at once.
    if (!this.subscriptions.hasSubscription(channel)) {
      this.subscriptions.subscribe(channel, (message) => this.#onMessage(message));
    }
    return () => void this.#waitingToQueue.delete(wake);
  }

  expect(
    key: string,
    owner: string,
    sentAt: Timestamp,
    ttlMs: number,
    entry: QueueEntry,
    secretPrefix = '',
  ): string | undefined {
    if (entry.previousOwner !== undefined) this.abandon(entry.previousOwner);
    if (!this.subscriptions.isConfirmed(this.#channelOf(owner))) return undefined;
    const leaseMs = Math.min(ttlMs, HAND_OFF_MS);
    // Instances without a protocol version read the lease from the end of an entry.
    const secret = `${secretPrefix}${randomUUID()}/${leaseMs}`;
    this.#queued.set(owner, { key, secret, sentAt, leaseMs, entry, fencingToken: undefined });
    return secret;
  }

  attemptAnswered(owner: string): void {
    const previousOwner = this.#queued.get(owner)?.entry.previousOwner;
    if (previousOwner !== undefined) this.#abandoned.delete(previousOwner);
  }

  takeHandOff(owner: string, at: Timestamp): HandOff | undefined {
    const attempt = this.#queued.get(owner);
    this.abandon(owner);
    if (attempt?.fencingToken === undefined) return undefined;
    const { sentAt, leaseMs, fencingToken } = attempt;
    const leftMs = monotonicEnd(sentAt, validityMs(leaseMs), at) - at.monotonic;
    if (leftMs < leaseMs * MIN_LEASE_LEFT || fencingToken > (at.wall + MAX_TOKEN_LEAD_MS) * 1000) return undefined;
    this.forget(owner);
    return { fencingToken, sentAt, leaseMs };
  }

  abandon(owner: string): void {
    const attempt = this.#queued.get(owner);
    if (!attempt) return;
    this.#queued.delete(owner);
    this.#abandoned.set(owner, attempt);
    if (this.#abandoned.size > MAX_ABANDONED) this.#abandoned.delete(this.#abandoned.keys().next().value!);
  }

  forget(owner: string): void {
    this.#queued.delete(owner);
    this.#abandoned.delete(owner);
  }

  /** Remembers the last channel, because the owner is nearly always of the same process. */
  #channelOf(owner: string): string {
    if (!owner.startsWith(this.#process)) {
      this.#process = owner.slice(0, owner.indexOf('/') + 1) || owner;
      this.#channel = handOffChannel(this.subscriptions.prefix, owner, this.root);
    }
    return this.#channel;
  }

  /** Such a message reveals the secret, so the attempt accepts no hand-off any more, and asks the server for the lock. */
  #wakeForUnversioned(message: string): boolean {
    const [, owner = '', leaseMs, secret] = UNVERSIONED_MESSAGE.exec(message) ?? [];
    const attempt = this.#queued.get(owner);
    if (attempt?.secret !== `${secret}/${leaseMs}`) return false;
    this.abandon(owner);
    attempt.entry.wake?.();
    return true;
  }

  #onMessage(message: string | undefined): void {
    const announcement = this.#lastMessage;
    this.#lastMessage = message;
    if (message === undefined) {
      for (const wake of [...this.#waitingToQueue]) wake();
      for (const { entry } of [...this.#queued.values()]) entry.wake?.();
      return;
    }
    if (this.#wakeForUnversioned(message)) return;
    const [, signedPart, owner = '', token, signature] = MESSAGE.exec(message) ?? [];
    const attempt = this.#queued.get(owner) ?? this.#abandoned.get(owner);
    if (!attempt || hash('sha1', signedPart + attempt.secret) !== signature) return;
    if (this.#abandoned.has(owner)) return this.onUnwanted?.(attempt.key, owner);
    const fencingToken = Number(token);
    const isAnnounced = announcement === hash('sha1', `${attempt.secret} ${signedPart}`);
    // Otherwise the next request of its caller gets the lock, if the key belongs to this attempt.
    if (isAnnounced && Number.isSafeInteger(fencingToken) && fencingToken > 0) attempt.fencingToken = fencingToken;
    attempt.entry.wake?.();
  }
}

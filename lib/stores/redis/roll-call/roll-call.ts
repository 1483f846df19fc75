import { elapsed, monotonicEnd, now, validityMs, type Timestamp } from '../../../common/deadline.js';
import { FailureError, type Failure } from '../../../common/failure.js';
import type { Clock } from '../../../common/runtime.js';
import { TICKET_INFIX } from '../../support/owner.js';
import { fenceName, lockName, markerName, rosterName } from '../node/key-names.js';
import { isFromHolder, type NodeReply, type NodeRequest, type RenewalBatch } from '../node/lock-node.js';
import { FENCE_RETENTION_MS } from '../node/lua.js';
import { toReleasedValue, toText, unexpectedReply } from '../node/reply-parser.js';
import type { Subscriptions } from '../pubsub/subscriptions.js';
import type { RedisClient } from '../redis-client.js';
import { Grants, isReleased, type Grant } from './grants.js';
import { explainFullPause, nameMissing, OWN_REASONS, type OwnReason } from './pause-reasons.js';
import {
  JOINED,
  LEAVE,
  PUBLISH,
  RECLAIM,
  RELEASED,
  SHORTEST_PAUSE_MS,
  UNKNOWN,
  type CheckIn,
  type Roster,
} from './roster-lua.js';

export interface RollCallSettings {
  /** Unique across all processes, and without spaces. The log names a missing instance by it. */
  readonly id: string;
  readonly root: string;
  readonly quarantineMs: number;
  readonly clock: Clock;
}

export interface RollCallListener {
  /** A `fallback` moves the locks of its instance, which therefore reclaims nothing and never reports. */
  hasFallback(): boolean;
  /** The roster has changed, or a message about that may be lost. */
  checkInIsDue(): void;
  /** Resolves when Redis has everything again that this instance knows, apart from its locks. */
  writeBack(): Promise<unknown>;
}

/** When a script was sent. */
export interface Stamp {
  /** On the monotonic clock. */
  readonly at: number;
  /** How many reclaims had ended by then. */
  readonly reclaims: number;
}

/** A check-in that is on its way. */
export interface SentCheckIn {
  readonly argument: CheckIn;
  readonly at: Timestamp;
  /** Whether this instance would have heard of each join from then on. */
  readonly wasListening: boolean;
  readonly messages: number;
  /** Why its copy may lack instances. */
  readonly gap: OwnReason | undefined;
}

export const CHECK_IN_INTERVAL_MS = 60_000;
/** For this long after a check-in, the copy of the roster counts, and the entry outlasts each new lock. */
const FRESH_MS = 2 * CHECK_IN_INTERVAL_MS;
/** Tokens come from the clocks of the instances. They still rise if those differ by less than the shortest pause. */
const LARGEST_SKEW_MS = SHORTEST_PAUSE_MS / 2;
/** A script blocks Redis while it runs. */
const LOCKS_PER_SCRIPT = 256;
const OVERTOOK_RECLAIM: Failure = {
  reason: 'it has restarted or was replaced, and the request came before the lock was reclaimed',
  kind: 'restarted',
};

/**
 * Lets the locks of this instance survive a restart of one Redis, and ends the pause once each instance that may hold a
 * lock has written its own back. docs/design/roll-call.md describes the protocol.
 *
 * The `DataWitness` sends a check-in with each of its comparisons. The reply is a copy of the roster, which this
 * instance adds to the roster of the next server process.
 */
export class RollCall {
  readonly grants: Grants;
  /** The roster of the last check-in. */
  #copy: { readonly roster: Roster; readonly origin: string; readonly sent: SentCheckIn } | undefined;
  /** The ids from messages, each with the number of its message. Kept until a later check-in has answered. */
  readonly #heard = new Map<string, number>();
  #messages = 0;
  #isListening = (): boolean => false;
  /** The longest lease for which a request waits, until a check-in has covered it. */
  #wantedMs = 0;
  #reclaims = 0;
  #hasClockOfServer = false;
  /** Whether the last two check-ins have both created the roster, as on a server that evicts it at once. */
  #losesRoster = false;
  /** The `gap` of the copy that this instance has added to the present roster. */
  #addedGap: OwnReason | undefined;
  #writeBack: { readonly origin: string; isDone: boolean } | undefined;

  constructor(
    private readonly client: RedisClient,
    private readonly settings: RollCallSettings,
    private readonly listener: RollCallListener,
  ) {
    this.grants = new Grants(settings.clock);
  }

  /** The keys that a comparison needs for the check-in. */
  get keys(): string[] {
    return [rosterName(this.settings.root)];
  }

  get mayEndEarly(): boolean {
    return this.#copy?.roster.mayEndEarly === true;
  }

  get waitsForReturn(): boolean {
    return this.#copy?.roster.waitsForReturn === true;
  }

  /** False if a restart is known to have caused the pause. */
  get mayFollowFlush(): boolean {
    return this.#copy?.roster.mayReclaim !== true;
  }

  /** Returns why the last check-in has not ended the pause, as a text that follows "because". */
  explainPause(): string | undefined {
    // With a fallback, no pause ends early.
    if (!this.#copy || this.listener.hasFallback()) return undefined;
    const { roster, origin } = this.#copy;
    if (!roster.mayEndEarly) return explainFullPause(roster, origin, this.#addedGap);
    const own = this.#findReasonNotToReport(origin);
    return own ? OWN_REASONS[own] : nameMissing(roster, this.settings.id);
  }

  listen(subscriptions: Pick<Subscriptions, 'prefix' | 'subscribe' | 'hasSubscription' | 'isConfirmed'>): void {
    const roster = subscriptions.prefix + rosterName(this.settings.root);
    if (subscriptions.hasSubscription(roster)) return;
    this.#isListening = () => subscriptions.isConfirmed(roster);
    subscriptions.subscribe(roster, (message) => this.#onMessage(message));
  }

  stamp(): Stamp {
    return { at: this.settings.clock.monotonic(), reclaims: this.#reclaims };
  }

  /** Whether the entry of this instance outlasts a lease that begins now. */
  covers(leaseMs: number): boolean {
    const sent = this.#copy?.sent;
    if (!sent) return false;
    return elapsed(this.settings.clock, sent.at) + validityMs(leaseMs) <= validityMs(sent.argument.lifetimeMs);
  }

  /** Lets the next check-in cover this lease. Returns whether one that is on its way may not. */
  extendEntry(leaseMs: number): boolean {
    if (leaseMs <= Math.max(this.#wantedMs, this.settings.quarantineMs)) return false;
    this.#wantedMs = leaseMs;
    return true;
  }

  /** @param hasMetOutage whether this instance has ever found the server down */
  beginCheckIn(hasMetOutage: boolean): SentCheckIn {
    const { id, quarantineMs, clock } = this.settings;
    const copy = this.#copy;
    const at = now(clock);
    // The entry never gets shorter, because a lock that it covers may still be held.
    const leftMs = copy ? monotonicEnd(copy.sent.at, copy.sent.argument.lifetimeMs, at) - at.monotonic : 0;
    const [gap, hasFallback] = [this.#findGap(), this.listener.hasFallback()];
    const knowsAll = copy && !gap && !hasFallback;
    const argument: CheckIn = {
      id,
      lifetimeMs: Math.ceil(Math.max(leftMs, FRESH_MS + Math.max(quarantineMs, this.#wantedMs))),
      quarantineMs,
      copy: [copy?.roster.ids, ...this.#heard.keys(), knowsAll ? '' : UNKNOWN].join(' '),
      reportsFor: copy && !hasFallback && !this.#findReasonNotToReport(copy.origin) ? copy.origin : '',
      startedInOutage: hasMetOutage && !copy && quarantineMs > 0 && !hasFallback,
      holdsNothing: !hasFallback && (!copy || copy.roster.waitsForReturn) && this.grants.findValid().length === 0,
    };
    return { argument, at, wasListening: this.#isListening(), messages: this.#messages, gap };
  }

  /** Returns whether `reclaim` must follow, before any other reply counts. */
  checkedIn(sent: SentCheckIn, origin: string, roster: Roster, isLoss: boolean): boolean {
    const isNewOrigin = origin !== this.#copy?.origin;
    this.#losesRoster = roster.isNew && this.#copy?.roster.isNew === true;
    this.#copy = { roster, origin, sent };
    if (isNewOrigin) this.#addedGap = sent.gap;
    for (const [id, message] of this.#heard) if (message <= sent.messages) this.#heard.delete(id);
    if (this.covers(this.#wantedMs)) this.#wantedMs = 0;
    const mayReclaim = roster.mayReclaim && !this.listener.hasFallback();
    // A flush may be deliberate, so a later restart must not bring these locks back.
    if (isLoss && !mayReclaim) this.grants.revokeAll();
    if (mayReclaim && this.#writeBack?.origin !== origin) this.#startWriteBack(origin);
    const hasLocksToReclaim = this.#findLocksToReclaim(origin).length > 0;
    return mayReclaim && (isNewOrigin || hasLocksToReclaim);
  }

  /** Must be called for each check-in, with the time at which Redis has run it. */
  compareClock({ at }: SentCheckIn, serverMs: number): void {
    const isAhead = at.wall > serverMs + LARGEST_SKEW_MS;
    this.#hasClockOfServer = !isAhead && this.settings.clock.wall() >= serverMs - LARGEST_SKEW_MS;
  }

  /** Writes the locks of this instance back. @throws the error of a script */
  async reclaim(origin: string): Promise<void> {
    const grants = this.#findLocksToReclaim(origin);
    const scripts: Promise<void>[] = [];
    for (let first = 0; first < grants.length; first += LOCKS_PER_SCRIPT)
      scripts.push(this.#reclaimPart(grants.slice(first, first + LOCKS_PER_SCRIPT), origin));
    const results = await Promise.allSettled(scripts);
    this.#reclaims++;
    const failed = results.find((result) => result.status === 'rejected');
    if (failed) throw failed.reason;
  }

  /**
   * Returns why the reply to a holder says nothing, if its request may have come before the reclaim. A refusal is then
   * outdated, and the reclaim may have undone a renewal or a release with marks. Their senders try again.
   */
  findObjection(request: NodeRequest | RenewalBatch, reply: NodeReply | undefined, stamp: Stamp): Failure | undefined {
    if (stamp.reclaims === this.#reclaims) return undefined;
    if (!('verb' in request)) return OVERTOOK_RECLAIM;
    const mayBeUndone = request.verb === 'renew' || request.marks !== undefined;
    return mayBeUndone || (isFromHolder(request) && reply?.status === 'no') ? OVERTOOK_RECLAIM : undefined;
  }

  /** Removes the entry of this instance, unless it still has a lock or a `minHold`, or its tokens may be ahead. */
  async leave(): Promise<void> {
    const { id, root } = this.settings;
    if (!this.#hasClockOfServer || this.grants.findValid().length > 0) return;
    await this.client.eval(LEAVE, 1, rosterName(root), id);
  }

  #findGap(): OwnReason | undefined {
    const sent = this.#copy?.sent;
    if (!sent) return undefined;
    if (elapsed(this.settings.clock, sent.at) >= FRESH_MS) return 'oldCopy';
    return sent.wasListening ? undefined : 'noSubscription';
  }

  /** Undefined if each lock of this instance is reclaimed, released or expired, and everything else is written back. */
  #findReasonNotToReport(origin: string): OwnReason | undefined {
    if (this.#writeBack?.origin !== origin || !this.#writeBack.isDone) return 'writeBack';
    if (!this.#hasClockOfServer) return 'clock';
    const isSettled = ({ reclaimedOn, state }: Grant): boolean => reclaimedOn === origin && state !== 'marking';
    return this.grants.findValid().every(isSettled) ? undefined : 'lock';
  }

  #findLocksToReclaim(origin: string): Grant[] {
    return this.grants
      .findValid()
      .filter(({ token, revokedAt, reclaimedOn }) => token > 0 && revokedAt === undefined && reclaimedOn !== origin);
  }

  async #reclaimPart(grants: readonly Grant[], origin: string): Promise<void> {
    const { root, quarantineMs, clock } = this.settings;
    const sentAt = clock.monotonic();
    const names = grants.flatMap(({ key }) => [lockName(key, root), fenceName(key, root)]);
    const keys = [rosterName(root), markerName(root), ...names];
    const values = grants.map((grant) => (isReleased(grant) ? toReleasedValue(grant.owner) : grant.owner));
    const locks = grants.flatMap(({ token, endsAt }, index) => [
      values[index],
      token,
      Math.max(1, Math.ceil(endsAt - sentAt)),
    ]);
    const args = [origin, quarantineMs, FENCE_RETENTION_MS, ...locks].map(String);
    const reply = await this.client.eval(RECLAIM, keys.length, ...keys, ...args);
    const results = toText(reply) ?? '';
    if (results.length !== grants.length || /[^01]/.test(results)) throw new FailureError(unexpectedReply(reply));
    for (const [index, grant] of grants.entries()) {
      if (results[index] === '1') this.grants.reclaimed(grant, origin, values[index]!);
      else grant.revokedAt = clock.monotonic();
    }
  }

  #startWriteBack(origin: string): void {
    const writeBack = (this.#writeBack = { origin, isDone: false as boolean });
    this.listener.writeBack().then(
      () => (writeBack.isDone = true),
      () => {
        // The next check-in tries again.
        if (this.#writeBack === writeBack) this.#writeBack = undefined;
      },
    );
  }

  #onMessage(message: string | undefined): void {
    if (message?.startsWith(RELEASED)) {
      const [owner = '', ...linesOfKey] = message.slice(RELEASED.length).split('\n');
      return this.grants.revoke(owner, linesOfKey.join('\n'));
    }
    const ids = message?.startsWith(JOINED) ? message.slice(JOINED.length).split(' ') : [];
    if (message === JOINED + this.settings.id || (message === undefined && !this.#isListening())) return;
    this.#messages++;
    for (const id of ids) this.#heard.set(id, this.#messages);
    // While each check-in creates the roster, it would cause the next one. That one then waits for its timer.
    if (!this.#losesRoster) this.listener.checkInIsDue();
  }
}

/** Returns for how long a request lets this instance rely on a key, in ms. */
export function leaseOf({ verb, ttlMs, newOwner }: NodeRequest): number {
  const isLease = verb !== 'markDone' && verb !== 'ping' && verb !== 'raiseFence' && !newOwner?.includes(TICKET_INFIX);
  return isLease ? ttlMs : 0;
}

/** Tells the holder of a lock that it must not reclaim it. Also for a store that has no roll call itself. */
export async function publishForcedRelease(
  client: RedisClient,
  root: string,
  key: string,
  owner: string,
): Promise<void> {
  await client.eval(PUBLISH, 1, rosterName(root), `${RELEASED}${owner}\n${key}`);
}

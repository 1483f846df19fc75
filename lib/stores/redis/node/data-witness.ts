import { Backoff } from '../../../common/backoff.js';
import { DeadlineTimer } from '../../../common/deadline-timer.js';
import { FailureError, type Failure } from '../../../common/failure.js';
import { runInBackground, type Clock, type Timers } from '../../../common/runtime.js';
import type { RedisClient } from '../redis-client.js';
import { CHECK_IN_INTERVAL_MS, leaseOf, RollCall, type Stamp } from '../roll-call/roll-call.js';
import { CHECK_IN, RETURN_MS, SHORTEST_PAUSE_MS, type Roster } from '../roll-call/roster-lua.js';
import { readDurability } from './durability.js';
import { markerName, originName } from './key-names.js';
import { asksForGrant, missesLock, reliesOnData } from './lock-node.js';
import type { NodeReply, NodeRequest, RenewalBatch } from './lock-node.js';
import { classify } from './node-errors.js';
import type { QuarantineLog } from './quarantine-log.js';
import { compareOrigin, type QuarantineRules } from './quarantine-lua.js';
import { toText, unexpectedReply } from './reply-parser.js';

export interface WitnessSettings extends QuarantineRules {
  readonly name: string;
  readonly root: string;
  readonly quarantineMs: number;
  /** Whether each grant waits for replicas, so that a promoted one has it. */
  readonly waitsForReplicas: boolean;
  readonly clock: Clock;
  readonly log: QuarantineLog;
  /** Only for a single Redis, and a store that takes locks. It takes part even if its own `quarantineMs` is 0. */
  readonly rollCall?: { readonly id: string } | undefined;
}

export interface WitnessListener {
  /** Whether a `fallback` has the completion markers and the records of jobs. */
  hasFallback(): boolean;
  /** Whether a `fallback` identifies the server of each new connection. */
  fallbackNoticesRestart(): boolean;
  /** Whether this instance has ever found the server down. */
  hasMetOutage(): boolean;
  /** The server has become a replica. A client leaves it only when a command fails for that reason. */
  serverDemoted(): void;
  shardsFound(): void;
  pauseEnded(): void;
  /** As in `RollCallListener`. */
  writeBack(): Promise<unknown>;
}

/** What the script `compareOrigin` has found. quarantine-lua.ts describes the marker and the origin. */
interface Sighting {
  readonly marker: string;
  readonly origin: string;
  readonly dataSince: string;
  readonly serverMs: number;
  readonly mayLackWrites: boolean;
  readonly hasAppendOnlyFile: boolean;
  readonly roster: Roster | undefined;
}

/**
 * Why the server is compared.
 * - `check-in`: only for the roster, on a connection that has been compared.
 * - `guarded`: a `fallback` keeps a new server process from deciding.
 */
type Occasion = 'check-in' | 'doubt' | 'guarded';

/** A reply, and the script that has returned it. */
export interface Arrival {
  /** Whether it has waited for `pending`, so that its script may have run before the comparison. */
  readonly isEarly: boolean;
  readonly stamp: Stamp | undefined;
}

/** Each reply gives a slightly different end of the same quarantine, because replies take time. */
const TOLERANCE_MS = 2000;
/** How often an instance checks in while a roll call can end the pause. */
const ROLL_CALL_INTERVAL_MS = 250;
/** For a comparison that has failed. An idle instance has no request that would repeat it. */
const RETRY_BACKOFF = new Backoff(ROLL_CALL_INTERVAL_MS, CHECK_IN_INTERVAL_MS);
/** Healthy instances have reported by then. */
const OVERDUE_MS = RETURN_MS + SHORTEST_PAUSE_MS;

/**
 * Remembers which data and which server process a node has had. If either changes, the node may have forgotten locks,
 * so the witness starts the quarantine for all instances, and reports it.
 *
 * It compares at the start of each connection, because a restart or a promotion breaks the earlier one. Replies on
 * that connection wait for the result: a client of the application can send requests before the comparison.
 * With a `RollCall`, each comparison is also a check-in, and replies wait for the reclaim as well.
 */
export class DataWitness {
  /** Set while replies must wait for the comparison. */
  pending: Promise<void> | undefined;
  readonly rollCall: RollCall | undefined;
  #endPending: (() => void) | undefined;
  /** The latest comparison, while it runs. */
  #running: Promise<void> | undefined;
  #occasion: Occasion = 'doubt';
  /** Why the server of the present connection has not been compared. */
  #failure: Failure | undefined;
  #known: Sighting | undefined;
  /** The settings of the known server, if it saves each write. */
  #durability: string | undefined;
  #quarantineEndsAt = Number.NEGATIVE_INFINITY;
  #lossReportedAt = Number.NEGATIVE_INFINITY;
  /** The pause that was running at the last comparison. */
  #pause: { readonly seenAt: number; isExplained: boolean } | undefined;
  /** The comparisons that have failed in a row, and the failure of the last one. */
  #failed: { readonly count: number; readonly last: Failure } | undefined;
  /** Whether another check-in must follow the running comparison. */
  #isCheckInDue = false;
  #isClosed = false;
  readonly #script: string;
  readonly #timer: DeadlineTimer;

  constructor(
    private readonly client: RedisClient,
    private readonly settings: WitnessSettings,
    private readonly listener: WitnessListener,
    timers: Timers,
  ) {
    const { root, quarantineMs, clock, rollCall } = settings;
    this.#script = compareOrigin(settings, rollCall && CHECK_IN);
    this.#timer = new DeadlineTimer({ clock, timers }, () => this.#onTimer());
    this.rollCall =
      rollCall &&
      new RollCall(
        client,
        { ...rollCall, root, quarantineMs, clock },
        {
          hasFallback: () => listener.hasFallback(),
          checkInIsDue: () => this.#checkIn(),
          // Nobody would report the end of that pause.
          writeBack: async () => this.#isClosed || listener.writeBack(),
        },
      );
  }

  /** Requests carry it, so that their scripts find a flush. Empty before the first comparison. */
  get marker(): string {
    return this.#known?.marker ?? '';
  }

  connected(): void {
    this.#holdReplies();
    this.#start(this.listener.fallbackNoticesRestart() ? 'guarded' : 'doubt');
  }

  async whenCompared(): Promise<void> {
    while (this.#running) await this.#running;
  }

  close(): void {
    this.#isClosed = true;
    this.#timer.cancel();
  }

  /** Must be called for each error of a script. Two of them show a change that has broken no connection. */
  scriptFailed(failure: Failure): void {
    // Behind a proxy that keeps connections open, only this shows a restart.
    if (failure.serverCode === 'NOSCRIPT') this.#compareBeforeReplies();
    // A demoted primary gets the data of another server, and may be promoted again.
    if (failure.serverCode === 'READONLY') this.#failure = failure;
  }

  /** Must be called before each request that is sent. */
  beforeRequest(request: NodeRequest): void {
    // A replica, for example, refuses the comparison.
    if (this.#failure && (asksForGrant(request) || request.verb === 'isDone')) this.#compareBeforeReplies();
    this.beforeLease(leaseOf(request));
  }

  /** Checks in ahead of a request whose lock would outlast the entry of this instance. The request doesn't wait for that. */
  beforeLease(leaseMs: number): void {
    if (leaseMs === 0 || !this.rollCall || this.rollCall.covers(leaseMs)) return;
    const isLonger = this.rollCall.extendEntry(leaseMs);
    if ((this.pending && !isLonger) || this.client.status !== 'ready') return;
    const occasion = this.pending ? this.#occasion : 'check-in';
    this.#holdReplies();
    this.#start(occasion);
  }

  /** Returns the reply, or what replaces it. */
  screen(request: NodeRequest, reply: NodeReply, arrival: Arrival): NodeReply | Failure {
    const { isEarly, stamp } = arrival;
    if (reliesOnData(request, reply)) {
      if (this.#failure && (this.#known || this.#isLoading)) return this.#failure;
      const remainingMs = isEarly ? Math.ceil(this.#quarantineEndsAt - this.settings.clock.monotonic()) : 0;
      if (remainingMs > 0) reply = { status: 'quarantined', remainingMs };
    }
    if (!this.rollCall || !stamp) return reply;
    if (reply.status === 'quarantined') {
      return { ...reply, mayEndEarly: this.rollCall.mayEndEarly, mayFollowFlush: this.rollCall.mayFollowFlush };
    }
    const isRenewal = request.verb === 'renew' || request.verb === 'renewShared';
    const objection =
      this.rollCall.findObjection(request, reply, stamp) ??
      (isRenewal ? this.#findUncovered(request.ttlMs) : undefined);
    if (!objection) this.rollCall.grants.replyDelivered(request, reply, stamp.at);
    return objection ?? reply;
  }

  /** Returns why the reply to many renewals doesn't count, if it doesn't. */
  screenRenewals(renewals: RenewalBatch, refused: readonly number[], { stamp }: Arrival): Failure | undefined {
    if (!this.rollCall || !stamp) return undefined;
    const objection = this.rollCall.findObjection(renewals, undefined, stamp) ?? this.#findUncovered(renewals.ttlMs);
    if (!objection) this.rollCall.grants.batchRenewed(renewals, refused, stamp.at);
    return objection;
  }

  /** Must be called for each reply, also a late one. */
  replyArrived(request: NodeRequest, reply: NodeReply): void {
    const { clock, trustsNewServer, quarantineMs } = this.settings;
    if (reply.status === 'quarantined' && !reply.isPending) {
      const now = clock.monotonic();
      const isNews = now >= this.#quarantineEndsAt || now + reply.remainingMs > this.#quarantineEndsAt + TOLERANCE_MS;
      if (isNews) this.#compareAgain();
    } else if (missesLock(request, reply) && trustsNewServer && quarantineMs > 0) {
      // Otherwise a new instance could take an emptied server for a new one.
      this.#compareAgain();
    }
  }

  /** Compares now, and returns whether a loss has been reported in the last `withinMs`, or since this call. */
  async reportLoss(withinMs: number): Promise<boolean> {
    const since = this.settings.clock.monotonic() - withinMs;
    this.#compareAgain();
    await this.#running;
    return this.#lossReportedAt >= since;
  }

  /** Returns why a renewal must not count: its check-in has failed, so the lock could outlast the entry. */
  #findUncovered(leaseMs: number): Failure | undefined {
    return this.#failure && this.#known && !this.rollCall!.covers(leaseMs) ? this.#failure : undefined;
  }

  /** A client without a ready check connects before the server has its data. */
  get #isLoading(): boolean {
    return this.#failed?.last.serverCode === 'LOADING';
  }

  #holdReplies(): void {
    this.pending ??= new Promise((resolve) => (this.#endPending = resolve));
  }

  #compareBeforeReplies(): void {
    if (this.pending || this.client.status !== 'ready') return;
    this.#holdReplies();
    this.#start('doubt');
  }

  #compareAgain(): void {
    if (!this.#running && this.client.status === 'ready') this.#start('doubt');
  }

  #onTimer(): void {
    // An address that has never led to a primary is wrong, and new connections would not help.
    if (this.#known && this.#failed?.last.serverCode === 'READONLY') this.listener.serverDemoted();
    if (this.#failure) this.#compareBeforeReplies();
    else this.#checkIn();
  }

  /** Without a connection, the next one checks in. */
  #checkIn(): void {
    if (this.#running) this.#isCheckInDue = true;
    else if (this.client.status === 'ready' && !this.#isClosed) this.#start('check-in');
  }

  #start(occasion: Occasion): void {
    const end = (failure: Failure | undefined): void => {
      if (failure?.kind === 'cross-slot') this.listener.shardsFound();
      if (this.#running !== running) return;
      if (this.pending) this.#failure = failure;
      this.#failed = failure && { count: (this.#failed?.count ?? 0) + 1, last: failure };
      this.#endPending?.();
      this.#running = this.pending = this.#endPending = undefined;
      this.#scheduleNext();
    };
    this.#occasion = occasion;
    this.#isCheckInDue = false;
    const running: Promise<void> = runInBackground(() => this.#compare(occasion)).then(
      () => end(undefined),
      (error: unknown) => end(classify(error)),
    );
    this.#running = running;
  }

  /** A comparison also shows the end of a pause, which another instance may have moved. */
  #scheduleNext(): void {
    this.#timer.cancel();
    if (this.#isClosed) return;
    if (this.#isCheckInDue) return this.#checkIn();
    const now = this.settings.clock.monotonic();
    if (this.rollCall) this.#timer.schedule(now + CHECK_IN_INTERVAL_MS);
    if (this.rollCall && this.#failed) {
      // Loading ends by itself, and the other instances then wait for this one.
      return this.#timer.schedule(now + RETRY_BACKOFF.pauseMs(this.#isLoading ? 0 : this.#failed.count - 1));
    }
    if (!this.#pause) return;
    const soonest = now + ROLL_CALL_INTERVAL_MS;
    const isOverdue = this.#quarantineEndsAt <= now;
    this.#timer.schedule(this.rollCall?.mayEndEarly || isOverdue ? soonest : this.#quarantineEndsAt);
  }

  async #compare(occasion: Occasion): Promise<void> {
    const { client, settings, rollCall } = this;
    const [earlier, knownOrigin] = [this.#durability, this.#known?.origin];
    const isCheckIn = occasion === 'check-in';
    // The earlier process must have saved each write, and the present one must have loaded the same files.
    const hasEachWrite = !isCheckIn && earlier !== undefined && (await readDurability(client)) === earlier;
    const isGuarded = occasion === 'guarded';
    const survives = [isGuarded || settings.waitsForReplicas, isGuarded || hasEachWrite].map(String);
    const keys = [markerName(settings.root), originName(settings.root), ...(rollCall?.keys ?? [])];
    const checkIn = rollCall?.beginCheckIn(this.#isLoading || this.listener.hasMetOutage());
    const args = [this.#known?.origin ?? '', ...survives, ...(checkIn ? [JSON.stringify(checkIn.argument)] : [])];
    const sighting = toSighting(await client.eval(this.#script, keys.length, ...keys, ...args));
    const { origin, roster } = sighting;
    const loss = this.#known && !settings.readOnly ? findLoss(this.#known, sighting) : undefined;
    if (checkIn) rollCall?.compareClock(checkIn, sighting.serverMs);
    const mustReclaim = checkIn && roster && rollCall?.checkedIn(checkIn, origin, roster, loss !== undefined);
    // An instance that writes nothing can't tell its own view of an empty server from a loss.
    if (sighting.marker !== '') this.#learn(sighting, loss);
    if (!hasEachWrite && (!isCheckIn || origin !== knownOrigin)) {
      this.#durability = undefined;
      if (sighting.hasAppendOnlyFile) void readDurability(client).then((durability) => (this.#durability = durability));
    }
    if (!mustReclaim) return;
    this.#holdReplies();
    await rollCall?.reclaim(origin);
  }

  #learn(present: Sighting, loss: Loss | undefined): void {
    const { name, quarantineMs, clock, log } = this.settings;
    const [known, earlierPause] = [this.#known, this.#pause];
    this.#known = present;
    if (quarantineMs === 0) return;
    const now = clock.monotonic();
    const remainingMs = Math.min(Math.max(0, Number(present.marker) + quarantineMs - present.serverMs), quarantineMs);
    this.#quarantineEndsAt = now + remainingMs;
    const isNew = loss !== undefined || present.marker !== known?.marker;
    if (remainingMs === 0) this.#pause = undefined;
    else if (isNew || !earlierPause) this.#pause = { seenAt: now, isExplained: false };
    const reason = this.#takeReason();
    const outlook = { mayEndEarly: this.rollCall?.mayEndEarly === true, reason };
    if (loss) {
      this.#lossReportedAt = now;
      log.lost(name, loss, remainingMs, this.listener.hasFallback(), outlook);
    } else if (this.#pause && isNew) {
      if (this.rollCall?.waitsForReturn) log.waitsForReturn(name, Math.min(RETURN_MS, remainingMs));
      else log.found(name, remainingMs, outlook);
    } else if (reason !== undefined) log.continues(name, reason);
    if (!earlierPause || this.#pause) return;
    log.ended(name);
    this.listener.pauseEnded();
  }

  /** Returns why the pause takes longer than usual, once for each pause. */
  #takeReason(): string | undefined {
    const [pause, { rollCall }] = [this.#pause, this];
    if (!pause || !rollCall || pause.isExplained) return undefined;
    if (rollCall.mayEndEarly && this.settings.clock.monotonic() < pause.seenAt + OVERDUE_MS) return undefined;
    const reason = rollCall.explainPause();
    pause.isExplained = reason !== undefined;
    return reason;
  }
}

type Loss = 'all data' | 'latest writes';

function findLoss(known: Sighting, present: Sighting): Loss | undefined {
  if (present.dataSince !== known.dataSince) return 'all data';
  // Two comparisons can be on their way with the same origin.
  return present.mayLackWrites && present.origin !== known.origin ? 'latest writes' : undefined;
}

/** @throws FailureError */
function toSighting(reply: unknown): Sighting {
  const parts = Array.isArray(reply) ? reply.map(toText) : [];
  const [marker, origin, serverMs, mayLackWrites, hasAppendOnlyFile, roster] = parts;
  if (parts.length === 1 && marker !== undefined) throw new FailureError(classify(marker));
  const dataSince = /^(\d+) \S+ \d+$/.exec(origin ?? '')?.[1];
  if (marker === undefined || !origin || !dataSince) throw new FailureError(unexpectedReply(reply));
  return {
    marker,
    origin,
    dataSince,
    serverMs: Number(serverMs),
    mayLackWrites: mayLackWrites === 'true',
    hasAppendOnlyFile: hasAppendOnlyFile === 'true',
    roster: roster === undefined ? undefined : (JSON.parse(roster) as Roster),
  };
}

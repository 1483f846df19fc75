import { FailureError, type Failure } from '../../../common/failure.js';
import type { Clock } from '../../../common/runtime.js';
import type { RedisClient } from '../redis-client.js';
import { readDurability } from './durability.js';
import { markerName, originName } from './key-names.js';
import type { NodeReply } from './lock-node.js';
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
}

export interface WitnessListener {
  /** Whether a `fallback` has the completion markers and the records of jobs. */
  hasFallback(): boolean;
  /** Whether a `fallback` identifies the server of each new connection. */
  fallbackNoticesRestart(): boolean;
  shardsFound(): void;
}

/** What the script `compareOrigin` has found. quarantine-lua.ts describes the marker and the origin. */
interface Sighting {
  readonly marker: string;
  readonly origin: string;
  readonly dataSince: string;
  readonly serverMs: number;
  readonly mayLackWrites: boolean;
  readonly hasAppendOnlyFile: boolean;
}

/** Each reply gives a slightly different end of the same quarantine, because replies take time. */
const TOLERANCE_MS = 2000;

/**
 * Remembers which data and which server process a node has had. If either changes, the node may have forgotten locks,
 * so the witness starts the quarantine for all instances, and reports it.
 *
 * It compares at the start of each connection, because a restart or a promotion breaks the earlier one. Replies on
 * that connection wait for the result: a client of the application can send requests before the comparison.
 */
export class DataWitness {
  /** Set while replies must wait for the comparison. */
  pending: Promise<void> | undefined;
  #endPending: (() => void) | undefined;
  /** The latest comparison, while it runs. */
  #running: Promise<void> | undefined;
  /** Why the server of the present connection has not been compared. */
  #failure: Failure | undefined;
  #known: Sighting | undefined;
  /** The settings of the known server, if it saves each write. */
  #durability: string | undefined;
  #quarantineEndsAt = Number.NEGATIVE_INFINITY;
  #lossReportedAt = Number.NEGATIVE_INFINITY;
  readonly #script: string;

  constructor(
    private readonly client: RedisClient,
    private readonly settings: WitnessSettings,
    private readonly listener: WitnessListener,
  ) {
    this.#script = compareOrigin(settings);
  }

  /** Requests carry it, so that their scripts find a flush. Empty before the first comparison. */
  get marker(): string {
    return this.#known?.marker ?? '';
  }

  connected(): void {
    this.#holdReplies();
    this.#start(this.listener.fallbackNoticesRestart());
  }

  /** Must be called for each error of a script. Two of them show a change that has broken no connection. */
  scriptFailed(failure: Failure): void {
    // Behind a proxy that keeps connections open, only this shows a restart.
    if (failure.serverCode === 'NOSCRIPT') this.#compareBeforeReplies();
    // A demoted primary gets the data of another server, and may be promoted again.
    if (failure.serverCode === 'READONLY') this.#failure = failure;
  }

  /** Must be called before a request whose reply relies on the data. A replica, for example, refuses the comparison. */
  retryIfFailed(): void {
    if (this.#failure) this.#compareBeforeReplies();
  }

  /**
   * Returns what replaces a reply that relies on the data, if anything does.
   * @param isEarly whether it has waited for `pending`, so that its script may have run before the comparison
   */
  findObjection(isEarly: boolean): NodeReply | Failure | undefined {
    if (this.#failure) return this.#known && this.#failure;
    if (!isEarly) return undefined;
    const remainingMs = Math.ceil(this.#quarantineEndsAt - this.settings.clock.monotonic());
    return remainingMs > 0 ? { status: 'quarantined', remainingMs } : undefined;
  }

  /** Must be called for each reply that says that the node is in quarantine. */
  quarantineFound(remainingMs: number): void {
    const now = this.settings.clock.monotonic();
    if (now >= this.#quarantineEndsAt || now + remainingMs > this.#quarantineEndsAt + TOLERANCE_MS)
      this.#compareAgain();
  }

  /** Must be called when a holder's lock is gone. Otherwise a new instance could take an emptied server for a new one. */
  lockMissed(): void {
    if (this.settings.trustsNewServer) this.#compareAgain();
  }

  /** Compares now, and returns whether a loss has been reported in the last `withinMs`, or since this call. */
  async reportLoss(withinMs: number): Promise<boolean> {
    const since = this.settings.clock.monotonic() - withinMs;
    this.#compareAgain();
    await this.#running;
    return this.#lossReportedAt >= since;
  }

  #holdReplies(): void {
    this.pending ??= new Promise((resolve) => (this.#endPending = resolve));
  }

  #compareBeforeReplies(): void {
    if (this.pending || this.client.status !== 'ready') return;
    this.#holdReplies();
    this.#start();
  }

  #compareAgain(): void {
    if (!this.#running && this.client.status === 'ready') this.#start();
  }

  /** @param isGuarded whether a `fallback` keeps a new server process from deciding */
  #start(isGuarded = false): void {
    const end = (failure: Failure | undefined): void => {
      if (failure?.kind === 'cross-slot') this.listener.shardsFound();
      if (this.#running !== running) return;
      if (this.pending) this.#failure = failure;
      this.#endPending?.();
      this.#running = this.pending = this.#endPending = undefined;
    };
    const running: Promise<void> = this.#compare(isGuarded).then(
      () => end(undefined),
      (error: unknown) => end(classify(error)),
    );
    this.#running = running;
  }

  async #compare(isGuarded: boolean): Promise<void> {
    const { client, settings } = this;
    const earlier = this.#durability;
    // The earlier process must have saved each write, and the present one must have loaded the same files.
    const hasEachWrite = earlier !== undefined && (await readDurability(client)) === earlier;
    const survives = [isGuarded || settings.waitsForReplicas, isGuarded || hasEachWrite].map(String);
    const keys = [markerName(settings.root), originName(settings.root)];
    const sighting = toSighting(await client.eval(this.#script, 2, ...keys, this.#known?.origin ?? '', ...survives));
    // An instance that writes nothing can't tell its own view of an empty server from a loss.
    if (sighting.marker !== '') this.#learn(sighting);
    if (hasEachWrite) return;
    this.#durability = undefined;
    if (sighting.hasAppendOnlyFile) void readDurability(client).then((durability) => (this.#durability = durability));
  }

  #learn(present: Sighting): void {
    const { name, quarantineMs, clock, log, readOnly } = this.settings;
    const known = this.#known;
    this.#known = present;
    const remainingMs = Math.min(Math.max(0, Number(present.marker) + quarantineMs - present.serverMs), quarantineMs);
    this.#quarantineEndsAt = clock.monotonic() + remainingMs;
    const loss = known && !readOnly ? findLoss(known, present) : undefined;
    if (loss) {
      this.#lossReportedAt = clock.monotonic();
      log.lost(name, loss, remainingMs, this.listener.hasFallback());
    } else if (remainingMs > 0 && present.marker !== known?.marker) log.found(name, remainingMs);
  }
}

function findLoss(known: Sighting, present: Sighting): 'all data' | 'latest writes' | undefined {
  if (present.dataSince !== known.dataSince) return 'all data';
  // Two comparisons can be on their way with the same origin.
  return present.mayLackWrites && present.origin !== known.origin ? 'latest writes' : undefined;
}

/** @throws FailureError */
function toSighting(reply: unknown): Sighting {
  const parts = Array.isArray(reply) ? reply.map(toText) : [];
  const [marker, origin, serverMs, mayLackWrites, hasAppendOnlyFile] = parts;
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
  };
}

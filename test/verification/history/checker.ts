import { checkRecords } from '../invariants/invariant-checker.js';

/**
 * One call of a process. Times come from the monotonic clock of the machine, which all processes share, in ms. The outcome of a call without a reply is `unknown`: it may have had an effect or not.
 */
export interface Operation {
  readonly process: string;
  readonly key: string;
  /** The id of the attempt. An acquire starts an attempt, and its renewals and its release have the same id. */
  readonly attempt: string;
  readonly type: 'acquire' | 'renew' | 'release';
  /** The start of the call and the time of its reply. Infinity without a reply. */
  readonly invokedAt: number;
  readonly answeredAt: number;
  /** ok: granted, renewed or released. no: the key is busy, or for renewals and releases, the lock was lost. */
  readonly outcome: 'ok' | 'no' | 'unknown';
  /** Only for a successful acquire. */
  readonly token?: number;
  /** The ttl of an acquire or a renewal. */
  readonly ttlMs: number;
}

export interface CheckerSettings {
  /** Returns how long a holder may rely on a lock with this ttl. */
  readonly validityMs: (ttlMs: number) => number;
  /** How long a key can stay locked after its ttl or its release. */
  readonly maxReleaseDelayMs: number;
  /** Whether a store may lose a lock early and report that to the holder. It must still not grant the lock to another attempt early. */
  readonly mayLoseLocks: boolean;
  /** The times when processes were killed. From then on they hold nothing, so a store may grant their locks to others immediately. */
  readonly killedAt?: Readonly<Record<string, number>>;
}

/** The time in which an attempt held its key, as far as its operations show it. */
export class Hold {
  /** The lock was granted between these times. */
  readonly grantedAfter: number;
  readonly grantedBefore: number;
  /** The lock was held at least until then, because of its lease or a later successful operation. */
  heldUntil: number;
  /** The lock was not held after this time. */
  endedBefore = Number.POSITIVE_INFINITY;
  /** This lock can't be the reason for a refusal after this time. */
  #mayBlockUntil: number;
  #released = false;
  #askedToRelease = false;
  readonly contradictions: string[] = [];

  constructor(
    readonly acquire: Operation,
    private readonly settings: CheckerSettings,
  ) {
    this.grantedAfter = acquire.invokedAt;
    this.grantedBefore = acquire.answeredAt;
    this.heldUntil = this.#leaseEnd(acquire);
    this.#mayBlockUntil = this.#latestEnd(acquire);
  }

  get token(): number {
    return this.acquire.token!;
  }

  get mayBlockUntil(): number {
    return Math.min(
      this.#mayBlockUntil,
      this.#released ? this.endedBefore + this.settings.maxReleaseDelayMs : Number.POSITIVE_INFINITY,
    );
  }

  /** Adds the operations after the acquire, in the order of their calls. */
  add(operation: Operation): void {
    if (operation.type === 'renew') this.#renew(operation);
    else this.#release(operation);
  }

  /** Returns contradictions between the operations of this attempt. */
  check(): string[] {
    if (this.heldUntil > this.endedBefore && !this.settings.mayLoseLocks) {
      this.contradictions.push(`lost too early: ${String(this)}`);
    }
    return this.contradictions;
  }

  toString(): string {
    const { process, key, token } = this.acquire;
    const times = [this.grantedAfter, this.grantedBefore, this.heldUntil].map((ms) => ms.toFixed(1));
    return `${key} of ${process} with ${token} (requested ${times[0]}, granted ${times[1]}, held at least until ${times[2]})`;
  }

  #renew(operation: Operation): void {
    const { outcome, invokedAt, answeredAt } = operation;
    if (outcome !== 'no') this.#mayBlockUntil = Math.max(this.#mayBlockUntil, this.#latestEnd(operation));
    if (outcome === 'ok') {
      if (this.endedBefore <= invokedAt) this.contradictions.push(`renewed after its end: ${String(this)}`);
      // A renewal during a release only proves that the lock still existed.
      this.heldUntil = Math.max(this.heldUntil, this.#askedToRelease ? invokedAt : this.#leaseEnd(operation));
    } else if (outcome === 'no') this.#endBefore(answeredAt);
  }

  #release(operation: Operation): void {
    const { outcome, invokedAt, answeredAt } = operation;
    this.#askedToRelease = true;
    if (outcome === 'ok') {
      if (this.endedBefore <= invokedAt) this.contradictions.push(`released after its end: ${String(this)}`);
      // A successful release proves that the lock existed until then, even if its lease was over.
      this.heldUntil = invokedAt;
      this.#released = true;
      this.#endBefore(answeredAt);
    } else {
      // The release may have had an effect immediately after the call.
      this.heldUntil = Math.min(this.heldUntil, invokedAt);
      if (outcome === 'no') this.#endBefore(answeredAt);
    }
  }

  #endBefore(at: number): void {
    this.endedBefore = Math.min(this.endedBefore, at);
  }

  #leaseEnd({ process, invokedAt, ttlMs }: Operation): number {
    return Math.min(invokedAt + this.settings.validityMs(ttlMs), this.settings.killedAt?.[process] ?? Infinity);
  }

  #latestEnd({ answeredAt, ttlMs }: Operation): number {
    return answeredAt + ttlMs + this.settings.maxReleaseDelayMs;
  }
}

/**
 * Checks whether a history is linearizable: whether a fenced mutex with leases can explain it. That mutex has at most one holder at a time, grants rising tokens, and frees the key when the
 * holder releases it or the lease is over. Each operation takes effect at some time between its call and its reply.
 *
 * A lease starts before the request, as its holder calculates it. Only the holder can renew and release, and every reported loss and every refusal needs a reason in the history.
 *
 * In general, a search for these times has to try all orders of the operations. Here the tokens determine the order of the holders. So it is enough to start and end each hold as early as possible,
 * and to check whether the next one can still start in time.
 *
 * @returns the violations. Empty for a linearizable history.
 */
export function violations(history: readonly Operation[], settings: CheckerSettings): string[] {
  const byKey = new Map<string, Operation[]>();
  for (const operation of history) {
    const operations = byKey.get(operation.key);
    if (operations) operations.push(operation);
    else byKey.set(operation.key, [operation]);
  }
  return [...byKey.values()].flatMap((operations) => checkKey(operations, settings));
}

function checkKey(operations: readonly Operation[], settings: CheckerSettings): string[] {
  const inOrder = [...operations].sort((a, b) => a.invokedAt - b.invokedAt);
  const holds = new Map<string, Hold>();
  const found: string[] = [];
  for (const operation of inOrder) {
    const { type, outcome, attempt, process, key } = operation;
    if (type === 'acquire') {
      if (outcome === 'ok') holds.set(attempt, new Hold(operation, settings));
      continue;
    }
    const hold = holds.get(attempt);
    if (hold) hold.add(operation);
    else if (outcome === 'ok') found.push(`${type} accepted from ${process}, which did not hold ${key}`);
  }
  const byToken = [...holds.values()].sort((a, b) => a.token - b.token);
  return [
    ...found,
    ...byToken.flatMap((hold) => hold.check()),
    ...checkHolds(byToken),
    ...findWrongRefusals(inOrder, holds, settings),
  ];
}

/** Checks the shared invariants, and then the order of the holds. Each violation of the former also breaks that order. */
function checkHolds(byToken: readonly Hold[]): string[] {
  const grants = byToken.map(({ acquire: { key }, token, grantedAfter, grantedBefore }) => ({
    key,
    token,
    startedAt: grantedAfter,
    grantedAt: grantedBefore,
  }));
  const reliances = byToken.map(({ acquire: { key, process }, token, grantedBefore, heldUntil }) => ({
    key,
    holder: `${process} with ${token}`,
    from: grantedBefore,
    until: heldUntil,
  }));
  const found = checkRecords(grants, reliances).violations;
  return found.length > 0 ? found : findImpossibleOrders(byToken);
}

/** Starts each hold as soon as it was requested and the previous one has ended, in the order of the tokens. */
function findImpossibleOrders(byToken: readonly Hold[]): string[] {
  const found: string[] = [];
  let freeFrom = Number.NEGATIVE_INFINITY;
  let before: Hold | undefined;
  for (const hold of byToken) {
    const began = Math.max(hold.grantedAfter, freeFrom);
    if (began > hold.grantedBefore)
      found.push(`two holders in the order of the tokens: ${String(before)}; ${String(hold)}`);
    const ended = Math.max(began, hold.heldUntil);
    // Ignore a hold with a violation, so that it does not cause further ones.
    if (ended >= freeFrom) before = hold;
    freeFrom = Math.max(freeFrom, ended);
  }
  return found;
}

interface Span {
  readonly attempt: string;
  readonly from: number;
  readonly until: number;
}

/** Finds refusals without a reason. Reasons are a holder, the lock of a dead process or of an attempt without a reply, and a concurrent attempt. */
function findWrongRefusals(
  inOrder: readonly Operation[],
  holds: ReadonlyMap<string, Hold>,
  settings: CheckerSettings,
): string[] {
  const acquires = inOrder.filter(({ type }) => type === 'acquire');
  const spans = acquires.map((each) => spanOf(each, holds, settings)); // sorted by their start, like the operations
  // For each index, the two spans up to it with the latest end. One of them can belong to the refused attempt itself.
  const longest: [Span | undefined, Span | undefined][] = [];
  let [first, second]: [Span | undefined, Span | undefined] = [undefined, undefined];
  for (const span of spans) {
    if (!first || span.until > first.until) [first, second] = [span, first];
    else if (!second || span.until > second.until) second = span;
    longest.push([first, second]);
  }
  const found: string[] = [];
  for (const { outcome, attempt, process, key, invokedAt, answeredAt } of acquires) {
    if (outcome !== 'no') continue;
    const begun = countUpTo(spans, answeredAt);
    const other = (longest[begun - 1] ?? []).find((span) => span && span.attempt !== attempt);
    if (other && other.until >= invokedAt) continue;
    found.push(`${process} was refused ${key} while it was free (${invokedAt.toFixed(1)} to ${answeredAt.toFixed(1)})`);
  }
  return found;
}

/** Returns the time in which an attempt can have blocked others. */
function spanOf(
  { attempt, outcome, invokedAt, answeredAt, ttlMs }: Operation,
  holds: ReadonlyMap<string, Hold>,
  settings: CheckerSettings,
): Span {
  const later = outcome === 'unknown' ? ttlMs : 0;
  const until = holds.get(attempt)?.mayBlockUntil ?? answeredAt + later + settings.maxReleaseDelayMs;
  return { attempt, from: invokedAt, until };
}

function countUpTo(spans: readonly Span[], at: number): number {
  let [low, high] = [0, spans.length];
  while (low < high) {
    const middle = (low + high) >> 1;
    if (spans[middle]!.from <= at) low = middle + 1;
    else high = middle;
  }
  return low;
}

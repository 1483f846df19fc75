/** One key granted to one attempt. All times of a check come from one clock, in ms. */
export interface Grant {
  readonly key: string;
  readonly token: number;
  /** Read before the request. */
  readonly startedAt: number;
  /** Read after the reply. */
  readonly grantedAt: number;
}

/** One attempt's lock in a running simulation. It converts to a text that names its holder. */
export interface Lease {
  readonly keys: readonly string[];
  /** Shared leases of a key don't exclude each other. */
  readonly isShared?: boolean;
  /** Whether the holder relies on the lock now. */
  readonly isValid: boolean;
  toString(): string;
}

/** A recorded time in which a holder relied on a key without interruption. */
export interface Reliance {
  readonly key: string;
  readonly holder: string;
  readonly from: number;
  readonly until: number;
}

export interface Guarantees {
  /** No two grants of a key have the same token, not even grants of overlapping attempts. */
  readonly uniqueTokens: boolean;
  /** An attempt gets a higher token than an earlier grant if it starts more than this time after that grant. */
  readonly tokensRiseAfterMs: number;
  /** No two leases of a key are valid at the same time, unless both are shared. */
  readonly mutualExclusion: boolean;
}

const ALL_GUARANTEES: Guarantees = { uniqueTokens: true, tokensRiseAfterMs: 0, mutualExclusion: true };

/** The grants of one key, in the order of their replies. */
interface KeyGrants {
  readonly inOrder: Grant[];
  /** For each index of `inOrder`, the grant with the highest token up to it. */
  readonly highest: Grant[];
  readonly byToken: Map<number, Grant>;
}

/**
 * Checks the invariants that all stores share: a key has one holder at a time, and its tokens are unique and rise.
 * A simulation adds grants and leases as they happen. Tests with real servers use `checkRecords` afterwards.
 */
export class InvariantChecker {
  /** Each broken guarantee, in words. */
  readonly violations: string[] = [];
  grantCount = 0;
  /** The number of grants whose token an earlier grant had. */
  repeatedTokens = 0;
  /** The number of grants whose token had to be higher. */
  fallingTokens = 0;
  readonly #guarantees: Guarantees;
  readonly #grants = new Map<string, KeyGrants>();
  readonly #leases = new Map<string, Set<Lease>>();

  /** @param exceptions the guarantees that are weaker under the faults of a run */
  constructor(exceptions: Partial<Guarantees> = {}) {
    this.#guarantees = { ...ALL_GUARANTEES, ...exceptions };
  }

  /** Call this in the order of `grantedAt`. */
  addGrant(grant: Grant): void {
    const { uniqueTokens, tokensRiseAfterMs } = this.#guarantees;
    const grants: KeyGrants = this.#grants.get(grant.key) ?? { inOrder: [], highest: [], byToken: new Map() };
    this.#grants.set(grant.key, grants);
    this.grantCount++;

    const equal = grants.byToken.get(grant.token);
    if (uniqueTokens && equal) {
      this.repeatedTokens++;
      this.violations.push(`equal tokens of ${grant.key}: ${showGrant(equal)}, then ${showGrant(grant)}`);
    }
    const lastBefore = grants.inOrder.findLastIndex(({ grantedAt }) => grant.startedAt - grantedAt > tokensRiseAfterMs);
    const toExceed = grants.highest[lastBefore];
    if (toExceed && grant.token <= toExceed.token) {
      this.fallingTokens++;
      this.violations.push(`the token of ${grant.key} did not rise: ${showGrant(toExceed)}, then ${showGrant(grant)}`);
    }

    const highest = grants.highest.at(-1);
    grants.highest.push(highest && highest.token > grant.token ? highest : grant);
    grants.inOrder.push(grant);
    grants.byToken.set(grant.token, grant);
  }

  grantsOf(key: string): readonly Grant[] {
    return this.#grants.get(key)?.inOrder ?? [];
  }

  /** Call this when a grant or a renewal starts a lease. Returns the valid leases that it conflicts with. */
  addLease(lease: Lease): Lease[] {
    if (!this.#guarantees.mutualExclusion || !lease.isValid) return [];
    const conflicts: Lease[] = [];
    for (const key of lease.keys) {
      const leases = this.#leases.get(key) ?? new Set();
      for (const other of leases) {
        if (other === lease || (other.isShared && lease.isShared)) continue;
        if (other.isValid) {
          conflicts.push(other);
          this.violations.push(`two holders of ${key}: ${String(other)}, then ${String(lease)}`);
        } else leases.delete(other);
      }
      this.#leases.set(key, leases.add(lease));
    }
    return conflicts;
  }
}

export interface RecordsResult extends Pick<InvariantChecker, 'violations' | 'repeatedTokens' | 'fallingTokens'> {
  /** How long two holders relied on a key at the same time, summed over all pairs. */
  readonly overlapMs: number;
}

/** Replays the records of a finished run, which may be in any order. One holder may start when another one ends. */
export function checkRecords(grants: readonly Grant[], reliances: readonly Reliance[]): RecordsResult {
  const checker = new InvariantChecker();
  for (const grant of [...grants].sort((a, b) => a.grantedAt - b.grantedAt)) checker.addGrant(grant);

  const replay = { nowMs: Number.NEGATIVE_INFINITY };
  let overlapMs = 0;
  const inOrder = reliances.filter(({ from, until }) => from <= until);
  for (const reliance of inOrder.sort((a, b) => a.from - b.from || a.until - b.until)) {
    replay.nowMs = reliance.from;
    const lease = new ReplayedLease(reliance, replay);
    for (const other of checker.addLease(lease) as ReplayedLease[]) {
      overlapMs += Math.min(other.reliance.until, reliance.until) - reliance.from;
    }
    lease.isStarting = false;
  }
  const { violations, repeatedTokens, fallingTokens } = checker;
  return { violations, repeatedTokens, fallingTokens, overlapMs };
}

class ReplayedLease implements Lease {
  readonly keys: readonly string[];
  /** A holder that relied on the key for only an instant must not have met another one either. */
  isStarting = true;

  constructor(
    readonly reliance: Reliance,
    private readonly replay: { readonly nowMs: number },
  ) {
    this.keys = [reliance.key];
  }

  get isValid(): boolean {
    return this.isStarting || this.replay.nowMs < this.reliance.until;
  }

  toString(): string {
    const { holder, from, until } = this.reliance;
    return `${holder} (${from.toFixed(2)} to ${until.toFixed(2)} ms)`;
  }
}

export function showGrant({ token, startedAt, grantedAt }: Grant): string {
  return `${token} (requested at ${startedAt.toFixed(2)}, granted at ${grantedAt.toFixed(2)} ms)`;
}

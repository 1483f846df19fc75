import { checkRecords, type Grant, type Reliance } from '../../invariants/invariant-checker.js';
import { GUARDS, type Guard, type HoldRecord } from './messages.js';
import type { LoggedWrite } from './ledger.js';

/** The keys that are left after the release of all locks. */
export interface LeftKeys {
  readonly keys: readonly string[];
  /** The keys that also outlive their ttl. */
  readonly stuck: readonly string[];
  readonly withoutTtl: readonly string[];
}

/** Everything recorded in one experiment. Times come from the monotonic clock of the machine, in ms. */
export interface Evidence {
  readonly key: string;
  readonly holder: string;
  readonly baselineAt: number;
  readonly faultStartedAt: number;
  readonly faultEndedAt: number;
  readonly resumedAt: number | null;
  readonly recoveredAt: number | null;
  readonly holds: readonly HoldRecord[];
  readonly grants: readonly {
    readonly worker: string;
    readonly at: number;
    readonly token: number | null;
    readonly long: boolean;
  }[];
  /** Workers that were killed, and when. */
  readonly killed: readonly { readonly worker: string; readonly at: number }[];
  readonly log: readonly LoggedWrite[];
  readonly values: Readonly<Record<Guard, number>>;
  readonly failures: number;
  readonly rejections: readonly string[];
  readonly crashes: readonly string[];
  readonly timers: readonly string[];
  readonly leftovers: LeftKeys;
}

/** The measurements of one experiment. Times are in ms, and null if there was nothing to measure. */
export interface Findings {
  readonly grants: number;
  readonly baselinePerSecond: number;
  /** Grants per second during the fault, as a part of the grants per second before it. */
  readonly relativeThroughput: number | null;
  readonly lostUpdates: Readonly<Record<Guard, number>> | null;
  readonly staleWrites: Readonly<Record<Guard, number>> | null;
  readonly overlapMs: number;
  readonly fallingTokens: number | null;
  readonly repeatedTokens: number | null;
  /** When the holder was notified of the loss, counted from the start of the fault or the end of its pause. Null: never, or the lock was not lost. */
  readonly notifiedMs: number | null;
  readonly notifiedBeforeNextGrant: boolean | null;
  /** The result of the holder's check before its next write. Null: it did not write. */
  readonly lastCheck: 'held' | 'lost' | null;
  /** Checks that returned "held" although another worker had been granted the lock. */
  readonly wrongChecks: number;
  /** Locks whose loss was reported, by a notification or a check. */
  readonly losses: number;
  /** The time from the start of the fault to the next grant. */
  readonly nextGrantMs: number | null;
  /** The time from the end of the fault to the next grant. */
  readonly grantAfterFaultMs: number | null;
  readonly recoveryMs: number | null;
  /** The 95th percentile of the releases during the fault. */
  readonly releaseMs: number | null;
  readonly failures: number;
  readonly keysLeft: number;
  readonly stuckKeys: number;
  readonly keysWithoutTtl: number;
  readonly timersLeft: number;
  readonly rejections: number;
  readonly crashes: number;
}

export function findingsOf(evidence: Evidence): Findings {
  const { baselineAt, faultStartedAt, faultEndedAt, resumedAt, recoveredAt, holder, leftovers } = evidence;
  const holds = evidence.holds.filter(({ key }) => key === evidence.key);
  const grants = [...evidence.grants].sort((a, b) => a.at - b.at);
  const within = (from: number, to: number): number => grants.filter(({ at }) => at > from && at <= to).length;
  const rate = (from: number, to: number): number => (to > from ? within(from, to) / ((to - from) / 1000) : 0);
  const baselinePerSecond = rate(baselineAt, faultStartedAt);
  const after = (since: number, skip?: string): number | null =>
    grants.find(({ at, worker }) => at > since && worker !== skip)?.at ?? null;
  const since = (start: number, end: number | null): number | null => (end === null ? null : end - start);
  const held = holds.findLast(({ long, worker }) => long && worker === holder);
  const next = held ? after(held.grantedAt, holder) : null;
  const tokenGrants = grantsWithTokens(holds);
  const hasTokens = tokenGrants.length > 0;
  const { overlapMs, fallingTokens, repeatedTokens } = checkRecords(tokenGrants, reliancesOf(evidence, holds));
  const lastWrite = held?.writes.find(({ guard, at }) => guard === 'none' && at > (resumedAt ?? faultStartedAt));
  return {
    grants: grants.length,
    baselinePerSecond,
    relativeThroughput:
      baselinePerSecond > 0 && faultEndedAt - faultStartedAt > 500
        ? rate(faultStartedAt, faultEndedAt) / baselinePerSecond
        : null,
    lostUpdates: forEachGuard(evidence, lostUpdates),
    staleWrites: forEachGuard(evidence, staleWrites),
    overlapMs,
    fallingTokens: hasTokens ? fallingTokens : null,
    repeatedTokens: hasTokens ? repeatedTokens : null,
    notifiedMs: held ? since(resumedAt ?? faultStartedAt, held.notifiedAt) : null,
    notifiedBeforeNextGrant:
      held && next !== null && next < held.endedAt ? held.notifiedAt !== null && held.notifiedAt < next : null,
    lastCheck: lastWrite ? (lastWrite.held ? 'held' : 'lost') : null,
    wrongChecks: holds.filter((hold) => hasWrongCheck(hold, grants)).length,
    losses: evidence.holds.filter(
      ({ notifiedAt, writes }) => notifiedAt !== null || writes.some((write) => !write.held),
    ).length,
    nextGrantMs: since(faultStartedAt, after(faultStartedAt)),
    grantAfterFaultMs: since(faultEndedAt, after(faultEndedAt)),
    recoveryMs: since(faultEndedAt, recoveredAt),
    releaseMs: percentile(
      holds
        .filter(({ endedAt, long }) => !long && endedAt > faultStartedAt && endedAt < faultEndedAt)
        .map(({ releaseMs }) => releaseMs),
      0.95,
    ),
    failures: evidence.failures,
    keysLeft: leftovers.keys.length,
    stuckKeys: leftovers.stuck.length,
    keysWithoutTtl: leftovers.withoutTtl.length,
    timersLeft: evidence.timers.length,
    rejections: evidence.rejections.length,
    crashes: evidence.crashes.length,
  };
}

function forEachGuard(evidence: Evidence, count: (evidence: Evidence, guard: Guard) => number): Record<Guard, number> {
  return Object.fromEntries(GUARDS.map((guard) => [guard, count(evidence, guard)])) as Record<Guard, number>;
}

function logOf({ log, key }: Evidence, guard: Guard): readonly LoggedWrite[] {
  return log.filter(({ counter }) => counter === `${key}:${guard}`);
}

/** Each accepted write should have incremented the counter. */
function lostUpdates(evidence: Evidence, guard: Guard): number {
  return logOf(evidence, guard).length - evidence.values[guard];
}

/** Counts accepted writes after a write by a later holder. */
function staleWrites(evidence: Evidence, guard: Guard): number {
  let latest = Number.NEGATIVE_INFINITY;
  return logOf(evidence, guard).filter(({ grantedAt }) => {
    if (grantedAt < latest) return true;
    latest = grantedAt;
    return false;
  }).length;
}

/** Some of the compared packages have no tokens. */
function grantsWithTokens(holds: readonly HoldRecord[]): Grant[] {
  return holds.flatMap(({ key, token, startedAt, grantedAt }) =>
    token === null ? [] : { key, token, startedAt, grantedAt },
  );
}

/** Returns the times in which running workers relied on the lock. */
function reliancesOf({ key, killed, grants }: Evidence, holds: readonly HoldRecord[]): Reliance[] {
  const reported = holds.flatMap(({ worker, reliedOnLock }) =>
    reliedOnLock.map(([from, until]) => ({ key, holder: worker, from, until })),
  );
  // A killed worker does not report its hold. It is only known for holds that the experiment requested.
  const ofKilled = killed.flatMap(({ worker, at }) =>
    grants
      .filter((one) => one.worker === worker && one.long && !holds.some(({ grantedAt }) => grantedAt === one.at))
      .map((one) => ({ key, holder: worker, from: one.at, until: at })),
  );
  return [...reported, ...ofKilled];
}

function hasWrongCheck({ worker, grantedAt, writes }: HoldRecord, grants: Evidence['grants']): boolean {
  const check = writes.findLast((write) => write.held);
  return check !== undefined && grants.some((one) => one.worker !== worker && one.at > grantedAt && one.at < check.at);
}

function percentile(values: readonly number[], part: number): number | null {
  const sorted = [...values].sort((a, b) => a - b);
  return sorted[Math.min(sorted.length - 1, Math.floor(sorted.length * part))] ?? null;
}

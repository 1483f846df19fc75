import { TTL_MS, type Adapter } from './adapters.js';
import type { Findings } from './findings.js';

/** Limits for this package, in addition to those in every fault. */
export type LimitName =
  | 'after pause' // the check before the next write fails, notified ≤ 50 ms after the pause, overlap ≤ 20 ms
  | 'after pause in write' // the same, but the check was made before the pause
  | 'deadline' // notified before the end of the lease, and before the next grant; overlap 0
  | 'recovery' // next grant ≤ 100 ms after the fault
  | 'quarantine' // next grant ≤ the quarantine + 0.5 s after the fault
  | 'renewal' // notified within one renewal interval, overlap 0
  | 'minority' // throughput ≥ 80 % of the baseline, 95 of 100 releases ≤ 50 ms
  | 'kill' // next grant ≤ 0.1 s after the server frees the key
  | 'immediate' // notified ≤ 50 ms after the fault, overlap ≤ 20 ms
  | 'notified by deadline' // like deadline, but two holders are possible
  | 'no losses'
  | 'no overlap';

/**
 * For all libraries: the time after a fault within which each worker must get the lock again. After an outage, etcd needs
 * about 9 s: it elects a leader, which extends the leases of all locks.
 */
export const RECOVERY_LIMIT_MS = 12_000;
const NOTIFICATION_MS = 50;
const PAUSE_OVERLAP_MS = 20;
const RECOVERY_MS = 100;
const AFTER_QUARANTINE_MS = 500;
export const MIN_THROUGHPUT = 0.8;
export const MAX_RELEASE_MS = 50;
const KILL_MS = 100;
/** A lease ends earlier than the ttl by this time: 1 % and 2 ms. */
const DRIFT_MS = TTL_MS * 0.01 + 2;
const RENEWAL_MS = TTL_MS / 3;

/**
 * The delay of timers on two cores that run four workers, the servers and the proxies. It extends the limits that depend
 * on timers or replies, but not those for two holders.
 */
export const MARGIN_MS = 30;

/** Returns the time within which a holder must be notified. Undefined if this limit does not include one. */
export function notificationLimitMs(name: LimitName): number | undefined {
  if (name === 'after pause' || name === 'after pause in write' || name === 'immediate') return NOTIFICATION_MS;
  if (name === 'deadline' || name === 'notified by deadline') return TTL_MS - DRIFT_MS;
  return name === 'renewal' ? RENEWAL_MS : undefined;
}

/** Returns the time within which the next lock must be granted after the fault. Undefined if this limit does not include one. */
export function grantLimitMs(name: LimitName, { quarantineMs }: Adapter): number | undefined {
  if (name === 'quarantine') return quarantineMs + AFTER_QUARANTINE_MS;
  return name === 'recovery' ? RECOVERY_MS : undefined;
}

type Violation = string | false;

/** Describes each violated limit. */
export function violations(findings: Findings, limits: readonly LimitName[], adapter: Adapter): string[] {
  const checker = new LimitChecker(findings, adapter);
  const violated = [...checkAlways(findings), ...limits.flatMap((name) => LIMITS[name](checker))];
  return violated.filter((words): words is string => words !== false);
}

function checkAlways(f: Findings): Violation[] {
  const none = (count: number | null | undefined, what: string): Violation => !!count && `${count} ${what}`;
  return [
    f.grants < 20 && `only ${f.grants} locks were granted, which is too few for a result`,
    none(f.lostUpdates?.claim, 'updates were lost despite a claim'),
    none(f.staleWrites?.claim, 'stale writes were accepted despite a claim'),
    none(f.fallingTokens, 'tokens were not higher than earlier ones'),
    none(f.repeatedTokens, 'tokens were granted twice'),
    none(f.rejections, 'unhandled rejections'),
    none(f.crashes, 'crashes'),
    none(f.keysLeft, 'keys were left after their release'),
    none(f.stuckKeys, 'keys outlived their ttl'),
    none(f.keysWithoutTtl, 'keys had no ttl'),
    none(f.timersLeft, 'timers were left after the release'),
    f.recoveryMs === null && 'not all workers got the lock again after the fault',
  ];
}

class LimitChecker {
  constructor(
    readonly f: Findings,
    readonly adapter: Adapter,
  ) {}

  overlapAtMost(limitMs: number): Violation[] {
    const { overlapMs, wrongChecks } = this.f;
    return [
      overlapMs > limitMs && `two running holders for ${ms(overlapMs)} (limit: ${ms(limitMs)})`,
      wrongChecks > 0 && `${wrongChecks} checks returned "held" although another worker had the lock`,
    ];
  }

  notifiedWithin(limitMs: number, what: string): Violation {
    const { notifiedMs } = this.f;
    if (notifiedMs === null) return `the holder was not notified ${what}`;
    return (
      notifiedMs > limitMs + MARGIN_MS && `the holder was notified ${ms(notifiedMs)} ${what} (limit: ${ms(limitMs)})`
    );
  }

  notifiedFirst(): Violation {
    const late = this.f.notifiedBeforeNextGrant === false;
    return late && 'another worker got the lock before the holder was notified';
  }

  grantAfterFaultWithin(limitMs: number): Violation {
    return this.grantWithin(this.f.grantAfterFaultMs, limitMs, 'after the fault');
  }

  grantWithin(at: number | null, limitMs: number, what: string): Violation {
    if (at === null) return `no lock was granted ${what}`;
    return at > limitMs + MARGIN_MS && `the next lock was granted ${ms(at)} ${what} (limit: ${ms(limitMs)})`;
  }
}

const LIMITS: Record<LimitName, (checker: LimitChecker) => Violation[]> = {
  'after pause': (j) => [
    j.f.lastCheck !== 'lost' && `the check before the next write returned "${j.f.lastCheck}"`,
    ...LIMITS['after pause in write'](j),
  ],
  'after pause in write': (j) => [
    j.notifiedWithin(NOTIFICATION_MS, 'after the pause'),
    ...j.overlapAtMost(PAUSE_OVERLAP_MS),
  ],
  deadline: (j) => [j.notifiedWithin(TTL_MS - DRIFT_MS, 'after the fault'), j.notifiedFirst(), ...j.overlapAtMost(0)],
  recovery: (j) => [j.grantAfterFaultWithin(grantLimitMs('recovery', j.adapter)!)],
  quarantine: (j) => [j.grantAfterFaultWithin(grantLimitMs('quarantine', j.adapter)!)],
  renewal: (j) => [j.notifiedWithin(RENEWAL_MS, 'after the fault'), ...j.overlapAtMost(0)],
  minority: ({ f }) => [
    (f.relativeThroughput ?? 0) < MIN_THROUGHPUT && `only ${percent(f.relativeThroughput)} of the usual throughput`,
    (f.releaseMs ?? Infinity) > MAX_RELEASE_MS &&
      `releases took ${ms(f.releaseMs ?? Infinity)} (limit: ${MAX_RELEASE_MS} ms)`,
  ],
  kill: (j) => [j.grantWithin(j.f.nextGrantMs, j.adapter.lockedAfterKillMs + KILL_MS, 'after the holder was killed')],
  immediate: (j) => [j.notifiedWithin(NOTIFICATION_MS, 'after the fault'), ...j.overlapAtMost(PAUSE_OVERLAP_MS)],
  'notified by deadline': (j) => [j.notifiedWithin(TTL_MS - DRIFT_MS, 'after the fault')],
  'no losses': (j) => [
    j.f.losses > 0 && `${j.f.losses} locks were reported as lost without a reason`,
    ...j.overlapAtMost(0),
  ],
  'no overlap': (j) => j.overlapAtMost(0),
};

function ms(value: number): string {
  return `${Math.round(value)} ms`;
}

function percent(part: number | null): string {
  return part === null ? 'none' : `${Math.round(part * 100)} %`;
}

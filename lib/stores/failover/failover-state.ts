/*
 * How locks move from Redis to PostgreSQL and back. docs/design/failover-protocol.md shows why two instances never hold the same key.
 *
 * One row in PostgreSQL, the failover state, says which store decides who holds a key. Every instance reads it three
 * times per lease, and reports whether its own Redis works. The majority of the reports changes the state:
 *
 * 1. REDIS → DRAINING, when most instances have lost Redis. No instance gets a new lock. Each takes the locks that it
 *    holds on PostgreSQL as well, and then confirms that.
 * 2. DRAINING → POSTGRES, when all instances have confirmed. If one does not, the others wait for its grace
 *    period, until all its locks on Redis have expired. In the meantime, after one lease, no instance can renew on
 *    Redis any more, and each holder moves its lock to PostgreSQL with its next renewal.
 * 3. POSTGRES → BOTH, when most instances have Redis back. New locks are taken on both stores. A renewal takes a lock
 *    that only PostgreSQL has on Redis as well.
 * 4. BOTH → REDIS, when Redis has all locks.
 *
 * DRAINING can also return to REDIS, and BOTH to POSTGRES. After the latter, all holders already have their advisory lock.
 * Their next renewal marks it as a lock that only PostgreSQL has, or fails.
 *
 * A Redis server that may have forgotten locks counts as down in every state: see `RestartGuard`.
 *
 * NOTIFY tells the other instances of each change at once. An instance that reads the state only after two changes reports
 * only the second one.
 */
import { LockUnavailableError } from '../../common/errors.js';
import type { Failure } from '../../common/failure.js';
import { toNodeFailure } from '../../common/node-failure.js';
import type { FailoverRecord } from '../fallback-store.js';
import type { FailoverState } from '../lock-store.js';

/**
 * Returns the change of state that this instance should request, if any.
 * @param isDrained whether the present DRAINING has lasted so long that every lock on Redis has expired
 * @param downReason what is wrong with Redis, as this instance sees it
 */
export function nextTransition(
  { state, instances }: FailoverRecord,
  isDrained: boolean,
  downReason?: string,
): { readonly to: FailoverState; readonly reason: string } | undefined {
  const { all, down, up } = instances;
  const lost = { reason: `${down} of ${all} instances have lost Redis${downReason ? `; here: ${downReason}` : ''}` };
  const back = { reason: `${up} of ${all} instances have Redis back` };
  switch (state) {
    case 'REDIS':
      return isMajority(down, all) ? { to: 'DRAINING', ...lost } : undefined;
    case 'DRAINING':
      if (isDrained) return { to: 'POSTGRES', reason: 'all locks on Redis have expired or moved to PostgreSQL' };
      return isMajority(up, all) ? { to: 'REDIS', ...back } : undefined;
    case 'POSTGRES':
      return isMajority(up, all) ? { to: 'BOTH', ...back } : undefined;
    case 'BOTH':
      if (isMajority(down, all)) return { to: 'POSTGRES', ...lost };
      return isMajority(up, all) ? { to: 'REDIS', reason: 'Redis has all locks again' } : undefined;
  }
}

function isMajority(some: number, all: number): boolean {
  return some * 2 > all;
}

/** The error for a key that neither store can decide about, until `untilMs` on the wall clock at the latest. */
export function failoverError(key: string, cause: string | Failure, untilMs?: number): LockUnavailableError {
  const failure = typeof cause === 'string' ? { reason: cause } : cause;
  return new LockUnavailableError(key, [toNodeFailure('failover', failure, untilMs === undefined ? {} : { untilMs })]);
}

import { checkRecords } from '../invariants/invariant-checker.js';

/** One lock that a process held. Times come from the monotonic clock of the machine, which all processes share, in ms. */
export interface HoldRecord {
  readonly keys: readonly string[];
  readonly token: number;
  /** Read before the request. */
  readonly startedAt: number;
  /** Read after the grant. */
  readonly grantedAt: number;
  /** Read before the last successful check of the lock. */
  readonly heldUntil: number;
  /** The keys whose counters the holder incremented. */
  readonly updatedKeys: readonly string[];
}

/**
 * Checks all recorded holds: no overlaps, rising tokens, no lost updates. Returns the violations.
 * @param counters the final value of each key's counter
 */
export function audit(holds: readonly HoldRecord[], counters: ReadonlyMap<string, number>): string[] {
  const grants = holds.flatMap((hold) => hold.keys.map((key) => ({ ...hold, key })));
  const reliances = grants.map(({ key, token, grantedAt, heldUntil }) => ({
    key,
    holder: `token ${token}`,
    from: grantedAt,
    until: heldUntil,
  }));
  const keys = [...new Set(grants.map(({ key }) => key))];
  return [
    ...checkRecords(grants, reliances).violations,
    ...keys.flatMap((key) => findLostUpdates(key, holds, counters.get(key) ?? 0)),
  ];
}

function findLostUpdates(key: string, holds: readonly HoldRecord[], counter: number): string[] {
  const writes = holds.filter(({ updatedKeys }) => updatedKeys.includes(key)).length;
  return counter === writes ? [] : [`lost updates: the counter of ${key} is ${counter} after ${writes} increments`];
}

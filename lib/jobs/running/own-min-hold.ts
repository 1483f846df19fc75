import type { Keys } from '../../locks/acquiring/acquirer.js';
import type { HeldLock } from '../../locks/holding/held-lock.js';
import type { LockState } from '../../stores/lock-store.js';
import { managerOf, readOwner } from '../../stores/support/owner.js';
import { shortHash, type JobLabel } from '../job-identity.js';
import { hasMark, type JobContext } from '../job.js';

/* A key that is kept for a `minHold` names only its last owner. So a run with that option adds a mark that names its job. */

export function minHoldMarkOf(job: JobLabel, lock: HeldLock): string {
  return toMark(job, lock.owners?.[0] ?? lock.owner);
}

/**
 * Whether the key is only kept for the `minHold` of a run of this job.
 * @throws LockUnavailableError
 */
export async function isKeptByJob(context: JobContext, job: JobLabel, key: string, state: LockState): Promise<boolean> {
  if (!state.released || state.owner === undefined || !context.capabilities.find('marks')) return false;
  return hasMark(context, key, toMark(job, state.owner));
}

/**
 * Frees the keys if a run of this job that has begun before `before` keeps them. Returns whether it did.
 * @throws LockUnavailableError
 */
export async function endOwnMinHold(context: JobContext, job: JobLabel, keys: Keys, before: number): Promise<boolean> {
  const { store } = context;
  if (!store.inspect || !store.forceRelease) return false;
  const states = await Promise.all(keys.map((key) => store.inspect!(key)));
  const first = states[0]!;
  if (!(await isKeptByJob(context, job, keys[0], first))) return false;
  if (Number(readOwner(first.owner!)?.since) >= before) return false;
  for (const [index, { released, owner = '' }] of states.entries()) {
    // A call that has waited for several keys has another owner for each of them.
    if (released && managerOf(owner) === managerOf(first.owner!)) await store.forceRelease(keys[index]!, owner);
  }
  return true;
}

function toMark({ id }: JobLabel, owner: string): string {
  return `minHold of ${id} by ${shortHash(owner)}`;
}

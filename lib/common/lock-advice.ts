export function describeWaitLimit(waiting: number): string {
  return `This call can't wait, because ${waiting} calls of this process already wait for locks. That is the limit for all keys together, unless \`maxWaiting\` is higher.`;
}

export const END_OF_DEFAULT_WAIT =
  'The call has given up, because the holder may be waiting for a row, a worker or something else that its caller has. ' +
  'If the holder only takes that long, give the call a longer `wait`.';

const DEADLOCK_REMEDY =
  'This call fails, so that the others can go on. Repeat its work. To avoid this, take nested locks in the same order everywhere, or all in one call.';
const WAITS_FOR_OWN_TRANSACTION =
  'This call fails, because it could never get the key. If an open transaction keeps the key, pass that transaction to this call, as an argument of a `@WithLock` method or in its event. Or make the call after the commit.';

/** @param length the number of calls in the cycle */
export function adviseOnDeadlock(length: number): string {
  return length === 1 ? WAITS_FOR_OWN_TRANSACTION : DEADLOCK_REMEDY;
}

export const TURNS_IN_A_CIRCLE =
  'Calls that share a lock take turns, and two of them wait for each other, because each has a key that the other needs. ' +
  'Let each of them ask for all its keys at once, or await them one after the other.';

export function adviseOnStalledTurn(waited: string): string {
  return (
    `Calls that share a lock take turns, and none of them has ended for ${waited}. ` +
    'If the running one waits for this call, await them one after the other. If it only takes that long, raise the `wait` of this call.'
  );
}

const WAIT_FOR_HOLDER =
  'If the holder does not await this call, as after `emit()`, give the call a `wait` that is longer than the work of the holder. ' +
  "If the holder awaits it, waiting can't help.";
const LEADER_KEEPS_KEY = "A leader keeps its key, so waiting can't help.";
const SHARE_LOCK =
  'Pass `reentrant: true` to this call to share the lock already held. ' +
  'The outer call must take all keys of this one, and exclusively unless both have the same `mode` or `slots`. ' +
  'If the holder has an open transaction, this call must work in it, or come after its commit.';
const USE_OTHER_KEY = "A call with `once` can't share a lock, so give the outer call another key.";
/** With another key, the completion marker would outlast a rollback of the outer transaction. */
const MOVE_ONCE =
  "A call with `once` can't share a lock. If the outer call is its only caller, and does only this work, move `once` there, and pass `reentrant: true` to this call. " +
  'Otherwise, make this call outside of any open transaction, and give the outer call another key.';

export function adviseOnReentry({ isLeader = false, hasOnce = false } = {}): string {
  if (isLeader) return `${LEADER_KEEPS_KEY} ${hasOnce ? USE_OTHER_KEY : SHARE_LOCK}`;
  return `${WAIT_FOR_HOLDER} ${hasOnce ? MOVE_ONCE : SHARE_LOCK}`;
}

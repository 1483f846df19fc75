/** The process that holds a key. */
export interface LockHolder {
  /** The host name. On Kubernetes this is the name of the pod. */
  readonly pod: string;
  readonly pid: number;
  /**
   * When the holder sent the request that got the lock, by its own clock. If that differs from the clock of the lock
   * store by more than a second, it is corrected.
   */
  readonly since: Date;
  /** This process has transferred the lock, and no other one has resumed it yet. */
  readonly inTransfer?: true;
}

/** One step of a deadlock: a key that a call waits for, and its holder, which waits for the next key. */
export interface DeadlockLink {
  /** After the first link, a long key is shortened. */
  readonly key: string;
  readonly holder: LockHolder | undefined;
}

/** Why a key is busy. Without any details, another caller holds it, and the store does not say which one. */
export interface BusyDetails {
  readonly holder?: LockHolder | undefined;
  /** Another call of the same lock manager holds the key. */
  readonly heldByThisProcess?: boolean | undefined;
  /** The holder has released the key, which stays taken until its `minHold` is over. */
  readonly released?: boolean | undefined;
  /** Several instances requested the key at the same moment, and none of them got a majority of the nodes. */
  readonly splitVote?: boolean | undefined;
  /** How many calls of this process already wait for the key, if this is the limit. */
  readonly waiting?: number | undefined;
  /** `waiting` counts the calls for all keys. */
  readonly isLimitOfProcess?: boolean | undefined;
  /** The option `slots`, if all slots are taken. */
  readonly slots?: number | undefined;
  /** The scheduled time for which the same cron job has had the key on another instance. */
  readonly claimedFor?: Date | undefined;
  /** If readers hold the key: the `mode` of the refused call. */
  readonly refusedMode?: 'exclusive' | 'shared' | undefined;
  readonly deadlock?: readonly DeadlockLink[] | undefined;
}

/** Both are conditions, because only the caller knows which locks it has taken with `acquire` or in another service. */
const NESTED_LOCKS =
  'If this code holds another lock, two calls may wait for each other, and no `wait` is long enough. Take nested locks in the same order everywhere.';
const OWN_LOCK =
  'If this code has taken the same key with `acquire`, use that lock instead of a second one. ' +
  'If its open transaction keeps the key, pass that transaction to this call, or make the call after the commit.';

export function adviseOnBusyKey(waitedMs: number, details: BusyDetails): string {
  if (details.waiting !== undefined) return 'Try again later, or raise the limit.';
  const advice = [`Try again later, or ${waitedMs > 0 ? 'raise' : 'set'} \`wait\` to queue for it.`];
  if (waitedMs > 0 && !details.released) advice.push(NESTED_LOCKS);
  if (details.heldByThisProcess && !details.released) advice.push(OWN_LOCK);
  return advice.join(' ');
}

import type { LockState, StoreHealth } from '../stores/lock-store.js';
import { readOwner } from '../stores/support/owner.js';
import { describeClockProblem } from '../stores/support/server-clock.js';

/** The state of a key at one moment. It can change before you read it, so don't decide by it whether to write. */
export interface LockInfo extends LockState {
  /** The host name of the process that holds the key. On Kubernetes this is the name of the pod. */
  readonly pod?: string;
  readonly pid?: number;
  /**
   * When the holder sent the request that got the lock, by its own clock. If that differs from the clock of the lock
   * store by more than a second, it is corrected.
   */
  readonly since?: Date;
  /** The holder is the leader of an election: `locks.elect()` or `@LeaderElection`. */
  readonly leader?: true;
  /** The key is a slot of a semaphore with this number of slots: the option `slots`. */
  readonly slots?: number;
  /** This process has transferred the lock, and no other one has resumed it yet. */
  readonly inTransfer?: true;
}

export interface LockEntry extends LockInfo {
  readonly key: string;
}

/** One page of the result of `locks.list()`. */
export interface LockPage {
  /** In no particular order. `locked` is false for a key that only a minority of the Redis nodes has. */
  readonly locks: readonly LockEntry[];
  /** Pass it to get the next page. Undefined on the last page. A page with a cursor can be short or empty. */
  readonly cursor?: string;
}

/** Selects the locks to list. */
export interface LockQuery {
  /** Lists only keys that begin with this text. It is not a pattern. Default: all keys. */
  readonly prefix?: string;
  /** The maximum number of locks, from 1 to 1000. Default 100. */
  readonly limit?: number;
  /** The `cursor` of the previous page. */
  readonly cursor?: string;
}

export function toLockInfo<S extends LockState>(state: S): S & LockInfo {
  const holder = state.owner === undefined ? undefined : readOwner(state.owner);
  return holder ? { ...state, ...holder } : state;
}

/** Returns what is shown instead of a holder for a key with `mode: 'shared'`. */
export function describeReaders(readers: number): string {
  return `${readers} reader${readers === 1 ? '' : 's'}`;
}

/** The health of the store of a manager, of the locks and elections of this process, and of scheduled jobs. */
export interface LockHealth extends StoreHealth {
  /** The number of locks that this process holds. */
  readonly held: number;
  /** How many of them miss a renewal. They will be lost if this continues. */
  readonly lateRenewals: number;
  /** The scheduled jobs of all instances that are overdue: see `locks.jobs()`. At most a minute old. */
  readonly overdueJobs: readonly string[];
  /** The jobs whose latest scheduled time has no completed run, if a person has to act. Undefined if there are none. */
  readonly incompleteJobs?: readonly string[];
  /** The jobs with a run that takes far longer than expected. Undefined if there are none. */
  readonly hangingJobs?: readonly string[];
  /** The labels of the elections in which this process fails as the leader again and again. Undefined if there are none. */
  readonly failingElections?: readonly string[];
  /** Says how far the clock of this machine is from the clock of the lock store, if that is more than a second. */
  readonly clockProblem?: string;
}

/** @param store undefined if the store can't report its health. Then it counts as well. */
export function toLockHealth(
  { status, ...store }: StoreHealth = { status: 'up', nodes: [] },
  own: Omit<LockHealth, keyof StoreHealth | 'clockProblem'>,
  clockCorrectionMs?: number,
): LockHealth {
  const clockProblem = describeClockProblem(clockCorrectionMs);
  const hasJobProblem = own.overdueJobs.length > 0 || own.incompleteJobs !== undefined || own.hangingJobs !== undefined;
  const needsAttention =
    own.lateRenewals > 0 || hasJobProblem || own.failingElections !== undefined || clockProblem !== undefined;
  return {
    status: status === 'up' && needsAttention ? 'degraded' : status,
    ...store,
    ...own,
    ...(clockProblem === undefined ? {} : { clockProblem }),
  };
}

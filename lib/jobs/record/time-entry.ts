/** If two copies of a record have different states for one execution, the later state in this list counts. */
export const RUN_STATES = ['missed', 'skipped', 'running', 'lost', 'done', 'failed'] as const;
export type RunState = (typeof RUN_STATES)[number];
export type EndState = 'lost' | 'done' | 'failed';

export const MISS_CAUSES = ['absent', 'busy', 'unavailable'] as const;
export type MissCause = (typeof MISS_CAUSES)[number];

/** The fields that all entries have. */
export interface EntryBase {
  /** The scheduled time. For an interval, it is the start of the run. */
  readonly time: number;
  /** When the entry was written. */
  readonly at: number;
  /** The id of the schedule that has this time. */
  readonly schedule: string;
  /** How often the job has started for this time. */
  readonly executions: number;
  /** The end of the window that `catchUp` had at this time. */
  readonly catchUpUntil?: number | undefined;
  /**
   * With `times: 'all'`: the `since` of the schedule. All times between two entries with the same value are owed, because
   * the job was neither off nor paused in between.
   */
  readonly backlog?: number | undefined;
  /**
   * Until this time, code that holds no lock can still complete the run: a loop, a decorator that repeats a failed
   * method, or an instance that waits for the store.
   */
  readonly aliveUntil?: number | undefined;
}

/** No instance has started the job for this time. */
export interface UnstartedEntry extends EntryBase {
  readonly type: 'unstarted';
  readonly state: 'missed' | 'skipped';
  readonly executions: 0;
  /** Why the time was missed, if an instance knows that. */
  readonly cause?: MissCause | undefined;
}

interface ExecutionBase extends EntryBase {
  readonly state: 'running' | EndState;
  /** How many of the executions use no attempt of `catchUp`, usually because a shutdown has handed them over. */
  readonly handovers: number;
  /** Set if the last error is one that `catchUp` repeats. The next execution can start from this time on. */
  readonly retryAt?: number | undefined;
}

/** The latest execution of a locked method. Its lock shows whether it still runs. */
export interface MethodEntry extends ExecutionBase {
  readonly type: 'method';
  /** The fencing token of the execution. It is 0 if only a mark has shown the run. */
  readonly token: number;
  readonly key?: string | undefined;
  /** The key of the first execution, if the result of the key function has changed since. */
  readonly firstKey?: string | undefined;
  /** Identifies the process of a running execution. */
  readonly holder?: string | undefined;
  /** An execution has failed and left the marks of this time, so the marks don't show whether a later execution has succeeded. */
  readonly hasFailed?: boolean | undefined;
  /** The store has lost data since the start, perhaps with the end of this execution. So a free key does not prove a loss. */
  readonly isInDoubt?: boolean | undefined;
}

/** The latest execution of a loop, which all instances share. It holds no lock, so it renews `aliveUntil`. */
export interface LoopEntry extends ExecutionBase {
  readonly type: 'loop';
  /** When the execution has started, because each renewal moves `at` on. Stored only while it runs. */
  readonly startedAt?: number | undefined;
}

/** A call of a loop that is not completed, or that has been completed after a problem. */
export interface CallEntry extends EntryBase {
  readonly type: 'call';
  readonly state: 'missed' | EndState;
  /** The fencing token of the call. It is 0 if the instance that reports the call has not made it. */
  readonly token: number;
  readonly key?: string | undefined;
  /** Set if the instance has stopped waiting for the holder of the key, which may still complete the call. */
  readonly cause?: MissCause | undefined;
  /** The mark that shows that this call was completed after all. */
  readonly mark?: string | undefined;
  /** Set if the error is one that `catchUp` repeats. The next execution can start from this time on. */
  readonly retryAt?: number | undefined;
}

/** The state of the run for one scheduled time. */
export type RunEntry = UnstartedEntry | MethodEntry | LoopEntry;
export type TimeEntry = RunEntry | CallEntry;

/** Returns the fencing token, or 0 if the entry is not about a lock. */
export function tokenOf(entry: TimeEntry): number {
  return entry.type === 'method' || entry.type === 'call' ? entry.token : 0;
}

export function lockKeyOf(entry: TimeEntry): string | undefined {
  return entry.type === 'method' || entry.type === 'call' ? entry.key : undefined;
}

/** Two first executions with different keys for one time do different work, for example in two regions. */
export function firstKeyOf(entry: TimeEntry): string | undefined {
  return entry.type === 'method' ? (entry.firstKey ?? entry.key) : lockKeyOf(entry);
}

export function handoversOf(entry: TimeEntry): number {
  return entry.type === 'method' || entry.type === 'loop' ? entry.handovers : 0;
}

export function retryTimeOf(entry: TimeEntry): number | undefined {
  return entry.type === 'unstarted' ? undefined : entry.retryAt;
}

/** Orders the executions for one time: the entry with the higher number replaces the other one. */
export function orderOf(entry: TimeEntry): number {
  if (entry.type !== 'loop') return tokenOf(entry);
  // A loop that one instance has completed is done, also if the same execution has thrown on another instance.
  return Math.max(0, entry.executions - 1) + (entry.state === 'done' ? 0.5 : 0);
}

/** Whether this execution or an earlier one for its time has thrown. */
export function hasFailure(entry: TimeEntry): boolean {
  return entry.state === 'failed' || (entry.type === 'method' && entry.hasFailed === true);
}

export function isFinalFailure({ state, retryAt }: { state: RunState; retryAt?: number | undefined }): boolean {
  return state === 'failed' && retryAt === undefined;
}

/** Whether `catchUp` has yet to make the first execution for this time. */
export function isWaiting({ executions, catchUpUntil }: TimeEntry): boolean {
  return executions === 0 && catchUpUntil !== undefined;
}

/** Returns the entry as it is once the lock or the lease of a running execution has ended. */
export function asLost<Entry extends TimeEntry>(entry: Entry): Entry {
  return entry.state === 'running' ? { ...entry, state: 'lost' } : entry;
}

/** @param goneTokens the tokens whose locks have ended */
export function isLostExecution(entry: TimeEntry, goneTokens: ReadonlySet<number>, now: number): boolean {
  if (entry.state !== 'running') return false;
  return entry.type === 'loop' ? (entry.aliveUntil ?? 0) <= now : goneTokens.has(entry.token);
}

export function isOfDowntime(entry: TimeEntry): boolean {
  return entry.type === 'unstarted' && entry.cause === 'absent';
}

/** Whether the run has begun, and none of its executions has used an attempt, as after a deploy. */
export function isOnlyHandedOver(entry: TimeEntry): boolean {
  return entry.executions > 0 && handoversOf(entry) === entry.executions;
}

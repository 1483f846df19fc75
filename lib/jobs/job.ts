import { AsyncLocalStorage } from 'node:async_hooks';
import { formatDuration } from '../common/errors.js';
import type { Runtime } from '../common/runtime.js';
import type { Capabilities } from '../stores/capabilities.js';
import type { LockStore } from '../stores/lock-store.js';
import type { JobMode } from './job-events.js';
import type { JobIdentity } from './job-identity.js';
import type { JobSettings } from './job.options.js';

/** When a job runs. All times of jobs are in ms since 1970. */
export interface JobSchedule {
  readonly text: string;
  /** Returns the first scheduled time after `time`. Undefined for a job that runs only once. */
  readonly timeAfter?: (time: number) => number;
  readonly zone?: string;
  readonly intervalMs?: number;
}

export function intervalSchedule(intervalMs: number, startedAt: number): JobSchedule {
  const timeAfter = (time: number): number => time + intervalMs - ((time - startedAt) % intervalMs);
  return { text: `every ${formatDuration(intervalMs)}`, timeAfter, intervalMs };
}

/** One call of a job by its scheduler. */
export interface Tick {
  /** The same on all instances, whatever their clocks say. Undefined for an interval, and if the scheduler hides it. */
  readonly time: number | undefined;
  /** Infinity for a job with a date. */
  readonly nextTime: number;
  readonly schedule: JobSchedule;
  /** The scheduler has started the job although no run is due, as it does when summer time ends. */
  readonly isFalseStart?: boolean;
  /** Set for another attempt of a run. `afterToken` is the token of the previous one. */
  readonly repeat?: { readonly reason: 'catchUp' | 'requested' | 'test'; readonly afterToken: number };
}

export type TimedTick = Tick & { readonly time: number };

/** A tick, as the code that the scheduler has started sees it. */
export interface TickScope {
  readonly tick: Tick;
  /** How often each job has been called with each key. */
  readonly calls: Map<string, number>;
  /** Whether the scheduled method has been called. */
  isTaken?: boolean;
  /** Whether this instance has started work for the tick. Then a shutdown does not skip its further calls. */
  hasWorked?: boolean;
  /** Resolves when the scheduled code has ended. Undefined if it has returned no promise. */
  ended?: Promise<unknown>;
  /** Whether only one instance runs this code for the tick. */
  readonly isInRun?: boolean;
  /** Whether `catchUp` or an operator can start that run again. */
  readonly isRepeatable?: boolean;
}

export const currentTick = new AsyncLocalStorage<TickScope | undefined>();

export function runWithTick<T>(tick: Tick | undefined, work: () => T): T {
  return currentTick.run(tick && { tick, calls: new Map() }, work);
}

export interface Job extends JobIdentity {
  /** The first key of its lock. Undefined if only a call reveals it. */
  readonly key: string | undefined;
  readonly catchUpMs: number | undefined;
  readonly mode: JobMode | undefined;
}

/** A job in the scheduler of this instance. */
export interface JobTrigger {
  /** Undefined for a job that is disabled or deleted. */
  schedule(): JobSchedule | undefined;
  /** False for a job that is stopped. */
  isActive(): boolean;
  /** Calls the method as the scheduler does, through all its decorators. */
  fire(tick: Tick): void;
}

export interface RegisteredJob extends Job, JobTrigger {
  /** Otherwise the time zone of the process counts. */
  readonly hasOwnZone: boolean;
}

/** What jobs use of their lock manager. */
export interface JobContext {
  readonly store: LockStore;
  readonly capabilities: Capabilities;
  readonly runtime: Runtime;
  readonly shutdown: { waitFor(task: Promise<unknown>, outer?: undefined, onTimeout?: () => void): void };
  readonly warnings: { readonly commandFlags: string };
  readonly completedWork: {
    isDone(
      keys: JobCall['keys'],
      work: string,
      settings: { ttlMs: number; usesFirstKeyOnly: boolean },
    ): Promise<boolean>;
  };
  /** An application replaces it by a logger that has these levels. */
  log: Readonly<Record<'debug' | 'warn' | 'error', (message: string) => void>>;
}

const LONGEST_MARK_CHECK_MS = 10_000;

/** @throws LockUnavailableError */
export function hasMark({ completedWork }: JobContext, key: string, mark: string): Promise<boolean> {
  return completedWork.isDone([key], mark, { ttlMs: LONGEST_MARK_CHECK_MS, usesFirstKeyOnly: true });
}

/** Whether the work that a call names with `once` is done. Rejects if the store does not say. */
export function isWorkDone({ completedWork }: JobContext, keys: JobCall['keys'], work: string): Promise<boolean> {
  return completedWork.isDone(keys, work, { ttlMs: LONGEST_MARK_CHECK_MS, usesFirstKeyOnly: false });
}

/** What jobs use of a lock. */
export interface JobLock {
  readonly key: string;
  readonly fencingToken: number;
  readonly loss: Error | undefined;
  readonly isReleased: boolean;
  readonly isTransferred: boolean;
  /** Whether the mark of `once` is written when the work returns. */
  awaitsMark: boolean;
  addMark(name: string): Promise<boolean>;
  complete(): Promise<void>;
}

/** The settings of a lock that a job reads or changes. */
export interface RunSettings {
  readonly once?: string | undefined;
  readonly aliases?: readonly string[];
  readonly usesFirstKeyOnly?: boolean;
  readonly rememberForMs?: number;
  readonly waitMs?: number;
  readonly minHoldMs?: number;
  readonly reentrant?: boolean;
  readonly signal?: AbortSignal | undefined;
}

/** A call of a locked method for a tick. */
export interface JobCall {
  readonly job: Job;
  readonly keys: readonly [string, ...string[]];
  /** Has `rememberForMs` only if the method sets it. */
  readonly settings: JobSettings & RunSettings & { readonly hasOwnMinHold?: boolean };
  /** Acquires the lock and calls `run`, whose `work` calls the method. */
  withLock(
    settings: RunSettings,
    run: (lock: JobLock, work: () => Promise<unknown>) => Promise<unknown>,
  ): Promise<unknown>;
}

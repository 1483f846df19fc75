import { AsyncLocalStorage } from 'node:async_hooks';
import { formatDuration } from '../common/errors.js';
import type { Runtime } from '../common/runtime.js';
import type { Capabilities } from '../stores/capabilities.js';
import type { LockStore } from '../stores/lock-store.js';
import type { JobSettings } from './job.options.js';

/** When a job runs. All times of jobs are in ms since 1970. */
export interface JobSchedule {
  readonly text: string;
  /** Returns the first scheduled time after `time`. Undefined for a job that runs only once. */
  readonly timeAfter?: (time: number) => number;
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
}

/** The tick of the running code, until a locked method takes it. */
export const currentTick = new AsyncLocalStorage<{ tick: Tick | undefined }>();

/** What jobs use of their lock manager. */
export interface JobContext {
  readonly store: LockStore;
  readonly capabilities: Capabilities;
  readonly runtime: Runtime;
  readonly shutdown: { waitFor(task: Promise<unknown>): void };
  /** An application replaces it by a logger that has these levels. */
  log: Readonly<Record<'debug' | 'warn' | 'error', (message: string) => void>>;
}

/** What jobs use of a lock. */
export interface JobLock {
  readonly key: string;
  readonly fencingToken: number;
  readonly held: boolean;
  complete(): Promise<void>;
}

/** The settings of a lock that a job reads or changes. */
export interface RunSettings {
  readonly once?: string | undefined;
  readonly usesFirstKeyOnly?: boolean;
  readonly rememberForMs?: number;
  readonly waitMs?: number;
  readonly minHoldMs?: number;
  readonly reentrant?: boolean;
  readonly signal?: AbortSignal | undefined;
}

/** A call of a locked method for a tick. */
export interface JobCall {
  /** The class and the method. */
  readonly name: string;
  readonly keys: readonly [string, ...string[]];
  /** Has only those settings of the lock that the application has given. */
  readonly settings: JobSettings & RunSettings;
  /** Acquires the lock and calls `run`, whose `work` calls the method. */
  withLock(
    settings: RunSettings,
    run: (lock: JobLock, work: () => Promise<unknown>) => Promise<unknown>,
  ): Promise<unknown>;
}

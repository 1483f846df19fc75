import type { LibraryOptions } from './lock-library.js';

/** How a write is guarded. Each holder does all three, with a separate counter for each. */
export const GUARDS = ['none', 'write', 'claim'] as const;
export type Guard = (typeof GUARDS)[number];

/** How long a patient experiment waits for anything that must happen. */
export const PATIENCE_MS = 120_000;

export interface WorkerSettings extends LibraryOptions {
  readonly name: string;
  readonly adapter: string;
  /** The PostgreSQL with the protected data. It has no faults. */
  readonly database: string;
  readonly key: string;
  /** The initial error of the wall clock. */
  readonly clockMs: number;
}

/**
 * What a worker has to do. `hold`: holds the next lock after the read until `write`, `block` or the loss of the lock. With `slowReply`, the write then waits for a slow reply of the database, and
 * the worker reports `awaiting`. `race`: uses many keys and releases each lock when its renewal is due. `clock`: sets the wall clock.
 */
export type Instruction =
  | { readonly do: 'hold'; readonly slowReply?: boolean }
  | { readonly do: 'block'; readonly ms: number }
  | { readonly do: 'clock'; readonly ms: number }
  | { readonly do: 'race'; readonly keys: number; readonly afterMs: number }
  | { readonly do: 'work' | 'write' | 'stop' | 'exit' };

/** `refused`: the check of the library reported a loss, so the worker did not write. `stale`: the database refused the write. */
export type Outcome = 'written' | 'refused' | 'stale' | 'failed';

export interface Write {
  readonly guard: Guard;
  /** The result of the library's check before the write. */
  readonly held: boolean;
  readonly at: number;
  readonly outcome: Outcome;
}

/** A time in which the holder ran and had not been notified of a loss, in ms. */
export type Span = readonly [from: number, to: number];

/** One lock that a worker held. Times come from the monotonic clock of the machine, which all processes share, in ms. */
export interface HoldRecord {
  readonly worker: string;
  readonly key: string;
  /** Before the request, after the grant, and after the work. */
  readonly startedAt: number;
  readonly grantedAt: number;
  readonly endedAt: number;
  readonly token: number | null;
  readonly long: boolean;
  readonly notifiedAt: number | null;
  readonly reliedOnLock: readonly Span[];
  readonly writes: readonly Write[];
  /** The duration and the error of the release. */
  readonly releaseMs: number;
  readonly releaseError: string | null;
}

export interface Grant {
  readonly at: number;
  readonly token: number | null;
  readonly long: boolean;
}

/** What is left after the release of all locks. */
export interface Leftovers {
  readonly timers: readonly string[];
}

export type Report =
  | { readonly type: 'ready' }
  | { readonly type: 'granted'; readonly grant: Grant }
  | { readonly type: 'holding' }
  | { readonly type: 'awaiting' }
  /** After the event loop was blocked. */
  | { readonly type: 'unblocked'; readonly at: number }
  | { readonly type: 'hold'; readonly hold: HoldRecord }
  | { readonly type: 'failure'; readonly at: number; readonly message: string }
  | { readonly type: 'uncaught error'; readonly kind: 'rejection' | 'exception'; readonly message: string }
  | { readonly type: 'done'; readonly instruction: Instruction['do']; readonly answer: unknown };

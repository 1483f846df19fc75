import { AsyncLocalStorage } from 'node:async_hooks';
import type { LockShutdownError } from '../../common/errors.js';
import type { Lock } from '../lock.js';
import type { LockSettings } from '../lock.options.js';
import type { Keeper, KeeperUser, ObservedKeeper } from '../keeping/keeper.js';
import type { Runner } from './runners.js';

/**
 * Work around a call for a lock: a request, a message, a queue job, a listener, a scheduled run, a transaction, or the
 * work under another lock. A unit has only the members that it knows something about. For each other one, the units
 * around it answer. See docs/design/architecture.md#units-of-work.
 *
 * Timers and connections that the work has started keep its unit, so a unit must drop large objects at its end.
 */
export interface Unit {
  /** False after its end, and if it only marks its code. */
  readonly isOpen: boolean;

  // What it holds.

  /** The lock that its work has received. */
  readonly handle?: Lock | undefined;
  /** How many locks it has from `acquire`, or in a transaction. No unit of their own shows them, so `countHandle` sets it. */
  handleCount?: number;
  /** Keeps the keys of the calls inside of it until its end, and lends them to later calls. */
  readonly keeper?: ObservedKeeper | undefined;
  /** Whether that applies only to calls that write in the keeper. */
  readonly keepsOnlyWrites?: boolean | undefined;
  /** Learns what its code does with the keepers around it. */
  readonly keeperUser?: KeeperUser | undefined;
  /** Returns a keeper that lends its keys to this call, but doesn't keep those of the calls inside of the unit. */
  findLender?(call: Partial<Pick<LockSettings, 'reentrant'>>): Keeper | undefined;
  /** Returns the keepers that it has got in its arguments. Its calls can reach them, but need not use them. */
  findPassedKeepers?(): readonly ObservedKeeper[];

  // Who waits for it.

  /** Awaits the callback of its `keeper`. */
  readonly runner?: Runner | undefined;
  /** Whether the code that has started it doesn't wait for it. */
  readonly isDetached?: boolean;
  /** Runs `work` in the async context of that code. Only while it is open. */
  runInParent?<T>(work: () => T): T | undefined;

  // What becomes of a refusal.

  /** Whether its calls wait without having asked for it, because nobody would repeat them. */
  readonly waitsByDefault?: boolean;
  /** Whether it keeps a slot of a worker, for which the holder of a key can be waiting. Its queue keeps it if it fails. */
  readonly occupiesWorker?: boolean;
  /** Whether even its first lock has a limit on that wait. */
  readonly limitsFirstWait?: boolean;
  /** Names it in the log. */
  readonly describe?: (() => string) | undefined;
  /** Called when one of its calls has not got its lock. */
  readonly callRefused?: ((error: unknown, settings: LockSettings) => void) | undefined;
  /** Called if the process will probably exit before one of its calls gets this error. */
  readonly callAbandoned?: ((error: LockShutdownError) => void) | undefined;

  // What a shutdown does with it.

  /** Set if the application waits for its end before it exits. It is `client` if a client also waits for its answer. */
  readonly awaitedBy?: 'client' | 'application' | undefined;
  /** Whether no shutdown hook is needed to end it, even if it begins during the startup. */
  readonly endsByItself?: boolean;
  /** Whether its source has closed, so that nobody would learn the outcome of work that begins now. */
  readonly isTooLate?: boolean | undefined;
  /** Called for each call for a lock inside of it, before anything else. */
  callStarted?(): void;
  /** Called while it is awaited, when a shutdown has refused one of its calls, or has ended the lock of one. */
  callStopped?(): void;
}

/** Units form a tree. This is the path from some code to the root, so the innermost unit comes first. */
export type Units = readonly Unit[];

export const NO_UNITS: Units = [];

const storage = new AsyncLocalStorage<Units>();

export function hasHandle(unit: Unit): boolean {
  return (unit.handleCount ?? 0) > 0;
}

/** Returns the units around the running code, including some that have ended. */
export function currentUnits(): Units {
  return storage.getStore() ?? NO_UNITS;
}

/** Returns the units that can be waiting for the innermost one. They end with one that its parent has only started. */
export function awaitingUnits(units: Units): Units {
  const last = units.findIndex(({ isDetached }) => isDetached);
  return last === -1 ? units : units.slice(0, last + 1);
}

/** Returns the innermost unit of this class around the running code. It may have ended. */
export function findUnit<T extends Unit>(type: abstract new (...args: never[]) => T): T | undefined {
  return currentUnits().find((unit) => unit instanceof type) as T | undefined;
}

/**
 * Returns the innermost unit that says what becomes of a refusal, such as a listener. It can have ended, because a
 * limiter starts the task of one event in the async context of an earlier one. But a request or a scheduled run that has
 * begun in such a context keeps its own rule.
 */
export function findHandler(units: Units = currentUnits()): Unit | undefined {
  const index = units.findIndex((unit) => unit.waitsByDefault !== undefined);
  if (index === -1) return undefined;
  const handler = units[index]!;
  if (handler.isOpen) return handler;
  return units.slice(0, index).some((unit) => unit.awaitedBy !== undefined) ? undefined : handler;
}

/** Everything that `work` calls or starts is inside of `unit`. */
export function runInUnit<T, A extends unknown[]>(unit: Unit, work: (...args: A) => T, ...args: A): T {
  return storage.run(withInnermost(unit), work, ...args);
}

/** Like `runInUnit`, for the rest of the running code. That ends at the latest with the `runInUnit` around it. */
export function enterUnit(unit: Unit): void {
  storage.enterWith(withInnermost(unit));
}

/** For a callback that has the async context of other code, or that must not be inside of some unit. */
export function runInUnits<T>(units: Units, work: () => T): T {
  return storage.run(units, work);
}

/** Replaces the units of the same class that it doesn't need. Otherwise, work that starts its next round would keep all rounds. */
function withInnermost(unit: Unit): Units {
  const around = currentUnits();
  // Each request of the application passes here, also without a lock.
  if (around.length === 0) return [unit];
  const isNeeded = (outer: Unit): boolean =>
    outer.constructor !== unit.constructor ||
    (outer.isOpen && ((outer.handle ?? outer.keeper ?? outer.keeperUser) !== undefined || hasHandle(outer))) ||
    (outer.isDetached === true && !unit.isDetached);
  return [unit, ...around.filter(isNeeded)];
}

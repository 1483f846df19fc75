import { isPromise } from 'node:util/types';
import { isOpen } from '../../locks/keeping/keeper.js';
import { awaitSenders } from '../../locks/keeping/listener-loan.js';
import { runnersOf } from '../../locks/units/lock-scope.js';
import { takeRunner, type Runner } from '../../locks/units/runners.js';
import { currentUnits, enterUnit, runInUnit, runInUnits, type Unit } from '../../locks/units/unit.js';
import type { ObservedTransaction } from './transaction-watch.js';

// The parts of a wrapper that begins a transaction. See docs/design/assumptions.md#open-transactions.

/** The code in a transaction that a provider has begun. Its calls can get that transaction in any way, or not use it. */
class TransactionUnit implements Unit {
  readonly keepsOnlyWrites = true;
  #keeper: ObservedTransaction | undefined;
  #runner: Runner | undefined;

  get isOpen(): boolean {
    return this.#keeper !== undefined && isOpen(this.#keeper);
  }

  get keeper(): ObservedTransaction | undefined {
    return this.#keeper;
  }

  get runner(): Runner | undefined {
    return this.#runner;
  }

  begun(transaction: ObservedTransaction | undefined): void {
    this.#keeper = transaction;
  }

  /** Ends with the promise of the callback, which it awaits in a function that a stack trace shows. */
  follow<T>(result: Promise<T>): Promise<T> {
    this.#runner = takeRunner(() => runnersOf(currentUnits()));
    return this.#runner(() => result.finally(() => this.end()));
  }

  end(): void {
    this.#keeper = this.#runner = undefined;
  }
}

/** The latest unit of each object that can have one transaction after the other. */
const latestUnits = new WeakMap<object, TransactionUnit>();

/** A listener that has a key of its sender's transaction must wait before it begins another one. */
export function afterSenders<T extends PromiseLike<unknown>>(begin: () => T): T {
  // The callers of a library only await its result.
  return (awaitSenders()?.then(begin) ?? begin()) as T;
}

/** For a method that takes a callback, but begins through one that takes none. The unit of that must not reach the caller. */
export function inOwnContext<T>(begin: () => T): T {
  return runInUnits([...currentUnits()], begin);
}

/** Runs the callback of a transaction. A result that is no promise stays as it is, because libraries treat it differently. */
export function runInTransaction(transaction: ObservedTransaction | undefined, callback: () => unknown): unknown {
  const unit = new TransactionUnit();
  unit.begun(transaction);
  const result = runInUnit(unit, callback);
  return isPromise(result) ? unit.follow(result) : result;
}

/**
 * For a transaction without a callback. It marks the rest of the async function that begins it, so call it before any
 * `await`. Returns the function to call when the transaction has begun. Until then, a later call replaces this unit,
 * because it also reaches the functions that its caller starts in the same moment.
 * @param owner the object of the transaction, if it can have a later one
 */
export function enterTransaction(owner?: object): (transaction: ObservedTransaction | undefined) => void {
  const unit = new TransactionUnit();
  if (owner) {
    latestUnits.get(owner)?.end();
    latestUnits.set(owner, unit);
  }
  enterUnit(unit);
  return (transaction) => unit.begun(transaction);
}

/** For a method without a callback that resolves with its transaction. */
export function beginWithoutCallback(
  begin: () => PromiseLike<any>,
  read: (result: any) => ObservedTransaction | undefined,
  owner?: object,
): PromiseLike<unknown> {
  const begun = enterTransaction(owner);
  const beginning = afterSenders(begin);
  // A test can have replaced the method.
  if (typeof beginning?.then !== 'function') return beginning;
  return beginning.then((result: unknown) => {
    begun(read(result));
    return result;
  });
}

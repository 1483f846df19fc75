import { isPromise } from 'node:util/types';
import { runAsTransactionOwner } from '../../locks/units/handles.js';
import { scopesOf } from '../../locks/units/lock-scope.js';
import { intercept, type Interceptor, type Interceptors } from './interceptors.js';
import { textOf } from './statement-kinds.js';
import type { ObservedTransaction, TransactionWatch } from './transaction-watch.js';

// The parts from which each library builds the watch of a transaction. See docs/design/assumptions.md#open-transactions.

/** A transaction whose library shows neither its state nor its end. */
export const UNSEEN: ObservedTransaction = { state: () => 'unknown' };

/** The isolation level with which a provider has begun a transaction, by the object of that transaction. */
export const isolationLevels = new WeakMap<object, unknown>();

/** By the object that stands for the transaction. A connection gets a new watch for its next transaction. */
const watches = new WeakMap<object, TransactionWatch>();

export function watchOnce(target: object, begin: (target: any) => TransactionWatch): TransactionWatch {
  return watches.getOrInsertComputed(target, begin);
}

/** Replaces methods of an object that outlives the transaction, until that ends. Returns `watch`. */
export function interceptUntilEnd(
  target: object,
  watch: TransactionWatch,
  interceptors: Interceptors,
): TransactionWatch {
  const restore = intercept(target, interceptors);
  watch.onEnd(() => {
    restore();
    // The library counts the transaction as open until its last statement has returned, which waits for the release.
    void Promise.resolve()
      .then(() => watch.settled)
      .then(() => watches.delete(target));
  });
  return watch;
}

/** Delays a result until `react` has ended, so that the keys are free when the caller learns of its commit. */
export function after<T>(
  result: PromiseLike<T>,
  react: (hasSucceeded: boolean, error?: unknown) => unknown,
): Promise<T> {
  return Promise.resolve(result).then(
    async (value) => {
      await react(true);
      return value;
    },
    async (error: unknown) => {
      await react(false, error);
      throw error;
    },
  );
}

/** For a method that gets each statement as its first argument, and returns a promise or calls its last argument. */
export function readStatements(watch: TransactionWatch): Interceptor {
  watch.statementsAreShown();
  return (call, args) => {
    const end = watch.noteStatement(textOf(args[0]));
    const react = (hasSucceeded: boolean, error?: unknown): unknown =>
      end ? watch.end(hasSucceeded && end === 'commit') : hasSucceeded || watch.noteError(error);
    const callback = args.at(-1);
    function answer(this: unknown, ...results: unknown[]): unknown {
      void react(!results[0], results[0]);
      return callback.apply(this, results);
    }
    if (typeof callback === 'function') return call([...args.slice(0, -1), answer]);
    const send = (): unknown => {
      const result: unknown = call(args);
      return isPromise(result) ? after(result, react) : result;
    };
    return end === 'commit' ? checkAndCommit(watch, send) : send();
  };
}

export function checkAndCommit(watch: TransactionWatch, commit: () => unknown): unknown {
  return watch.checkBeforeCommit()?.then(commit) ?? commit();
}

/** For a method that ends the transaction, and returns a promise. */
export function endsWith(watch: TransactionWatch, commits: boolean, isEnd = (): boolean => true): Interceptor {
  return (call, args) => after(call(args), (hasSucceeded) => isEnd() && watch.end(commits && hasSucceeded));
}

export function before(listener: (...args: any[]) => unknown): Interceptor {
  return (call, args) => {
    listener(...args);
    return call(args);
  };
}

/** For a method that runs a callback in a new transaction. */
export function asOwner<T>(call: (args: any[]) => T, args: any[]): T {
  return runAsTransactionOwner(() => call(args));
}

/** Tells the running work when it has committed a transaction of its own. Returns the result of `commit`. */
export function noteCommit<T>(commit: PromiseLike<T>, isOutermost = (): boolean => true): PromiseLike<T> {
  const scopes = scopesOf();
  if (scopes.length === 0) return commit;
  return after(commit, (hasSucceeded) => {
    if (hasSucceeded && isOutermost()) for (const scope of scopes) scope.committed('other work');
  });
}

/** By what the callback of a transaction has received, if a provider has begun it. */
const providedWatches = new WeakMap<object, TransactionWatch>();

export function readProvided(tx: object): ObservedTransaction | undefined {
  const watch = providedWatches.get(tx);
  return watch && { state: () => (watch.isOpen ? 'open' : 'ended'), watch: () => watch };
}

/**
 * Watches a transaction or a savepoint that ends with its promise.
 * @param run begins it, passes its object to `register`, and the result of its callback through `check`
 * @param begin returns the watch of a new transaction
 * @param outerTx the transaction around a savepoint
 */
export function watchPromise(
  run: (register: (tx: object) => TransactionWatch, check: (result: any) => unknown) => PromiseLike<unknown>,
  begin: (tx: object) => TransactionWatch,
  outerTx?: object,
): PromiseLike<unknown> {
  const outer = outerTx && providedWatches.get(outerTx);
  let undo: (() => void) | undefined;
  let watch: TransactionWatch | undefined;
  const register = (tx: object): TransactionWatch => {
    // After a conflict, a library can roll back and repeat the callback.
    undo?.();
    watch ??= outer ?? begin(tx);
    undo = watch.savepointBegun();
    providedWatches.set(tx, watch);
    return watch;
  };
  // A synchronous transaction must get its result at once.
  const check = (result: any): unknown =>
    outer || typeof result?.then !== 'function' ? result : after(result, (can) => can && watch?.checkBeforeCommit());
  const result = runAsTransactionOwner(() => run(register, check));
  return after(outerTx ? result : noteCommit(result), (hasSucceeded) =>
    outer ? hasSucceeded || undo?.() : watch?.end(hasSucceeded),
  );
}

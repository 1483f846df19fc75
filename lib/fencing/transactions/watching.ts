import { awaitingScopes } from '../../locks/units/awaiting.js';
import { runAsTransactionOwner } from '../../locks/units/handles.js';
import { after, intercept, type Interceptors } from './interceptors.js';
import type { ObservedTransaction, TransactionWatch } from './transaction-watch.js';

// The parts from which each library builds the watch of a transaction. See docs/design/assumptions.md#open-transactions.

/** A transaction whose library shows neither its state nor its end. */
export const UNSEEN: ObservedTransaction = { isOpen: () => true };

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

/** For a method that runs a callback in a new transaction. */
export function asOwner<T>(call: (args: any[]) => T, args: any[]): T {
  return runAsTransactionOwner(() => call(args));
}

/** Tells the running work when it has committed a transaction of its own. Returns the result of `commit`. */
export function noteCommit<T>(commit: PromiseLike<T>, isOutermost = (): boolean => true): PromiseLike<T> {
  const scopes = awaitingScopes();
  if (scopes.length === 0) return commit;
  return after(commit, (hasSucceeded) => {
    if (hasSucceeded && isOutermost()) for (const scope of scopes) scope.committed('other work');
  });
}

/** By what the callback of a transaction has received, if a provider has begun it. */
const providedWatches = new WeakMap<object, TransactionWatch>();

export function readProvided(tx: object): ObservedTransaction | undefined {
  const watch = providedWatches.get(tx);
  return watch && { isOpen: () => watch.isOpen, watch: () => watch };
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
    outer || typeof result?.then !== 'function'
      ? result
      : after(result, (can) => can && watch?.checkAndCommit(() => undefined));
  const result = runAsTransactionOwner(() => run(register, check));
  return after(outerTx ? result : noteCommit(result), (hasSucceeded) =>
    outer ? hasSucceeded || undo?.() : watch?.end(hasSucceeded),
  );
}

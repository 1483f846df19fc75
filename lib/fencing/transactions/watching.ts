import { awaitingScopes } from '../../locks/units/lock-scope.js';
import { afterSenders, inOwnContext } from './beginning.js';
import { after, before, forMethods, intercept, type Interceptors } from './interceptors.js';
import { SETTING } from './statement-access.js';
import { textOf } from './statement-kinds.js';
import type { ObservedTransaction, TransactionWatch } from './transaction-watch.js';

// The parts from which each library builds the watch of a transaction. See docs/design/assumptions.md#open-transactions.

/** A transaction whose library shows neither its state nor its end. */
export const UNSEEN: ObservedTransaction = { isOpen: () => true };

/** The isolation level with which a provider has begun a transaction, by the object of that transaction. */
export const isolationLevels = new WeakMap<object, unknown>();

/** By the object that stands for the transaction. A connection gets a new watch for its next transaction. */
const watches = new WeakMap<object, TransactionWatch>();

/** The objects of the transactions that a provider has begun, until their first statement. */
export const unusedTransactions = new WeakSet<object>();

export function watchOnce(target: object, begin: (target: any) => TransactionWatch): TransactionWatch {
  return watches.getOrInsertComputed(target, () => {
    const watch = begin(target);
    if (unusedTransactions.has(target)) watch.hasJustBegun();
    return watch;
  });
}

/** Undefined until a locked call has asked for it. */
export function findWatch(target: object): TransactionWatch | undefined {
  return watches.get(target);
}

/**
 * For a transaction that has just begun. Unlike a watch, this costs its later statements nothing.
 * @param target the object that `watchOnce` will get
 * @param sender has the methods that send its statements
 */
export function awaitFirstStatement(target: object, sender: object, methods: readonly string[]): void {
  unusedTransactions.add(target);
  const note = before((statement) => {
    if (SETTING.test(textOf(statement)) && !textOf(statement).includes(';')) return;
    unusedTransactions.delete(target);
    restore();
  });
  const restore = intercept(sender, forMethods(methods, note));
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

export function provide<T extends object>(tx: T, watch: TransactionWatch): T {
  providedWatches.set(tx, watch);
  return tx;
}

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
  const beginUnused = (tx: object): TransactionWatch => {
    const begun = begin(tx);
    begun.hasJustBegun();
    return begun;
  };
  const register = (tx: object): TransactionWatch => {
    // After a conflict, a library can roll back and repeat the callback.
    undo?.();
    watch ??= outer ?? beginUnused(tx);
    undo = watch.savepointBegun();
    provide(tx, watch);
    return watch;
  };
  // A synchronous transaction must get its result at once.
  const check = (result: any): unknown =>
    outer || typeof result?.then !== 'function'
      ? result
      : after(result, (can) => can && watch?.checkAndCommit(() => undefined));
  const start = (): PromiseLike<unknown> => run(register, check);
  const result = outerTx ? start() : noteCommit(afterSenders(() => inOwnContext(start)));
  return after(result, (hasSucceeded) => (outer ? hasSucceeded || undo?.() : watch?.end(hasSucceeded)));
}

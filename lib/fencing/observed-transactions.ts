import { LockOptionsError } from '../common/errors.js';
import { isObject } from '../common/passive-reading.js';
import { scopesOf, type Claim as ScopeClaim, type LockScope } from '../locks/units/lock-scope.js';
import type { ObservedTransaction, TransactionWatch } from './transactions/transaction-watch.js';
import { isOpen, watchOf } from '../locks/units/keeper.js';
import type { Claim } from './fence.js';
import { mockedLibrary } from './libraries/mock.js';
import { hookProvider } from './libraries/provider-hooks.js';
import { findContextReader, readKnownTransaction, readTransaction, UNSEEN } from './libraries/transaction-readers.js';
import { guardedTransactions } from './transactions/guarded-transaction.js';

const UNSEEN_END =
  "its library doesn't show the end of that transaction, so the next holder could read the data before the commit. " +
  'Take the lock first, and then begin the transaction, or begin it with `fencedTransaction`. See docs/with-lock.md#commit-under-the-lock.';

/** For a transaction that a lock must outlast. It refuses the call if nothing shows its end. */
export function requireEnd(transaction: ObservedTransaction): ObservedTransaction {
  if (transaction.watch) return transaction;
  return {
    ...transaction,
    refuse: (key) => new LockOptionsError('call in a transaction for the key', key, UNSEEN_END),
  };
}

/** Returns the transactions among the arguments of a call. */
export function findInArguments(args: readonly unknown[]): ObservedTransaction[] {
  return args
    .filter(isObject)
    .map(
      (argument) =>
        findGuarded(argument) ??
        (mockedLibrary(argument) ? undefined : ignoringErrors(() => readTransaction(argument))),
    )
    .filter((transaction) => transaction !== undefined);
}

/** Returns a function that asks these providers for the transactions of the running code. */
export function createProviderSearch(providers: readonly unknown[]): () => ObservedTransaction[] {
  const sources = providers.filter(isObject).flatMap((provider) => {
    ignoringErrors(() => hookProvider(provider));
    const reader = ignoringErrors(() => findContextReader(provider));
    return reader ? [() => reader.read(provider)] : [];
  });
  return () => sources.map(ignoringErrors).filter((transaction) => transaction !== undefined);
}

/** Returns the transaction that `claimFence` has received. */
export function observeClaimed(db: object): ObservedTransaction {
  return findGuarded(db) ?? (mockedLibrary(db) ? undefined : ignoringErrors(() => readKnownTransaction(db))) ?? UNSEEN;
}

/** Tells the running work in which transaction it claims its lock. */
export function noteClaim({ token, lock }: Claim, transaction: ObservedTransaction | 'own'): void {
  for (const scope of scopesOf()) {
    // Locks on different keys can have the same token.
    const isClaimed = scope.lock.token === token && (!lock || lock.key === scope.lock.key);
    if (isClaimed) scope.claimed(transaction === 'own' ? transaction : toScopeClaim(scope, transaction));
  }
}

/** The watch is ready before the claim, which needs the database. */
function toScopeClaim({ lock }: LockScope, transaction: ObservedTransaction): ScopeClaim {
  const claim: { keeper?: TransactionWatch | undefined } = {};
  if (lock.hasOnce && isOpen(transaction)) void watchOf(transaction).then((watch) => (claim.keeper = watch));
  return claim;
}

function findGuarded(tx: object): ObservedTransaction | undefined {
  return guardedTransactions.get(tx)?.observed;
}

/** An object that throws, such as a revoked Proxy, must neither fail a call nor hide the other transactions. */
function ignoringErrors<T>(read: () => T): T | undefined {
  try {
    return read();
  } catch {
    return undefined;
  }
}

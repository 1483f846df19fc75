import { isObject } from '../common/passive-reading.js';
import { currentLink, scopesOf, type ObservedTransaction } from '../locks/holding/lock-scope.js';
import type { Claim } from './fence.js';
import { mockedLibrary } from './libraries/mock.js';
import {
  findContextReader,
  readKnownTransaction,
  readTransaction,
  withUnknownState,
} from './libraries/transaction-readers.js';
import { guardedTransactions, type GuardedTransaction } from './transactions/guarded-transaction.js';

/** Stands for each transaction that `fencedTransaction` begins, because it ends before that call returns. */
export const OWN_TRANSACTION: ObservedTransaction = { id: Symbol('own transaction'), state: () => 'ended' };

/** Returns the transactions among the arguments of a call. */
export function findInArguments(args: readonly unknown[]): ObservedTransaction[] {
  return args
    .filter(isObject)
    .map((argument) => findGuarded(argument) ?? ignoringErrors(() => readTransaction(argument)))
    .filter((transaction) => transaction !== undefined);
}

/** Returns a function that asks these providers for the transactions of the running code. */
export function createProviderSearch(providers: readonly unknown[]): () => ObservedTransaction[] {
  const sources = providers.filter(isObject).flatMap((provider) => {
    const reader = ignoringErrors(() => findContextReader(provider));
    return reader ? [() => reader.read(provider)] : [];
  });
  return () => sources.map(ignoringErrors).filter((transaction) => transaction !== undefined);
}

/** Returns the transaction that `claimFence` has received. */
export function observeClaimed(db: object): ObservedTransaction {
  if (mockedLibrary(db)) return withUnknownState(db);
  return findGuarded(db) ?? ignoringErrors(() => readKnownTransaction(db)) ?? withUnknownState(db);
}

export function observeGuarded(transaction: GuardedTransaction): ObservedTransaction {
  return { id: transaction, state: () => (transaction.isOpen ? 'open' : 'ended') };
}

/** Tells the running work in which transaction it claims its lock. */
export function noteClaim({ token, lock }: Claim, transaction: ObservedTransaction): void {
  for (const scope of scopesOf(currentLink())) {
    // Locks on different keys can have the same token.
    const isClaimed = scope.lock.token === token && (!lock || lock.key === scope.lock.key);
    if (isClaimed) scope.claimedIn = transaction;
  }
}

function findGuarded(tx: object): ObservedTransaction | undefined {
  const transaction = guardedTransactions.get(tx);
  return transaction && observeGuarded(transaction);
}

/** An object that throws, such as a revoked Proxy, must neither fail a call nor hide the other transactions. */
function ignoringErrors<T>(read: () => T): T | undefined {
  try {
    return read();
  } catch {
    return undefined;
  }
}

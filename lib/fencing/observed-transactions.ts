import { isProxy } from 'node:util/types';
import { LockOptionsError } from '../common/errors.js';
import { definesMethods, ignoringErrors, isInspectable, isObject, readValue } from '../common/passive-reading.js';
import { isOpen, watchOf } from '../locks/keeping/keeper.js';
import { scopesOf, type LockScope } from '../locks/units/lock-scope.js';
import type { Claim } from './fence.js';
import { mockedLibraries, SOURCES } from './libraries/index.js';
import type { Source } from './libraries/library.js';
import { guardedTransactions } from './transactions/guarded-transaction.js';
import { transactionsOfSavepoints } from './transactions/statement-gate.js';
import type { ObservedTransaction } from './transactions/transaction-watch.js';
import { readProvided, UNSEEN } from './transactions/watching.js';

/** As in `{ transaction }` or `request.tx`. A look at all fields of an argument would be slow for large data. */
const USUAL_FIELDS = ['transaction', 'tx', 'trx', 'session', 'manager', 'entityManager', 'em', 'client'];

const UNSEEN_END =
  "its library doesn't show the end of that transaction, so the next holder could read the data before the commit. " +
  'Take the lock first, and then begin the transaction, or begin it with `fencedTransaction`. ' +
  'With Drizzle, Prisma 8 and postgres.js, you can also let Nest provide its database. See docs/with-lock.md#commit-under-the-lock.';

/** For a transaction that a lock must outlast. It refuses the call if nothing shows its end. */
export function requireEnd(transaction: ObservedTransaction): ObservedTransaction {
  return {
    ...transaction,
    refuse: (key) => new LockOptionsError('call in a transaction for the key', key, UNSEEN_END),
  };
}

/** Returns the transactions among the arguments of a call and their fields, also those that have ended. */
export function findInArguments(args: readonly unknown[]): ObservedTransaction[] {
  const fields = args.filter(isInspectable).flatMap((each) => USUAL_FIELDS.map((name) => readValue(each, name)));
  return [...args, ...fields].filter(isObject).flatMap((value) => findTransaction(value, readTransaction) ?? []);
}

/** Returns a function that asks these providers for the transactions of the running code. */
export function createProviderSearch(providers: readonly unknown[]): () => ObservedTransaction[] {
  const objects = providers.filter(isObject);
  // An application often keeps its database in a field of a service.
  const fields = objects.flatMap((provider) => ignoringErrors(() => fieldsOf(provider)) ?? []);
  for (const object of new Set([...objects, ...fields]))
    ignoringErrors(() =>
      SOURCES.find((source) => source.attach && matches(source, object))?.attach!(object, readKnownTransaction),
    );
  const searches = objects.flatMap((provider) => {
    const source = ignoringErrors(() => findContextSource(provider));
    return source ? [() => source.read!(provider, readKnownTransaction)] : [];
  });
  return () =>
    searches
      .map(ignoringErrors)
      .filter((found) => found !== undefined)
      .map(requireEnd);
}

/** Tells the running work in which transaction it claims its lock. Undefined if that needs no wait. */
export function noteClaim(claim: Claim, tx: object): Promise<void> | undefined {
  const scopes = scopesOfClaim(claim).filter(({ lock, keeperUser }) => lock.hasOnce || keeperUser);
  const transaction = scopes.length > 0 && findTransaction(tx, readKnownTransaction);
  if (!transaction || !isOpen(transaction)) return undefined;
  return watchOf(transaction).then((watch) => scopes.forEach((scope) => watch && scope.claimed(watch)));
}

export function scopesOfClaim({ token, lock }: Claim): LockScope[] {
  // Locks on different keys can have the same token.
  return scopesOf().filter((scope) => scope.lock.token === token && (!lock || lock.key === scope.lock.key));
}

/** For an object that is known to stand for a transaction, even if its library is unknown. */
export function readKnownTransaction(tx: object): ObservedTransaction {
  const found = findContextSource(tx)?.read!(tx, readKnownTransaction) ?? readTransaction(tx);
  return found?.watch ? found : (readProvided(tx) ?? found ?? UNSEEN);
}

/** Returns the transaction of any object. It runs no getter or method of an object that it doesn't recognize. */
export function readTransaction(value: object): ObservedTransaction | undefined {
  const canInspect = isInspectable(value);
  const source = SOURCES.find((each) => each.read && (canInspect || each.isProxy) && matches(each, value));
  if (source) return source.read!(value, readKnownTransaction);
  // In TypeORM, a repository of a transaction and the event of a subscriber have the runner.
  const runner = canInspect && readValue(value, 'queryRunner');
  return isInspectable(runner) && runner !== value ? readTransaction(runner) : undefined;
}

function matches({ methods, isProxy: needsProxy }: Source, object: object): boolean {
  return needsProxy ? isProxy(object) && methods.every((name) => name in object) : definesMethods(object, methods);
}

function findTransaction(value: object, read: typeof readTransaction): ObservedTransaction | undefined {
  return (
    guardedTransactions.get(transactionsOfSavepoints.get(value) ?? value)?.observed ??
    (mockedLibraries.has(value) ? undefined : ignoringErrors(() => read(value)))
  );
}

/** Looks only at the class, because the `instrument` of an application puts each provider into a Proxy. */
function findContextSource(provider: object): Source | undefined {
  const prototype: unknown = Object.getPrototypeOf(provider);
  if (!isInspectable(prototype)) return undefined;
  return SOURCES.find(({ hasContext, methods }) => hasContext && definesMethods(prototype, methods));
}

/** Runs no getter. It leaves out data, such as a large list or cache. */
function fieldsOf(provider: object): object[] {
  if (Symbol.iterator in provider) return [];
  return Object.keys(provider)
    .map((name) => readValue(provider, name))
    .filter(isObject);
}

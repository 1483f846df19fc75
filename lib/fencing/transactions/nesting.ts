import { LockOptionsError } from '../../common/errors.js';
import { waitAtMost } from '../../common/promises.js';
import { systemRuntime } from '../../common/runtime.js';
import type { HeldLock } from '../../locks/holding/held-lock.js';
import { awaitSenders } from '../../locks/keeping/listener-loan.js';
import { findScope } from '../../locks/units/lock-scope.js';
import type { Claim } from '../fence.js';
import { findLibrary } from '../libraries/index.js';
import { noteClaim } from '../observed-transactions.js';
import type { Database } from './database.js';
import {
  cannotJoin,
  guardedTransactions,
  isAwaitedByCallback,
  openCalls,
  type Call,
  type GuardedTransaction,
  type Request,
} from './guarded-transaction.js';
import { runInOrder } from './run-guarded.js';

/** How long a nested call with its own transaction waits for the outer one, which may be waiting for it. */
const OUTER_WAIT_MS = 5000;
/** How often a call under another lock looks whether the outer call has begun to await it. */
const AWAIT_CHECK_MS = 25;

const WAITING_ADVICE =
  'A nested call with `join: false`, with a lock with `once` that the outer work has taken, or with the lock of another request gets its own transaction. ' +
  "Call it after the outer call, or don't await it there.";

/** Runs the work in the guarded transaction that the running code has on `db`, or else in a new one. */
export async function joinOrRun(db: any, request: Request): Promise<unknown> {
  const given = guardedTransactions.get(db);
  if (given?.isOpen) {
    if (request.join) return join(given, request);
    const remedy = 'a call that gets the transaction always joins it. Give the database instead of the transaction.';
    throw new LockOptionsError('join', request.join, remedy);
  }
  const library = findLibrary(db);
  const database = library.open(db);
  if (openCalls().length === 0) return runInOrder(database, request);
  const outerCalls = openCalls().filter(({ transaction }) => poolOf(transaction.database) === poolOf(database));
  if (outerCalls.length === 0) return runInOrder(database, { ...request, isAwaited: await isAwaitedByCallback() });

  const joinable = outerCalls.find(
    ({ transaction: { tx, database: outer } }) =>
      tx === database.handle || outer.handle === database.handle || database.isSavepointOf?.(tx),
  )?.transaction;
  const fork = (): Database => (joinable && database.fork ? library.open(database.fork()) : database);
  const callsOfJoinable = outerCalls.filter(({ transaction }) => transaction === (joinable ?? transaction));
  if (needsOwnTransaction(request, callsOfJoinable, joinable)) return runBesideOuter(outerCalls, fork(), request);
  // A second transaction could wait for the connection or the rows of the first one, which waits for it.
  if (!joinable) throw cannotJoin();
  if (hasOtherLock(request, callsOfJoinable, joinable)) await waitUntilAwaited(joinable);
  if (joinable.isOpen)
    return join(joinable, request, database.isSavepointOf?.(joinable.tx) ? database.handle : undefined);
  // A call that the outer work has not awaited may still be a part of it, such as the credit after a failed debit.
  await waitAtMost(systemRuntime, OUTER_WAIT_MS, joinable.ended);
  if (!joinable.hasCommitted) throw outerFailed();
  return runInOrder(fork(), request);
}

function join(transaction: GuardedTransaction, request: Request, savepoint?: object): Promise<unknown> {
  return transaction.join(request, noteClaim(request.claim, transaction.tx), savepoint);
}

function poolOf({ pool, handle }: Database): object {
  return pool ?? handle;
}

function isInWorkOf(lock: HeldLock, { units }: Request): boolean {
  return findScope((scope) => scope.lock === lock, units) !== undefined;
}

/**
 * Whether a call inside the work of `outerCalls` must commit on its own, instead of joining them.
 * @param joinable their transaction, if it has the same database object
 */
function needsOwnTransaction(
  request: Request,
  outerCalls: readonly Call[],
  joinable: GuardedTransaction | undefined,
): boolean {
  if (!request.join) return true;
  const lock = request.claim.heldLock;
  if (!lock || outerCalls.some((outer) => isClaimOf(outer.claim, lock))) return false;
  // A queue in the process can run the task of one request in the async context of another one.
  if (lock.hasScope && !isInWorkOf(lock, request)) return true;
  // The mark of `once` says that the work is saved. Only a lock around the outer call sets it after the commit.
  const canJoin = joinable && isInWorkOf(lock, joinable.request) && joinable.hasIsolationLevelOf(request);
  return lock.hasOnce && !canJoin;
}

/** Whether the lock of a nested call is neither one of `outerCalls` nor one around their transaction. */
function hasOtherLock({ claim }: Request, outerCalls: readonly Call[], outer: GuardedTransaction): boolean {
  const lock = claim.heldLock;
  if (!lock) return !outerCalls.some((call) => call.claim.token === claim.token);
  return !outerCalls.some((call) => isClaimOf(call.claim, lock)) && !isInWorkOf(lock, outer.request);
}

/**
 * Resolves once the outer transaction awaits the calling code, or its work has ended. A queue can start the task of
 * another request in its async context, which must not succeed and then be rolled back with it. But the call can't commit
 * on its own before then, because the outer work may await it later, or in a way that no stack trace shows. A long wait
 * proves no such await, because the outer work can also be slow.
 */
async function waitUntilAwaited(outer: GuardedTransaction): Promise<void> {
  const calls = openCalls();
  const callsBetween = calls.slice(
    0,
    calls.findIndex(({ transaction }) => transaction === outer),
  );
  const canBeAwaited = callsBetween.every(({ transaction }) => transaction.request.isAwaited !== false);
  for (let waitedMs = 0; ; waitedMs += AWAIT_CHECK_MS) {
    const isAwaited = canBeAwaited && (await isAwaitedByCallback());
    if (isAwaited || !outer.isOpen) return;
    if (waitedMs >= OUTER_WAIT_MS) throw notAwaited();
    await waitAtMost(systemRuntime, AWAIT_CHECK_MS, outer.ended);
  }
}

/** The outer work has not awaited a nested call, so probably no code handles this error. */
export class UnawaitedCallError extends LockOptionsError {
  constructor(remedy: string) {
    super('nested call of', 'fencedTransaction', remedy);
  }
}

function outerFailed(): LockOptionsError {
  const remedy =
    'it has another lock than the outer `fencedTransaction`, which has neither awaited it nor committed. Its work has not run. ' +
    'Await nested calls at once, or together with `Promise.all`. To commit on its own, give it `join: false`.';
  return new UnawaitedCallError(remedy);
}

function notAwaited(): LockOptionsError {
  const remedy =
    `it has another lock than the outer \`fencedTransaction\`, which has neither visibly awaited it nor ended within ${OUTER_WAIT_MS / 1000} s. Its work has not run. ` +
    'An `await` is not visible through a queue, a callback or an Observable, on a promise with a second handler, or with a TypeScript `target` below ES2017. ' +
    'To join there, give it the outer transaction as `db`. To commit on its own, give it `join: false`.';
  return new UnawaitedCallError(remedy);
}

function isClaimOf(claim: Claim, lock: HeldLock): boolean {
  return claim.lock ? claim.heldLock === lock : claim.token === lock.token;
}

/**
 * Runs a nested call in its own transaction. The outer call may await it, and neither the pool nor the database can see
 * that they then wait for each other. So the call fails if it gets no connection, and warns if it takes long.
 */
async function runBesideOuter(outerCalls: readonly Call[], database: Database, request: Request): Promise<unknown> {
  // That wait must not count toward the limits below.
  await awaitSenders();
  for (const { transaction: outer } of outerCalls) {
    const needsSameObject = database.exclusive !== undefined && database.exclusive === outer.database.exclusive;
    if (!needsSameObject && !outer.hasClaimedPartOf(request.claim)) continue;
    await waitAtMost(systemRuntime, OUTER_WAIT_MS, outer.ended);
    if (outer.isOpen) throw waitedInVain('an outer `fencedTransaction` that has the only connection or the same key');
  }
  let hasBegun = false;
  let refusal: Error | undefined;
  const transaction: Database['transaction'] = (run, options) =>
    database.transaction(async (guard) => {
      hasBegun = true;
      if (!refusal) return run(guard);
      await guard.close(() => false);
      throw refusal;
    }, options);
  const result = runInOrder({ ...database, transaction }, request);
  let hasEitherEnded = false;
  const either = Promise.race([outerCalls[0]!.transaction.ended, result]).finally(() => (hasEitherEnded = true));
  await waitAtMost(systemRuntime, OUTER_WAIT_MS, either);
  if (hasEitherEnded) return result;
  if (!hasBegun) throw (refusal = waitedInVain('a connection, while an outer `fencedTransaction` keeps one'));
  process.emitWarning(
    `A nested fencedTransaction() and the outer one are both still running after ${OUTER_WAIT_MS / 1000} s. ` +
      `If the outer call awaits the nested one, and has changed a row that it needs, neither can end. ${WAITING_ADVICE}`,
    'LockOptionsWarning',
  );
  return result;
}

function waitedInVain(what: string): LockOptionsError {
  const remedy = `it has waited ${OUTER_WAIT_MS / 1000} s for ${what}. Its work has not run. ${WAITING_ADVICE}`;
  return new LockOptionsError('nested call of', 'fencedTransaction', remedy);
}

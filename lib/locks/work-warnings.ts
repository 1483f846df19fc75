import { parallelOption } from '../common/lock-key.js';
import { OncePerMethod } from '../common/once-per-method.js';
import { quote } from '../common/redact.js';
import type { LockScope, ObservedTransaction } from './holding/lock-scope.js';
import type { LockLog } from './lock-warnings.js';
import type { Lock } from './lock.js';
import type { LockSettings } from './lock.options.js';

export type Work = (lock: Lock) => unknown;

/** Warns of work that its lock doesn't protect as it seems to, once for each method or callback. It changes no result. */
export class WorkWarnings {
  readonly #openTransaction: OncePerMethod;
  #findCurrentTransactions: () => readonly ObservedTransaction[] = () => [];

  constructor(log: LockLog) {
    this.#openTransaction = new OncePerMethod(log);
  }

  /** @param find returns the transactions of the running code, as `@Transactional()` begins them */
  watchTransactions(find: () => readonly ObservedTransaction[]): void {
    this.#findCurrentTransactions = find;
  }

  /** Must be called in the async context of the caller, before the release. */
  workReturned(scope: LockScope, settings: LockSettings, work: Work): void {
    // The key of a re-entered or transferred lock stays taken.
    if (scope.handle !== scope.lock || scope.lock.isTransferred) return;
    try {
      if (needsCommitUnderLock(scope, settings) && this.#isInTransaction(scope)) this.#warnOfTransaction(scope, work);
    } catch {
      // The checks ask objects of other packages, whose errors must not fail work that has succeeded.
    }
  }

  #isInTransaction({ call, claimedIn }: LockScope): boolean {
    // A claim shows which transaction has the work.
    const claimState = claimedIn?.state() ?? 'unknown';
    if (claimState !== 'unknown') return claimState === 'open';
    // The transaction of a caller counts as open, unless its library says otherwise.
    const hasWork = (transaction: ObservedTransaction): boolean =>
      transaction.state() !== 'ended' && (!claimedIn || claimedIn.id === transaction.id);
    return call?.findTransactions().some(hasWork) || this.#findCurrentTransactions().some(hasWork);
  }

  #warnOfTransaction({ call, lock }: LockScope, work: Work): void {
    const harm = lock.hasOnce
      ? 'If its work is saved in that transaction, it counts as done even after a rollback.'
      : 'If the lock protects data of that transaction, the next holder can read old data, and an update is lost.';
    const onceAdvice = lock.hasOnce ? ', and its `once` must move to the outer lock' : '';
    this.#openTransaction.warn(
      call?.method ?? sourceOf(work),
      `${call?.name ?? 'A callback of withLock()'} has ended inside of an open transaction, so its lock ${quote(lock.key)} is released before the commit. ${harm} ` +
        'Take all locks first, and then begin the transaction: move the lock to the code that begins the outermost transaction, with @WithLock above @Transactional(). ' +
        `An inner lock on the same key needs \`reentrant: true\`${onceAdvice}. If the locked work is saved outside of that transaction, nothing is lost. ` +
        'For an interceptor, see docs/with-lock.md#commit-under-the-lock.',
    );
  }
}

/**
 * A claim makes the next holder wait for the commit, parallel holders don't exclude each other anyway, and `minHold`
 * keeps the key. But nothing takes a completion marker back.
 */
function needsCommitUnderLock({ lock, claimedIn }: LockScope, settings: LockSettings): boolean {
  return lock.hasOnce || !(claimedIn || parallelOption(settings) || settings.minHoldMs);
}

/** An inline callback is a new function in each call, but its source stays the same. A bound one has only its name. */
function sourceOf(work: Work): string {
  const source = Function.prototype.toString.call(work);
  return source.includes('[native code]') ? work.name : source;
}

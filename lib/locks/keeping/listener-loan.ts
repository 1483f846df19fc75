import { LockOptionsError } from '../../common/errors.js';
import { formatDuration } from '../../common/format-duration.js';
import type { HeldLock } from '../holding/held-lock.js';
import type { LockSettings } from '../lock.options.js';
import { awaitingUnits, currentUnits } from '../units/unit.js';
import type { Keeper, SenderLoan } from './keeper.js';
import type { KeepingContext } from './kept-keys.js';
import type { Loan } from './loan.js';

const REMEDY = 'Send the event after the commit, or let the listener begin its transaction before it takes the lock.';

/**
 * The key that a listener has borrowed from the transaction of its sender. A transaction of its own would read what was
 * there before that commit. So it waits for the end of the sender, whose further calls get the key meanwhile.
 */
export class ListenerLoan implements SenderLoan {
  #paused: Promise<void> | undefined;
  #resumed: Promise<void> | undefined;
  #hasResumed = false;
  #turnsBefore = 0;

  /** @param hasUsed says whether the listener has sent a statement in a keeper */
  constructor(
    private readonly context: KeepingContext,
    private readonly loan: Loan,
    private readonly lock: HeldLock,
    private readonly settings: LockSettings,
    private readonly hasUsed: (keeper: Keeper) => boolean,
  ) {}

  get key(): string {
    return this.lock.key;
  }

  /** Whether a new transaction of the listener has to wait. */
  get isPending(): boolean {
    return this.#paused ? !this.#hasResumed : this.loan.kept.keeper.isOpen && !this.lock.hasEnded;
  }

  pause(): Promise<void> {
    return (this.#paused ??= this.#pause());
  }

  resume(): Promise<void> {
    return (this.#resumed ??= this.#resume());
  }

  async #pause(): Promise<void> {
    const { loan, lock } = this;
    const { runtime, warnings } = this.context;
    const { promise, resolve } = Promise.withResolvers<void>();
    this.#turnsBefore = loan.kept.countTurns(loan.keys);
    loan.kept.turns.end(loan);
    loan.kept.keeper.onEnd(resolve);
    const stopWatching = lock.watchLoss(resolve);
    let endWarning: (() => void) | undefined;
    const warn = (): void => void (endWarning = warnings.waitsForLong(lock.key, describeLongWait(lock)));
    const cancelTimer = runtime.timers.start(warn, lock.ttlMs);
    await promise;
    cancelTimer();
    stopWatching();
    endWarning?.();
  }

  async #resume(): Promise<void> {
    const { loan, lock } = this;
    const { kept, keys } = loan;
    lock.assertValid();
    await kept.turns.take(loan, keys, this.settings, {});
    // Work that has ended meanwhile would never give this turn back.
    if (lock.hasEnded) kept.turns.end(loan);
    lock.assertValid();
    const wasOvertaken = kept.countTurns(keys) > this.#turnsBefore;
    kept.turnTaken(keys);
    if (wasOvertaken && this.hasUsed(kept.keeper)) {
      throw refuseTransaction(this.key, 'Another call has had that key since the listener has read there.');
    }
    this.#hasResumed = true;
  }
}

/** Call this before a new transaction begins. Undefined if it can begin at once. */
export function awaitSenders(): Promise<void> | undefined {
  const loans = findLoansOfSenders();
  return loans.length === 0 ? undefined : pauseAndResume(loans);
}

/** For a new transaction that can't wait. */
export function refuseBeforeSenders(): void {
  const [loan] = findLoansOfSenders();
  if (loan) throw refuseTransaction(loan.key, "This way to begin a transaction can't wait for that commit.");
}

function findLoansOfSenders(): SenderLoan[] {
  return awaitingUnits(currentUnits()).flatMap(({ keeperUser }) => keeperUser?.loanOfSender ?? []);
}

async function pauseAndResume(loans: readonly SenderLoan[]): Promise<void> {
  await Promise.all(loans.map((loan) => loan.pause()));
  // The outermost comes first, as when the listener took them.
  for (const loan of loans.toReversed()) await loan.resume();
}

function refuseTransaction(key: string, problem: string): LockOptionsError {
  const remedy = `it has borrowed that key from the transaction of its sender, and could miss what that one saves. ${problem} ${REMEDY}`;
  return new LockOptionsError('new transaction in a listener with the key', key, remedy);
}

function describeLongWait({ key, ttlMs }: HeldLock): string {
  return (
    `A listener with the lock ${JSON.stringify(key)} has waited for ${formatDuration(ttlMs)} to begin a transaction, because that of its sender is still open. ` +
    'If the sender waits for the listener, neither can end. Send the event after the commit.'
  );
}

import { isTemporary, LockBusyError, LockDoneError } from '../common/errors.js';
import type { LockStore } from '../stores/lock-store.js';
import type { MarkedGrant } from '../stores/support/marked-grant.js';
import type { Keys } from './acquiring/acquirer.js';
import { MarkQuery } from './acquiring/mark-query.js';
import type { Waiters } from './acquiring/waiters.js';
import { planMarks, type CompletedWork, type KnownMarks, type MarkPlan } from './completed-work.js';
import type { HeldLock } from './holding/held-lock.js';
import type { Completion } from './holding/marked-release.js';
import { keysOfWork } from './key-spellings.js';
import type { LockSettings } from './lock.options.js';
import type { Borrowing } from './keeping/borrowing.js';

interface OnceContext {
  readonly store: Pick<LockStore, 'combinesMarks'>;
  readonly completedWork: CompletedWork;
  readonly waiters: Pick<Waiters, 'nextCall' | 'duplicates'>;
}

/** What the call for the lock does itself. */
export interface OnceSource {
  readonly borrowing: Borrowing | undefined;
  readonly isTransferred: boolean;
  acquire(settings: LockSettings): Promise<HeldLock>;
  /** Returns what is left of the wait, in ms. */
  waitMs(): number;
  backOff(failures: number): Promise<void>;
  stopWaiting(reason: unknown): void;
}

/**
 * Gets the lock of a call with `once`, unless its work is done.
 *
 * A store with `combinesMarks` looks for the marks with each attempt, and writes them with the release. With any other,
 * the call looks before the grant, which usually saves it, and after it, when nobody else can add a mark.
 *
 * Once the store has confirmed that the work is done, its duplicates in this process stop waiting. What a keeper has done
 * ends no other wait, because it can still be rolled back.
 */
export class OnceCall {
  readonly #plan: MarkPlan;
  /** With these marks, `isDone` needs no request, both for new work and for a repeat. */
  readonly #plannedNames: readonly string[];
  #granted: { readonly grant: MarkedGrant; readonly known: KnownMarks } | undefined;
  #leaveDuplicates: (() => void) | undefined;

  constructor(
    private readonly context: OnceContext,
    private readonly keys: Keys,
    private readonly settings: LockSettings,
    private readonly source: OnceSource,
  ) {
    this.#plan = planMarks(keys, settings.once!, settings);
    const { spelling, own, plain } = this.#plan;
    this.#plannedNames = [...spelling, ...own, ...plain].map(({ name }) => name);
  }

  /** @throws LockDoneError, and the errors of `source` */
  async acquire(): Promise<HeldLock> {
    const { keys, settings, source } = this;
    const { store, waiters } = this.context;
    // If a keeper lends some of the keys, no attempt may ask for the first one.
    const borrows = source.borrowing && keys.some((key) => source.borrowing!.findLender(key));
    const isCombined = store.combinesMarks === true && !borrows && !source.isTransferred;
    let names = isCombined ? [...this.#plannedNames, ...(settings.marksToPrefetch ?? [])] : [];
    // Behind other calls of this process, the first look at the marks can be far away. With two spellings, a repeat would
    // take the plain key before that look, and refuse new work.
    const mayLookLate = settings.spellings !== undefined || waiters.nextCall(keys[0]) !== undefined;
    if (!isCombined || mayLookLate) await this.#refuseDone().catch(this.#throwUnlessWaiting);
    for (let round = 0, failures = 0; ; round++) {
      const markQuery = names.length > 0 ? new MarkQuery(keys[0], names) : undefined;
      const lock = await this.#acquireKeys(round === 0 ? settings.waitMs : source.waitMs(), markQuery);
      if (!lock) {
        // These marks say something else, for example that the work of another set of keys is done.
        names = names.filter((name) => !markQuery!.found!.includes(name));
        continue;
      }
      // Nobody else can have done the work of a transferred lock.
      if (source.isTransferred) return lock;
      try {
        await this.#checkGrant(lock, markQuery);
        return lock;
      } catch (error) {
        await lock.release();
        this.#throwUnlessWaiting(error);
      }
      await source.backOff(failures++);
    }
  }

  /** Returns what lets the release mark the work as done. Undefined if the marks need requests of their own. */
  toCompletion(onUnmarked: (error: unknown) => void): Completion | undefined {
    if (!this.#granted) return undefined;
    const { grant, known } = this.#granted;
    const { spelling, own, plain } = this.#plan;
    const keepsPlain = keysOfWork(this.keys, this.settings).length > 1 && known.get(this.settings.once!);
    const marks = [...spelling, ...own, ...(keepsPlain ? [] : plain)];
    return { grant, marks, onMarked: () => this.#tellDuplicates(), onUnmarked };
  }

  /** Must be called when the call has to wait for a key. A call that gets it at once pays nothing for duplicates. */
  waitBegan(): void {
    this.#leaveDuplicates ??= this.context.waiters.duplicates.add(this.#work, () =>
      this.source.stopWaiting(new LockDoneError(this.keys[0], this.settings.once!)),
    );
  }

  /** Equal only for calls that get the same answer from the same marks. */
  get #work(): string {
    const { aliases, former, usesFirstKeyOnly } = this.settings;
    return JSON.stringify([this.keys, this.#plannedNames, aliases, former, usesFirstKeyOnly]);
  }

  #tellDuplicates(): void {
    const { duplicates } = this.context.waiters;
    if (duplicates.size > 0) duplicates.notify(this.#work);
  }

  /** Must be called only for marks in the store. */
  #refuseAsDone(name = this.settings.once!): never {
    this.#tellDuplicates();
    throw new LockDoneError(this.keys[0], name);
  }

  /** Resolves with undefined if marks have refused an attempt, but don't show that the work is done. */
  async #acquireKeys(waitMs: number, markQuery: MarkQuery | undefined): Promise<HeldLock | undefined> {
    try {
      return await this.source.acquire({ ...this.settings, waitMs, markQuery });
    } catch (error) {
      if (markQuery?.found && this.#plannedNames.every((name) => markQuery.found!.includes(name))) this.#refuseAsDone();
      if (markQuery?.found)
        return void (await this.#checkFound(markQuery.names, markQuery.found).catch(this.#throwUnlessWaiting));
      if (!(error instanceof LockBusyError)) throw error;
      const { former, waitMs: wholeWaitMs } = this.settings;
      const hasUnreadMarks = markQuery && (!markQuery.isAnswered || former !== undefined);
      // The holder may have done the work, and keep the key because of its `minHold`.
      if (hasUnreadMarks || (error.released && wholeWaitMs > 0)) await this.#refuseDone();
      throw error;
    } finally {
      this.#leaveDuplicates?.();
      this.#leaveDuplicates = undefined;
    }
  }

  /**
   * One node of several can lack a mark that the others have. That must not make the work count as done. The opposite
   * error does no harm, because the next attempt looks for the missing marks again.
   */
  async #checkFound(names: readonly string[], found: readonly string[]): Promise<void> {
    const asReported: KnownMarks = new Map(names.map((name) => [name, found.includes(name)]));
    if ((await this.#findDoneName(asReported)) === undefined) return;
    await this.#refuseDoneName(new Map(found.map((name) => [name, true])));
  }

  async #checkGrant(lock: HeldLock, markQuery: MarkQuery | undefined): Promise<void> {
    const grant = markQuery?.grantOf(lock);
    const known: KnownMarks = new Map(grant?.hasNoMarks ? markQuery!.names.map((name) => [name, false]) : []);
    this.source.borrowing?.refuseDone(this.keys, this.settings);
    // The marks of a former spelling are under another key.
    const isNewWork = !this.settings.former && this.#plannedNames.every((name) => known.get(name) === false);
    if (!isNewWork) await this.#refuseDoneName(known);
    this.#granted = grant && { grant, known };
  }

  async #refuseDone(): Promise<void> {
    const { keys, settings } = this;
    this.source.borrowing?.refuseDone(keys, settings);
    if (await this.context.completedWork.isDone(keys, settings.once!, settings)) this.#refuseAsDone();
  }

  async #refuseDoneName(known: KnownMarks): Promise<void> {
    const name = await this.#findDoneName(known);
    if (name !== undefined) this.#refuseAsDone(name);
  }

  /** Returns the name or the alias under which the work is done. */
  async #findDoneName(known: KnownMarks): Promise<string | undefined> {
    const { once, aliases = [], ttlMs, former, spellings, usesFirstKeyOnly = false } = this.settings;
    const names = [once!, ...aliases];
    const isDone = (name: string): Promise<boolean> =>
      this.context.completedWork.isDone(this.keys, name, {
        ttlMs,
        former,
        spellings,
        known,
        usesFirstKeyOnly: usesFirstKeyOnly || name !== once,
      });
    const answers = await Promise.all(names.map(isDone));
    return names.find((_, index) => answers[index]);
  }

  readonly #throwUnlessWaiting = (error: unknown): void => {
    if (!isTemporary(error) || this.source.waitMs() === 0) throw error;
  };
}

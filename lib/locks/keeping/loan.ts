import { msUntil, now } from '../../common/deadline.js';
import { LockBusyError, toUnavailableError, type LossReason } from '../../common/errors.js';
import { parallelOption } from '../../common/lock-key.js';
import { pause, withTimeout } from '../../common/promises.js';
import type { Keys } from '../acquiring/acquirer.js';
import { HeldLock, type HolderRelease } from '../holding/held-lock.js';
import { ownerOf, type LockClient, type LockRenewal } from '../holding/store-client.js';
import type { LockSettings } from '../lock.options.js';
import type { KeepingContext, KeptKeys } from './kept-keys.js';

/** By the kept lock and its key. A key gets a higher token when a call borrows it together with a younger key. */
const raisedTokens = new WeakMap<HeldLock, Map<string, number>>();

/**
 * Kept locks that last for one call, also if their keeper ends first. It answers the borrowed lock in place of the
 * store, because the kept locks renew and release the keys.
 */
export class Loan implements LockClient {
  readonly #releases: readonly HolderRelease[];
  #hasReportedLoss = false;

  /** @param lenders the kept lock of each key */
  constructor(
    readonly kept: KeptKeys,
    readonly keys: Keys,
    private readonly lenders: readonly HeldLock[],
    private readonly awaitsMinHold: boolean,
    private readonly context: KeepingContext,
  ) {
    this.#releases = [...new Set(lenders)].map((lender) => lender.addHolder());
  }

  /**
   * Resolves when the call has its turn, because borrowers exclude each other, as their own locks would. The lock has its
   * own signal, options and `once`, like any other. Its release gives the loan back.
   * @param signal ends the wait
   */
  async toLock(settings: LockSettings, waitEndsAt: number, signal: AbortSignal): Promise<HeldLock> {
    const { kept, keys, lenders, context } = this;
    const { clock } = context.runtime;
    const maxWaitMs = settings.hasOwnWait ? msUntil(clock, waitEndsAt) : undefined;
    await kept.turns.take(this, keys, { ...settings, signal }, { maxWaitMs });
    kept.turnTaken(keys);
    if (this.awaitsMinHold) await this.#awaitMinHold(waitEndsAt, signal);
    const fencingToken = parallelOption(settings) ? lenders[0]!.token : await this.#combineTokens();
    const owners = keys.map((key, index) => ownerOf(lenders[index]!, key));
    const at = now(clock);
    const grant = { keys, owner: owners[0]!, owners, fencingToken, sentAt: at, lenders };
    return new HeldLock(grant, settings, { ...context.holding, client: this }, at);
  }

  giveBack(): Promise<unknown> {
    this.kept.turns.end(this);
    return Promise.all(this.#releases.map((release) => release()));
  }

  readonly onLoss = (_lock: unknown, onLost: (reason?: LossReason) => void): (() => void) => {
    const report = ({ loss }: HeldLock): void => {
      this.#hasReportedLoss = true;
      onLost(loss?.reason);
    };
    const stops = this.lenders.map((lender) => lender.watchLoss(() => report(lender)));
    return () => stops.forEach((stop) => stop());
  };

  /** Ends the lock also if no timer has noticed the loss yet. After that, the report has the reason. */
  get sessionRemainingMs(): number {
    return this.#isValid || this.#hasReportedLoss ? Number.POSITIVE_INFINITY : 0;
  }

  renew(renewal: LockRenewal): void {
    void this.renewAlone().then((isValid) => renewal.renewalAnswered(isValid));
  }

  async renewAlone(): Promise<boolean> {
    return this.#isValid;
  }

  async release(_lock: unknown, keepForMs = 0): Promise<boolean> {
    for (const lender of this.lenders) lender.keepFor(keepForMs);
    const wasValid = this.#isValid;
    await this.giveBack();
    return wasValid;
  }

  get #isValid(): boolean {
    return this.lenders.every((lender) => !lender.hasEnded && !lender.loss);
  }

  /** `minHold` limits how often work runs, so it also applies to the calls inside of one keeper. */
  async #awaitMinHold(waitEndsAt: number, signal: AbortSignal): Promise<void> {
    const { runtime } = this.context;
    const times = this.lenders.map(({ keepForMs }) => Math.ceil(keepForMs));
    const leftMs = Math.max(...times);
    if (leftMs === 0) return;
    if (runtime.clock.monotonic() + leftMs > waitEndsAt)
      throw new LockBusyError(this.keys[times.indexOf(leftMs)]!, leftMs, 0, { released: true });
    await pause(runtime, leftMs, signal);
    signal.throwIfAborted();
  }

  /**
   * Returns the highest token of the keys, and raises the others to it, so that no later call gets a lower one.
   * @throws LockUnavailableError
   */
  async #combineTokens(): Promise<number> {
    const { keys, lenders } = this;
    const tokens = lenders.map((lender, index) => raisedTokens.get(lender)?.get(keys[index]!) ?? lender.token);
    const highest = Math.max(...tokens);
    await Promise.all(
      keys.flatMap((key, index) => (tokens[index]! < highest ? [this.#raise(lenders[index]!, key, highest)] : [])),
    );
    return highest;
  }

  async #raise(lender: HeldLock, key: string, token: number): Promise<void> {
    const { holding, runtime } = this.context;
    try {
      const request = holding.capabilities.require('severalKeys').raiseFence(key, ownerOf(lender, key), token);
      if (!(await withTimeout(request, lender.ttlMs, runtime.timers))) lender.abort('taken');
    } catch (error) {
      throw toUnavailableError(key, error);
    }
    raisedTokens.getOrInsertComputed(lender, () => new Map()).set(key, token);
  }
}

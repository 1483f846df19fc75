import { now } from '../../common/deadline.js';
import { LockOptionsError, type LossReason } from '../../common/errors.js';
import type { Keys } from '../acquiring/acquirer.js';
import { HeldLock, type HeldLockContext } from '../holding/held-lock.js';
import type { LockClient, LockRenewal } from '../holding/store-client.js';
import type { LockSettings } from '../lock.options.js';
import { ownerOf } from './kept-keys.js';

/**
 * Returns a lock on keys that a keeper has. It has its own signal, options and `once`, like any other lock.
 * @param lenders the kept lock of each key
 * @param fencingToken no earlier holder of any of these keys had a higher one
 * @param onRelease called once, at the release
 */
export function borrowLock(
  keys: Keys,
  settings: LockSettings,
  lenders: readonly HeldLock[],
  fencingToken: number,
  context: HeldLockContext,
  onRelease: () => Promise<unknown>,
): HeldLock {
  const owners = keys.map((key, index) => ownerOf(lenders[index]!, key));
  const at = now(context.clock);
  const client = new LenderClient(lenders, onRelease);
  const transfer = async (): Promise<never> => {
    const remedy = 'an open transaction or a route keeps it. Use another lock.';
    throw new LockOptionsError('transfer of lock', keys[0], remedy);
  };
  const grant = { keys, owner: owners[0]!, owners, fencingToken, sentAt: at };
  return new HeldLock(grant, settings, { ...context, client, transfer }, at);
}

/** Answers in place of the store, because the kept locks renew and release the keys. */
class LenderClient implements LockClient {
  #hasReportedLoss = false;

  constructor(
    private readonly lenders: readonly HeldLock[],
    private readonly onRelease: () => Promise<unknown>,
  ) {}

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
    await this.onRelease();
    return wasValid;
  }

  get #isValid(): boolean {
    return this.lenders.every((lender) => !lender.hasEnded && !lender.loss);
  }
}

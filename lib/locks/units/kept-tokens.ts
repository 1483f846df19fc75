import { toUnavailableError } from '../../common/errors.js';
import { withTimeout } from '../../common/promises.js';
import type { Runtime } from '../../common/runtime.js';
import type { Capabilities } from '../../stores/capabilities.js';
import type { Keys } from '../acquiring/acquirer.js';
import type { HeldLock } from '../holding/held-lock.js';
import { ownerOf } from './kept-keys.js';

/** The fencing tokens of kept keys. A key gets a higher one when a call borrows it together with a younger key. */
export class KeptTokens {
  readonly #raised = new WeakMap<HeldLock, Map<string, number>>();

  constructor(
    private readonly capabilities: Capabilities,
    private readonly runtime: Runtime,
  ) {}

  /**
   * Returns the highest token of these keys, and raises the others to it, so that no later call gets a lower one.
   * @param lenders the kept lock of each key
   * @throws LockUnavailableError
   */
  async combine(keys: Keys, lenders: readonly HeldLock[]): Promise<number> {
    const tokens = lenders.map((lender, index) => this.#raised.get(lender)?.get(keys[index]!) ?? lender.token);
    const highest = Math.max(...tokens);
    await Promise.all(
      keys.flatMap((key, index) => (tokens[index]! < highest ? [this.#raise(lenders[index]!, key, highest)] : [])),
    );
    return highest;
  }

  async #raise(lender: HeldLock, key: string, token: number): Promise<void> {
    try {
      const request = this.capabilities.require('severalKeys').raiseFence(key, ownerOf(lender, key), token);
      if (!(await withTimeout(request, lender.ttlMs, this.runtime.timers))) lender.abort('taken');
    } catch (error) {
      throw toUnavailableError(key, error);
    }
    this.#raised.getOrInsertComputed(lender, () => new Map()).set(key, token);
  }
}

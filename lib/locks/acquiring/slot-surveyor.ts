import { RENEWALS_PER_TTL } from '../../common/deadline.js';
import { waitAtMost } from '../../common/promises.js';
import type { Runtime } from '../../common/runtime.js';
import type { LockState, LockStore } from '../../stores/lock-store.js';

/** A healthy store answers within this time, also after a garbage collection. */
const SHORTEST_WAIT_MS = 100;

/** One reading of all slots of a semaphore. */
export interface Survey {
  /** By index. A state that could not be read, or has not arrived yet, is missing. */
  readonly states: readonly (LockState | undefined)[];
  /** Resolves with true when all answers have arrived, or with false if searches should go on without them. */
  readonly isInTime: Promise<boolean>;
}

/**
 * Reads the slots of semaphores, and decides how long searches wait for that. A reading waits for all nodes, and an
 * attempt only for a majority. So beside a hung node, it is faster to try each slot.
 */
export class SlotSurveyor {
  /** While the answers to one survey are overdue, those to the next ones will be late as well. */
  #isOverdue = false;

  constructor(
    private readonly store: LockStore,
    private readonly runtime: Runtime,
  ) {}

  /** @param tryingAllMs how long the search would take without the survey */
  start(keys: readonly string[], ttlMs: number, tryingAllMs: number): Survey {
    const { store } = this;
    const states: LockState[] = [];
    const send = (): Promise<unknown>[] => keys.map(async (key, at) => (states[at] = await store.inspect!(key)));
    const answers = Promise.allSettled(store.batch ? store.batch(send) : send());
    const limitMs = Math.min(ttlMs / RENEWALS_PER_TTL, Math.max(SHORTEST_WAIT_MS, tryingAllMs));
    return { states, isInTime: this.#waitFor(answers, limitMs) };
  }

  async #waitFor(answers: Promise<unknown>, limitMs: number): Promise<boolean> {
    let hasArrived = false;
    const arrived = answers.then(() => {
      hasArrived = true;
      this.#isOverdue = false;
    });
    if (this.#isOverdue) return false;
    await waitAtMost(this.runtime, limitMs, arrived);
    this.#isOverdue = !hasArrived;
    return hasArrived;
  }
}

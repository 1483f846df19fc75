import { LockBusyError } from '../../common/errors.js';
import { keysOfSlot, slotKeys } from '../../common/lock-key.js';
import type { Runtime } from '../../common/runtime.js';
import type { LockStore } from '../../stores/lock-store.js';
import { isFailedAttempt, type Acquirer, type FailedAttempt, type Keys } from './acquirer.js';
import type { HeldLock } from '../holding/held-lock.js';
import type { LockSettings } from '../lock.options.js';
import type { SlotOrder } from './slot-order.js';
import type { SlotSurveyor, Survey } from './slot-surveyor.js';

export interface SlotContext {
  readonly store: LockStore;
  readonly runtime: Runtime;
  readonly acquirer: Acquirer;
}

/** A further attempt costs a round trip, and a survey a request for each slot. So only a large semaphore is worth more. */
const SLOTS_PER_GUESS = 32;

/**
 * Looks for free slots of one semaphore. A search tries one slot. If that is taken, it reads all slots at once, and goes
 * on with the free ones. If it tried all at once, it would take all free slots for a moment, and others would be refused.
 */
export class SlotFinder {
  /** How many searches are running. */
  searches = 0;
  readonly #keys: readonly string[];
  #survey: Survey | undefined;

  constructor(
    private readonly spellings: Keys,
    slots: number,
    private readonly context: SlotContext,
    private readonly surveyor: SlotSurveyor,
    private readonly order: SlotOrder,
  ) {
    this.#keys = slotKeys(spellings[0], slots);
  }

  /** @param isNeeded whether anyone still waits for the outcome */
  async search(settings: LockSettings, isNeeded: () => boolean): Promise<HeldLock | FailedAttempt> {
    const { acquirer, store, runtime } = this.context;
    const refusals: Refusal[] = [];
    const candidates = new Set(this.#keys.keys());
    let guesses = Math.ceil(this.#keys.length / SLOTS_PER_GUESS);
    let lateSurvey: Survey | undefined;
    while (candidates.size > 0 && isNeeded()) {
      const index = this.order.takeNext(candidates);
      const outdated = this.#survey;
      const sentAt = runtime.clock.monotonic();
      const outcome = await acquirer.attempt(keysOfSlot(this.spellings, index), settings);
      if (!isFailedAttempt(outcome) || isUnknown(outcome)) return outcome;
      refusals.push(outcome);
      candidates.delete(index);
      if (candidates.size < 2 || !store.inspect || !isNeeded()) continue;
      if (--guesses > 0 && this.order.expectsFreeSlot) continue;
      const tryingAllMs = (runtime.clock.monotonic() - sentAt) * candidates.size;
      // Searches share a survey that began after their attempt.
      const startsSurvey = !lateSurvey && this.#survey === outdated;
      if (startsSurvey) this.#survey = this.surveyor.start(this.#keys, settings.ttlMs, tryingAllMs);
      const survey: Survey = lateSurvey ?? this.#survey!;
      if (!(await survey.isInTime)) lateSurvey = survey;
      if (startsSurvey) this.order.surveyed((slot) => survey.states[slot]?.locked === false);
      for (const slot of candidates) {
        const state = survey.states[slot];
        if (!state?.locked || acquirer.isUnanswered(state.owner)) continue;
        refusals.push({ kind: 'busy', retryAfterMs: state.remainingMs });
        candidates.delete(slot);
      }
    }
    return allTaken(this.spellings[0], this.#keys.length, refusals);
  }
}

type Refusal = Pick<FailedAttempt, 'kind' | 'retryAfterMs'>;

/** Whether the slot may be free. */
export function isUnknown({ kind }: Refusal): boolean {
  return kind === 'unavailable' || kind === 'permanent';
}

/** Combines the refusals of the slots into one that names the semaphore. */
export function allTaken(key: string, slots: number, refusals: readonly Refusal[]): FailedAttempt {
  const times = refusals.flatMap(({ retryAfterMs = 0 }) => (retryAfterMs > 0 ? retryAfterMs : []));
  const retryAfterMs = times.length > 0 ? Math.min(...times) : undefined;
  return {
    busyKey: key,
    retryAfterMs,
    kind: refusals.some(({ kind }) => kind === 'splitVote') ? 'splitVote' : 'busy',
    error: (waitedMs) => new LockBusyError(key, retryAfterMs, waitedMs, { slots }),
  };
}

import { LockBusyError } from '../../common/errors.js';
import { slotKeys } from '../../common/lock-key.js';
import type { Runtime } from '../../common/runtime.js';
import type { LockStore } from '../../stores/lock-store.js';
import { isFailedAttempt, type Acquirer, type FailedAttempt } from './acquirer.js';
import type { HeldLock } from '../holding/held-lock.js';
import type { LockSettings } from '../lock.options.js';
import type { SlotSurveyor, Survey } from './slot-surveyor.js';

export interface SlotContext {
  readonly store: LockStore;
  readonly runtime: Runtime;
  readonly acquirer: Acquirer;
}

/**
 * Looks for free slots of one semaphore. A search tries one slot. If that is taken, it reads all slots at once, and goes
 * on with the free ones. If it tried all at once, it would take all free slots for a moment, and others would be refused.
 */
export class SlotFinder {
  /** How many searches are running. */
  searches = 0;
  readonly #keys: readonly string[];
  /** The slot to try next, so that parallel searches try different ones. Each process begins at a random one. */
  #next: number;
  #survey: Survey | undefined;

  constructor(
    private readonly key: string,
    slots: number,
    private readonly context: SlotContext,
    private readonly surveyor: SlotSurveyor,
  ) {
    this.#keys = slotKeys(key, slots);
    this.#next = Math.floor(context.runtime.random.fraction() * slots);
  }

  /** @param isNeeded whether anyone still waits for the outcome */
  async search(settings: LockSettings, isNeeded: () => boolean): Promise<HeldLock | FailedAttempt> {
    const { acquirer, store, runtime } = this.context;
    const refusals: Refusal[] = [];
    let candidates = [...this.#keys.keys()];
    let lateSurvey: Survey | undefined;
    while (candidates.length > 0 && isNeeded()) {
      const index = candidates.find((each) => each >= this.#next) ?? candidates[0]!;
      const outdated = this.#survey;
      this.#next = index + 1;
      const sentAt = runtime.clock.monotonic();
      const outcome = await acquirer.attempt([this.#keys[index]!], settings);
      if (!isFailedAttempt(outcome) || isUnknown(outcome)) return outcome;
      refusals.push(outcome);
      candidates = candidates.filter((each) => each !== index);
      if (candidates.length < 2 || !store.inspect || !isNeeded()) continue;
      const tryingAllMs = (runtime.clock.monotonic() - sentAt) * candidates.length;
      // Searches share a survey that began after their attempt.
      if (!lateSurvey && this.#survey === outdated) {
        this.#survey = this.surveyor.start(this.#keys, settings.ttlMs, tryingAllMs);
      }
      const survey: Survey = lateSurvey ?? this.#survey!;
      if (!(await survey.isInTime)) lateSurvey = survey;
      candidates = candidates.filter((each) => {
        const state = survey.states[each];
        if (!state?.locked || acquirer.isUnanswered(state.owner)) return true;
        refusals.push({ kind: 'busy', retryAfterMs: state.remainingMs });
        return false;
      });
    }
    return allTaken(this.key, this.#keys.length, refusals);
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

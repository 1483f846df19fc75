import { isFailedAttempt, type Acquirer } from '../acquiring/acquirer.js';
import type { HeldLock, HeldLockContext } from '../holding/held-lock.js';
import type { Completion } from '../holding/marked-release.js';
import type { LockWarnings } from '../lock-warnings.js';
import type { LockSettings } from '../lock.options.js';
import type { Keeper, KeptWork } from './keeper.js';

export interface MarkerContext {
  readonly acquirer: Acquirer;
  readonly holding: HeldLockContext;
  readonly warnings: LockWarnings;
}

/** For a lock on the one key that has the markers, which lasts only until they are saved. */
const ONLY_FOR_MARKERS: Partial<LockSettings> = {
  once: undefined,
  spellings: undefined,
  signal: undefined,
  autoRenew: true,
  waitMs: 0,
  minHoldMs: 0,
  maxHoldMs: Number.POSITIVE_INFINITY,
};

/** The completion marker of work that has ended. The last of its keepers saves it, unless one of them has undone the work. */
export class PendingMarker {
  readonly #work: readonly KeptWork[];

  /**
   * @param lock the lock of the work, whose keys are kept
   * @param completion set if the release of that lock can save the marker
   */
  constructor(
    readonly lock: HeldLock,
    readonly settings: LockSettings,
    readonly completion: Completion | undefined,
    private readonly keepers: readonly Keeper[],
  ) {
    this.#work = keepers.map((keeper) => keeper.workEnded());
  }

  get isUndone(): boolean {
    return this.#work.some(({ isUndone }) => isUndone);
  }

  get isDue(): boolean {
    return !this.isUndone && !this.keepers.some(({ isOpen }) => isOpen);
  }

  /**
   * Never rejects.
   * @param holder has the first key of the work
   * @param onRepeat called before the requests that follow a failed one
   */
  async save({ holding, warnings }: MarkerContext, holder: HeldLock, onRepeat: () => void): Promise<void> {
    const { lock, settings } = this;
    try {
      if (!(await holding.completedWork.add(holder, settings.once!, settings, lock.keys, onRepeat)))
        holder.abort('taken');
      if (holder.loss) throw holder.loss;
    } catch (error) {
      warnings.notMarked(lock, error);
    }
  }
}

/**
 * Saves markers whose common key was lost after their work had ended, and before its commit. It takes that key again,
 * but doesn't let the commit wait for it. Never rejects.
 */
export async function saveUnderNewLock(
  context: MarkerContext,
  markers: readonly PendingMarker[],
  onRepeat: () => void,
): Promise<void> {
  const { lock, settings } = markers[0]!;
  const outcome = await context.acquirer.attempt([lock.key], { ...settings, ...ONLY_FOR_MARKERS });
  if (isFailedAttempt(outcome)) return context.warnings.notMarkedAfterLoss(lock, outcome.error(0));
  await Promise.all(markers.map((marker) => marker.save(context, outcome, onRepeat)));
  await outcome.release();
}

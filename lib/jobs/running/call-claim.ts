import { toUnavailableError } from '../../common/errors.js';
import type { HeldLock } from '../../locks/holding/held-lock.js';
import { hasMark, type JobContext } from '../job.js';

/**
 * Says which cron job the marks of a call belong to, if several jobs are due at its time.
 *
 * These marks don't name their job, so that they survive its rename. The first job that starts the call claims them. Each
 * further job uses marks that name it. The claim of a job that this instance does not have counts as that of the same job
 * under another name.
 */
export class CallClaim {
  /**
   * @param call the name of the call in its marks
   * @param callers the variants of all cron jobs that are due
   */
  constructor(
    private readonly context: JobContext,
    private readonly key: string,
    private readonly call: string,
    private readonly variant: string,
    private readonly callers: readonly string[],
  ) {}

  /** @throws LockUnavailableError */
  async belongsToOtherJob(): Promise<boolean> {
    return (await this.#findClaimant()) === 'other';
  }

  /**
   * Returns false if another job has the marks.
   * @throws LockUnavailableError
   */
  async take(lock: HeldLock): Promise<boolean> {
    const claimant = await this.#findClaimant();
    if (claimant !== 'none') return claimant === 'own';
    const written = await Promise.all([lock.addMark(this.#markOf(this.variant)), lock.addMark(this.#markOfAny)]);
    if (written.includes(false)) throw toUnavailableError(this.key, 'the lock was lost before the call was claimed');
    return true;
  }

  /** Hundreds of jobs can be due together, so their marks are read only if one of them may have the claim. */
  async #findClaimant(): Promise<'none' | 'own' | 'other'> {
    const has = (mark: string): Promise<boolean> => hasMark(this.context, this.key, mark);
    const [isOwn, isClaimed] = await Promise.all([has(this.#markOf(this.variant)), has(this.#markOfAny)]);
    if (!isClaimed) return 'none';
    if (isOwn) return 'own';
    const others = this.callers.filter((variant) => variant !== this.variant);
    const found = await Promise.all(others.map((variant) => has(this.#markOf(variant))));
    return found.includes(true) ? 'other' : 'own';
  }

  #markOf(variant: string): string {
    return `claim of ${this.call} by ${variant}`;
  }

  get #markOfAny(): string {
    return `claim of ${this.call}`;
  }
}

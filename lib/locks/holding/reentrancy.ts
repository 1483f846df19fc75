import { inspect } from 'node:util';
import { LockOptionsError, type LockLostError } from '../../common/errors.js';
import { HeldLock, type LockSummary } from './held-lock.js';
import { Lock } from '../lock.js';

/** Another handle of a lock that an outer call holds. The key is released when the last holder has ended. */
export class ReentrantLock extends Lock {
  readonly key: string;
  readonly keys: readonly string[];
  #isReleased = false;

  constructor(
    readonly outer: HeldLock,
    private readonly onRelease?: () => Promise<boolean>,
  ) {
    super();
    this.key = outer.key;
    this.keys = outer.keys;
  }

  get fencingToken(): number {
    return this.outer.fencingToken;
  }

  override get slots(): number | undefined {
    return this.outer.slots;
  }

  override get mode(): 'exclusive' | 'shared' {
    return this.outer.mode;
  }

  get signal(): AbortSignal {
    return this.outer.signal;
  }

  get held(): boolean {
    return !this.#isReleased && this.outer.held;
  }

  get remaining(): number {
    return this.#isReleased ? 0 : this.outer.remaining;
  }

  get isReleased(): boolean {
    return this.#isReleased || this.outer.isReleased;
  }

  get loss(): LockLostError | undefined {
    return this.outer.loss;
  }

  assertHeld(): void {
    if (this.#isReleased) throw this.outer.toLostError('released');
    this.outer.assertHeld();
  }

  async renew(): Promise<void> {
    this.assertHeld();
    await this.outer.renew();
  }

  async complete(): Promise<void> {
    this.assertHeld();
    await this.outer.complete();
  }

  async transfer(): Promise<never> {
    throw new LockOptionsError(
      'transfer of lock',
      this.key,
      'a leader or an outer call relies on it. Use another lock.',
    );
  }

  async release(): Promise<boolean> {
    if (this.#isReleased) return false;
    this.#isReleased = true;
    return this.onRelease?.() ?? this.outer.held;
  }

  toJSON(): LockSummary {
    const summary = this.outer.toJSON();
    return { ...summary, held: summary.held && !this.#isReleased };
  }

  [inspect.custom](): object {
    return this.toJSON();
  }
}

/** Unlike `held`, this is no check by the work, which a shutdown would answer with the loss of the lock. */
export function isReleased(handle: Lock): boolean {
  return (handle instanceof HeldLock || handle instanceof ReentrantLock) && handle.isReleased;
}

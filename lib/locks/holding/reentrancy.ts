import { inspect } from 'node:util';
import { LockOptionsError, type LockLostError } from '../../common/errors.js';
import { parallelOption, semaphoreOf } from '../../common/lock-key.js';
import { HeldLock, type LockSummary } from './held-lock.js';
import { Lock } from '../lock.js';
import type { LockSettings } from '../lock.options.js';

/** Another handle of a lock that an outer call holds. The key is released when the last holder has ended. */
export class ReentrantLock extends Lock {
  readonly key: string;
  readonly keys: readonly string[];
  /** An object, so that a Proxy or a copy of this handle shares it. */
  private readonly state = { isReleased: false };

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
    return !this.state.isReleased && this.outer.held;
  }

  get remaining(): number {
    return this.state.isReleased ? 0 : this.outer.remaining;
  }

  get isReleased(): boolean {
    return this.state.isReleased || this.outer.isReleased;
  }

  get loss(): LockLostError | undefined {
    return this.outer.loss;
  }

  assertHeld(): void {
    if (this.state.isReleased) throw this.outer.toLostError('released');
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
    const remedy = 'a leader or an outer call relies on it. Use another lock.';
    throw new LockOptionsError('transfer of lock', this.key, remedy);
  }

  async release(): Promise<boolean> {
    if (this.state.isReleased) return false;
    this.state.isReleased = true;
    return this.onRelease?.() ?? this.outer.held;
  }

  toJSON(): LockSummary {
    const summary = this.outer.toJSON();
    return { ...summary, held: summary.held && !this.state.isReleased };
  }

  [inspect.custom](): object {
    return this.toJSON();
  }
}

/** Unlike `held`, this is no check by the work, which a shutdown would answer with the loss of the lock. */
export function isReleased(handle: Lock): boolean {
  return (handle instanceof HeldLock || handle instanceof ReentrantLock) && handle.isReleased;
}

/** Whether `handle` still holds one of the keys that a call asks for. */
export function holdsAnyOf(handle: Lock, keys: readonly string[], { slots }: LockSettings): boolean {
  const isRequested = (key: string): boolean => keys.includes(slots === undefined ? key : semaphoreOf(key));
  return !isReleased(handle) && !handle.loss && handle.keys.some(isRequested);
}

/** Whether a call can run under `outer`, which has one of its keys. */
export function isEnoughFor(outer: HeldLock, keys: readonly string[], settings: LockSettings): boolean {
  // A lock with parallel holders is only enough for a call that allows the same ones.
  const outerOption = parallelOption(outer);
  if (outerOption !== undefined && outerOption !== parallelOption(settings)) return false;
  const { spellings, slots } = settings;
  const choices = spellings ? [spellings.plain, spellings.encoded] : [keys];
  return slots !== undefined || choices.some((needed) => needed.every((key) => outer.keys.includes(key)));
}

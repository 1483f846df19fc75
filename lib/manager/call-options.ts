import { LockOptionsError } from '../common/errors.js';
import type { LockOptions, LockSettings } from '../locks/lock.options.js';

/** The option of `acquire`, `tryAcquire` and `withLock` for calls inside of a `@Cron` method that has no `@WithLock`. */
export interface TickOptions {
  /**
   * By default, only one instance gets the key for each scheduled time of the job, unless the call has a positive `wait`.
   * With false, each instance gets it whenever it is free.
   */
  readonly oncePerTick?: false;
}

/** For a call without a callback. */
export function refuseReuse({ reuse }: LockSettings): void {
  if (!reuse) return;
  throw new LockOptionsError('lock option', 'reuse', 'this call returns a lock, and no result; use `withLock`.');
}

/* These functions pass invalid options on, so that they get their error. */

export function withoutTickOptions<Options extends LockOptions & TickOptions>(
  options: Options | undefined,
): Omit<Options, 'oncePerTick'> | undefined {
  if (typeof options !== 'object' || options === null || !('oncePerTick' in options)) return options;
  if (options.oncePerTick !== false && options.oncePerTick !== undefined)
    throw new LockOptionsError('oncePerTick', options.oncePerTick, 'give false, or use @WithLock.');
  // The copy keeps the hidden settings of a decorator.
  const { oncePerTick: _, ...others } = Object.getOwnPropertyDescriptors(options);
  return Object.defineProperties({}, others as PropertyDescriptorMap) as Options;
}

export function withoutDefaultWait(options: LockOptions & TickOptions = {}): LockOptions & TickOptions {
  return typeof options === 'object' && options !== null ? { ...options, wait: options.wait ?? 0 } : options;
}

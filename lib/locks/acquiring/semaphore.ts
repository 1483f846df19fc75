import { BoundedMap } from '../../common/bounded-map.js';
import { LockOptionsError } from '../../common/errors.js';
import { isTooLong, slotKeys } from '../../common/lock-key.js';
import type { FailedAttempt, Keys } from './acquirer.js';
import type { HeldLock } from '../holding/held-lock.js';
import type { LockSettings } from '../lock.options.js';
import { SlotFinder, type SlotContext } from './slot-finder.js';
import { SlotOrder } from './slot-order.js';
import { SlotQueue, type SlotCaller } from './slot-queue.js';
import { SlotSurveyor } from './slot-surveyor.js';
import type { Wait, Waiters } from './waiters.js';

/** Each takes a few kB at most. A semaphore whose order is forgotten only needs a survey again. */
const MOST_ORDERS = 1024;

/**
 * The calls of a manager with the option `slots`. Each slot is an ordinary lock with its own key, so every store
 * supports it, and the slot of a crashed holder is free after its ttl.
 */
export class Semaphores {
  readonly #finders = new Map<string, SlotFinder>();
  /** The one that was used last comes last. */
  readonly #orders = new BoundedMap<string, SlotOrder>(MOST_ORDERS);
  readonly #queues = new Map<string, SlotQueue>();
  readonly #surveyor: SlotSurveyor;

  constructor(private readonly context: SlotContext & { readonly waiters: Waiters }) {
    this.#surveyor = new SlotSurveyor(context.store, context.runtime);
  }

  /**
   * Takes a free slot, if there is one.
   * @param keys the key of the semaphore, in each of its spellings
   */
  async search(keys: Keys, settings: LockSettings, isNeeded = (): boolean => true): Promise<HeldLock | FailedAttempt> {
    const name = `${settings.slots} ${nameOf(keys)}`;
    const finder = this.#finders.getOrInsertComputed(name, () => this.#createFinder(name, keys, settings.slots!));
    finder.searches++;
    try {
      return await finder.search(settings, isNeeded);
    } finally {
      if (--finder.searches === 0) this.#finders.delete(name);
    }
  }

  #createFinder(name: string, keys: Keys, slots: number): SlotFinder {
    const order = this.#orders.get(name) ?? new SlotOrder(slots, this.context.runtime.random);
    this.#orders.set(name, order);
    return new SlotFinder(keys, slots, this.context, this.#surveyor, order);
  }

  wait(keys: Keys, caller: SlotCaller): Wait {
    const name = nameOf(keys);
    const createQueue = (): SlotQueue =>
      new SlotQueue(keys, {
        ...this.context,
        search: (settings, isNeeded) => this.search(keys, settings, isNeeded),
        onEmpty: () => this.#queues.delete(name),
      });
    return this.#queues.getOrInsertComputed(name, createQueue).join(caller);
  }

  /** Rises while the calls that wait for the semaphore get slots. */
  grantsOf(keys: Keys): number {
    return this.#queues.get(nameOf(keys))?.grants ?? 0;
  }
}

/** No key has half of a surrogate pair, so different keys never have the same name. */
function nameOf(keys: Keys): string {
  return keys.length === 1 ? keys[0] : keys.join('\ud800');
}

/** @throws LockOptionsError for a key that is too long with the number of a slot. */
export function checkSlotKey(key: string, slots: number): void {
  if (!isTooLong(slotKeys(key, slots).at(-1)!)) return;
  const remedy = 'with `slots`, it needs room for the number of the slot; hash the long part.';
  throw new LockOptionsError('lock key', key, remedy);
}

import { LockOptionsError } from '../../common/errors.js';
import type { LockStore } from '../lock-store.js';

/** @throws LockOptionsError unless the value has the required methods of a store */
export function checkStore(store: Partial<LockStore> | null): void {
  const missing = (['acquire', 'renew', 'release'] as const).find((verb) => typeof store?.[verb] !== 'function');
  if (missing === undefined) return;
  const remedy =
    typeof (store as Partial<PromiseLike<unknown>> | null)?.then === 'function'
      ? 'it is a promise. Write `await` before the call that opens the store.'
      : `it has no ${missing}(); give a LockStore such as new MemoryStore().`;
  throw new LockOptionsError('store', store, remedy);
}

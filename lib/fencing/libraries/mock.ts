import type { Claim } from '../fence.js';
import type { Guard } from '../transactions/database.js';
import type { Library } from './library.js';

const mocks = new WeakMap<object, Library>();

export function mockedLibrary(db: unknown): Library | undefined {
  return mocks.get(db as object);
}

/** Makes guarded writes on `db` and `tx` call `checkClaim` instead of any method of these objects. */
export function registerMock(db: object, tx: object, checkClaim: (claim: Claim) => void): void {
  const claim = async (each: Claim): Promise<void> => checkClaim(each);
  const guard: Guard = {
    tx,
    identify: async () => undefined,
    claim,
    close: async () => undefined,
    verify: async () => undefined,
  };
  const library: Library = {
    recognizes: (each) => each === db || each === tx,
    claim: (_tx, each) => claim(each),
    open: () => ({ handle: db, transaction: (run) => run(guard) }),
  };
  mocks.set(db, library).set(tx, library);
}

import { StaleTokenError } from '../common/errors.js';
import { withLowerCaseIds } from '../common/lock-key.js';
import type { Claim } from '../fencing/fence.js';
import { mockedLibraries } from '../fencing/libraries/index.js';
import type { Library } from '../fencing/libraries/library.js';
import type { Guard } from '../fencing/transactions/database.js';

/** The tokens of a mocked database. */
export interface MockedFences {
  /** Acts as a later holder. From now on, each guarded write to this key or resource throws `StaleTokenError`. */
  claimElsewhere(resource: string): void;
}

/**
 * Lets `fencedTransaction` and `claimFence` work with a mocked database in a unit test. They call no method
 * of the mock. A failed call can't undo the calls that its work has made.
 *
 * ```ts
 * const fences = mockFences(dataSource, manager);
 * fences.claimElsewhere('invoice:5');
 * await expect(invoices.add(5, 10)).rejects.toThrow(StaleTokenError);
 * ```
 *
 * @param db the mock that the service gives to `fencedTransaction`
 * @param tx the mock that the work gets, or that the service gives to `claimFence`. Default: `db`.
 */
export function mockFences(db: object, tx: object = db): MockedFences {
  const claimedElsewhere = new Set<string>();
  const claim = async ({ resources, token }: Claim): Promise<void> => {
    const stale = resources.find((resource) => claimedElsewhere.has(resource));
    if (stale !== undefined) throw new StaleTokenError(stale, token);
  };
  const skip = async (): Promise<undefined> => undefined;
  const guard: Guard = { tx, claim, identify: skip, close: skip, verify: skip };
  const library: Library = {
    recognizes: (each) => each === db || each === tx,
    claim: (_tx, each) => claim(each),
    open: () => ({ handle: db, transaction: (run) => run(guard) }),
  };
  mockedLibraries.set(db, library).set(tx, library);
  return { claimElsewhere: (resource) => void claimedElsewhere.add(withLowerCaseIds(resource)) };
}

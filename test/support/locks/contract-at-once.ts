import type { LockStore } from '../../../lib/stores/lock-store.js';
import { defineStoreContract } from '../../../lib/testing/index.js';

/** More stores on one client would cause a warning about a listener leak. */
const PARALLEL_CASES = 3;

/** Runs the cases of the store contract in parallel, each with its own store and keys, because they mostly wait. Rejects with the names and errors of all failed cases. */
export async function checkContract(createStore: () => Promise<LockStore>): Promise<void> {
  const cases: [string, () => Promise<void>][] = [];
  defineStoreContract({ test: (name, run) => cases.push([name, run]), createStore });
  if (cases.length === 0) throw new Error('The contract has no cases');
  const failed: string[] = [];
  const worker = async (): Promise<void> => {
    for (let next = cases.shift(); next; next = cases.shift()) {
      const [name, run] = next;
      await run().catch((error: unknown) => failed.push(`${name}: ${String(error)}`));
    }
  };
  await Promise.all(Array.from({ length: PARALLEL_CASES }, worker));
  if (failed.length > 0) throw new Error(['The store violates the contract:', ...failed].join('\n'));
}

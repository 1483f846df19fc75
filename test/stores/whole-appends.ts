import { expect } from '@jest/globals';
import type { LockStore } from '../../lib/stores/lock-store.js';

/** Lets two callers append ten entries each at the same time. These would mix if each entry had its own write. */
export async function expectWholeAppends(store: LockStore): Promise<void> {
  const entriesOf = (caller: string): string[] => Array.from({ length: 10 }, (_, index) => `${caller} ${index}`);
  await store.appendToLog!('whole', 'dropped', 60_000);
  await Promise.all(['a', 'b'].map((caller) => store.appendAllToLog!('whole', entriesOf(caller), 60_000)));
  const logs = await store.readLogs!();
  expect([['a', 'b'].flatMap(entriesOf), ['b', 'a'].flatMap(entriesOf)]).toContainEqual(logs.get('whole'));
}

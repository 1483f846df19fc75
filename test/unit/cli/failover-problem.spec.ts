import { expect, it } from '@jest/globals';
import { findFailoverProblem } from '../../../lib/cli/lock-commands.js';
import { LockUnavailableError } from '../../../lib/common/errors.js';
import { LockManager } from '../../../lib/manager/lock-manager.js';
import type { StoreHealth } from '../../../lib/stores/lock-store.js';
import { MemoryStore } from '../../../lib/stores/memory.store.js';

const PROBLEM = 'The change to PostgreSQL waits for instances that have crashed or are frozen.';
const health: StoreHealth = { status: 'down', nodes: [], failoverState: 'DRAINING', failoverProblem: PROBLEM };

it.each([
  ['an unavailable store', new LockUnavailableError('key', [], 'Redis is not connected.'), PROBLEM],
  ['an error that names the wait itself', new LockUnavailableError('key', [], PROBLEM), undefined],
  ['any other error', new RangeError(), undefined],
])('A command that fails in a failover adds the wait only if that helps: %s', async (_, error, expected) => {
  const locks = new LockManager(Object.assign(new MemoryStore(), { checkHealth: () => Promise.resolve(health) }));
  expect(await findFailoverProblem(locks, error)).toBe(expected);
});

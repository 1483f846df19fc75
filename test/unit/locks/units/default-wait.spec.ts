import { expect, it } from '@jest/globals';
import { LockBusyError } from '../../../../lib/common/errors.js';
import { runInUnit } from '../../../../lib/locks/units/unit.js';
import { manualLocks, watch } from '../../../support/locks/manual-locks.js';

const LISTENER = { isOpen: true, waitsByDefault: true, canBeAwaitedByParent: true };

it('The default wait inside of a lock ends after one ttl, however long the process has run', async () => {
  const { locks, memory, runtime } = manualLocks();
  await runtime.advance(3_600_000);
  await memory.acquire('b', 'another instance', 600_000);
  const call = watch(locks.withLock('a', () => runInUnit(LISTENER, () => locks.acquire('b', { ttl: '10s' }))));
  await runtime.advance(9000);
  expect(call.outcome).toBe('pending');
  await runtime.advance(2000);
  expect(call.outcome).toEqual({ error: expect.any(LockBusyError) });
});

import { expect, it } from '@jest/globals';
import type { LockCallContext } from '../../../../lib/locks/lock-call-context.js';
import { manualLocks, watch } from '../../../support/locks/manual-locks.js';

it('A shutdown gives running work the rest of the time that the application has announced', async () => {
  const { locks, runtime } = manualLocks();
  const { shutdown } = (locks as unknown as { context: LockCallContext }).context;
  await runtime.advance(3_600_000);
  watch(locks.withLock('a', () => new Promise(() => undefined)));
  shutdown.finishWithin(10_000);
  await runtime.advance(6000);
  const closed = watch(locks.shutdown());
  await runtime.advance(3000);
  expect(closed.outcome).toBe('pending');
  await runtime.advance(3000);
  expect(closed.outcome).not.toBe('pending');
});

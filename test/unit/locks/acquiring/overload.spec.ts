import { expect, it } from '@jest/globals';
import { LockUnavailableError } from '../../../../lib/common/errors.js';
import { manualLocks, watch, withMethods } from '../../../support/locks/manual-locks.js';

it('lets a waiting call pause for about as long as an overloaded connection needs', async () => {
  let attempts = 0;
  const overload = new LockUnavailableError('k', [{ node: 'postgres', reason: 'too busy', backlogMs: 4000 }]);
  const { locks, runtime } = manualLocks((memory) =>
    withMethods(memory, {
      acquire: (...args) => (++attempts === 1 ? Promise.reject(overload) : memory.acquire(...args)),
    }),
  );
  const call = watch(locks.withLock('k', { wait: '30s' }, () => 'done'));
  await runtime.advance(1999);
  expect(attempts).toBe(1);
  await runtime.advance(4001);
  expect(call.outcome).toEqual({ value: 'done' });
});

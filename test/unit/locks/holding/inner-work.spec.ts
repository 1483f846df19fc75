import { expect, it, jest } from '@jest/globals';
import { LockLostError } from '../../../../lib/common/errors.js';
import type { HeldLock } from '../../../../lib/locks/holding/held-lock.js';
import { InnerWork } from '../../../../lib/locks/holding/inner-work.js';
import { manualLocks } from '../../../support/locks/manual-locks.js';

it('A shutdown stops the next step of a job, but not the work that continues after its method', async () => {
  const lock = (await manualLocks().locks.acquire('job')) as HeldLock;
  // Only `maxHold` needs the context.
  const work = new InnerWork(lock, {} as never);
  work.stopBeforeNextStep();
  expect(() => work.throwIfAskedToStop()).toThrow(LockLostError);
  work.end();
  expect(() => work.throwIfAskedToStop()).not.toThrow();
});

it('The `maxHold` of a job ends only the locks that its method still awaits', async () => {
  const { locks, runtime } = manualLocks();
  const lock = (await locks.acquire('job', { ttl: '3s', maxHold: '4s' })) as HeldLock;
  const work = new InnerWork(lock, locks.context.keepers.context.holding);
  const abort = jest.fn<(step: string) => void>();
  const begin = (step: string) => work.beginStep({ abort: () => abort(step) });
  begin('has ended')();
  begin('hangs');
  await runtime.advance(10_000);
  work.end();
  begin('was granted after the end of the method');
  await runtime.advance(10_000);
  expect(abort.mock.calls).toEqual([['hangs']]);
});

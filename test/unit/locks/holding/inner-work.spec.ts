import { expect, it } from '@jest/globals';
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

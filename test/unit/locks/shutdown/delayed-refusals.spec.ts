import { expect, it } from '@jest/globals';
import { LockShutdownError } from '../../../../lib/common/errors.js';
import { manualLocks } from '../../../support/manual-locks.js';
import { awaiting, hostWith } from './hosts.js';

it.each([
  ['an open request', awaiting('request')],
  ['a queue job', awaiting('job')],
  ['a scheduled run', { isScheduled: () => true }],
])('A shutdown does not delay the refusal of a call from %s, because it may wait for that work', async (_, changes) => {
  const { locks } = manualLocks();
  locks.context.shutdown.attach(hostWith({ ...changes, delayRefusal: () => Promise.reject(new Error('delayed')) }));
  await locks.shutdown();
  await expect(locks.acquire('key')).rejects.toThrow(LockShutdownError);
});

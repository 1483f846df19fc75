import { describe, expect, it } from '@jest/globals';
import { manualLocks } from '../../../support/locks/manual-locks.js';

const MINUTE_MS = 60_000;

describe('A lock that is never released', () => {
  it('causes one warning after 30 minutes, and stays held', async () => {
    const { locks, runtime, warnings } = manualLocks();
    const lock = await locks.acquire('basket:1');
    await runtime.advance(30 * MINUTE_MS - 1);
    expect(warnings).toEqual([]);
    await runtime.advance(40 * MINUTE_MS);
    expect(warnings).toEqual([expect.stringMatching(/^Lock "basket:1" has been held for 30 min.*`maxHold`/)]);
    expect(lock.held).toBe(true);
  });

  it('shares the warning with locks of the same age', async () => {
    const { locks, runtime, warnings } = manualLocks();
    for (const key of ['a', 'b']) void locks.withLock(key, { ttl: '10m' }, () => new Promise(() => undefined));
    await runtime.advance(0);
    await runtime.advance(40 * MINUTE_MS);
    expect(warnings).toEqual([expect.stringMatching(/^2 locks \("[ab]", "[ab]"\) have been held/)]);
  });

  it.each([{ maxHold: '2h', ttl: '10m' }, { ttl: '30m' }] as const)('causes no warning with %j', async (options) => {
    const { locks, runtime, warnings } = manualLocks();
    const lock = await locks.acquire('a', options);
    await runtime.advance(45 * MINUTE_MS);
    expect([warnings, lock.held]).toEqual([[], true]);
  });

  it('causes no warning if its work renews it, or if it belongs to a leader', async () => {
    const { locks, runtime, warnings } = manualLocks();
    const election = await locks.elect('feed', { ttl: '10m' }, { onLeadershipAcquired: () => undefined });
    const lock = await locks.acquire('a', { ttl: '25m', autoRenew: false });
    for (let round = 0; round < 2; round++) {
      await runtime.advance(20 * MINUTE_MS);
      await lock.renew();
    }
    expect([warnings, election.isLeader]).toEqual([[], true]);
  });
});

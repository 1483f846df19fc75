import { describe, expect, it } from '@jest/globals';
import { withMethods, manualLocks } from '../../support/locks/manual-locks.js';

describe('LockManager.health', () => {
  it('returns the health of the store and the number of held locks', async () => {
    const nodes = [{ node: 'a:6379', state: 'up' as const, latencyMs: 1 }];
    const checkHealth = (): Promise<{ status: 'up'; nodes: typeof nodes }> => Promise.resolve({ status: 'up', nodes });
    const { locks } = manualLocks((memory) => withMethods(memory, { checkHealth }));
    await locks.acquire('a');
    expect(await locks.health()).toEqual({ status: 'up', nodes, held: 1, lateRenewals: 0, overdueJobs: [] });
  });

  it('reports "up" for a store that has no health check', async () => {
    const { locks } = manualLocks();
    expect(await locks.health()).toEqual({ status: 'up', nodes: [], held: 0, lateRenewals: 0, overdueJobs: [] });
  });

  it('is degraded while the clock of this machine is wrong, and says so', async () => {
    let correctionMs = -300_000;
    const { locks } = manualLocks((memory) => withMethods(memory, { clockCorrection: () => correctionMs }));
    expect(await locks.health()).toMatchObject({
      status: 'degraded',
      clockProblem: expect.stringContaining('The clock of this machine is 5 min ahead of the clock of the lock store.'),
    });
    correctionMs = 3;
    expect(await locks.health()).toEqual({ status: 'up', nodes: [], held: 0, lateRenewals: 0, overdueJobs: [] });
  });

  it('is degraded while locks miss a renewal, and recovers with the next renewal', async () => {
    const { runtime, store, locks } = manualLocks();
    await locks.acquire('a', { ttl: '30s' });
    await locks.acquire('b', { ttl: '30s', autoRenew: false });
    store.fail('renew', 'reject');
    await runtime.advance(19_000);
    expect(await locks.health()).toMatchObject({ status: 'up', lateRenewals: 0 });
    await runtime.advance(1000);
    expect(await locks.health()).toMatchObject({ status: 'degraded', held: 2, lateRenewals: 1 });
    store.heal();
    await runtime.advance(2000);
    expect(await locks.health()).toMatchObject({ status: 'up', lateRenewals: 0 });
  });
});

import { describe, expect, it, jest } from '@jest/globals';
import { FailoverLease } from '../../../../lib/stores/failover/failover-lease.js';
import { GracePeriod } from '../../../../lib/stores/failover/grace-period.js';
import type { FallbackStore } from '../../../../lib/stores/fallback-store.js';

const [LEASE_MS, USUAL_MS, LONG_MS] = [5000, 30_000, 600_000];
const clock = { monotonic: () => 0, wall: () => 0 };

function setUp(registerGracePeriod: () => Promise<void>) {
  const lease = new FailoverLease({ available: false, leaseMs: LEASE_MS }, clock);
  const fallback: Partial<FallbackStore> = { registerGracePeriod };
  const settings = { instance: 'a', leaseMs: LEASE_MS, ttlMs: USUAL_MS };
  return { lease, period: new GracePeriod(fallback as FallbackStore, lease, settings, clock) };
}

describe('The grace period', () => {
  it('covers a longer ttl only after the reply, and a shorter one at once', async () => {
    const { lease, period } = setUp(async () => undefined);
    const raised = period.update(LONG_MS);
    expect(lease.coveredTtlMs).toBe(USUAL_MS);
    await raised;
    expect(lease.coveredTtlMs).toBe(LONG_MS);
    void period.update(0);
    expect(lease.coveredTtlMs).toBe(USUAL_MS);
  });

  it('does not cover a ttl that PostgreSQL has not registered', async () => {
    const { lease, period } = setUp(() => Promise.reject(new Error('no answer')));
    await period.update(LONG_MS);
    expect(lease.coveredTtlMs).toBe(USUAL_MS);
  });

  it('covers a longer ttl again after the registration of a shorter one has failed', async () => {
    const register = jest.fn(async () => undefined);
    const { lease, period } = setUp(register);
    await period.update(LONG_MS);
    register.mockRejectedValueOnce(new Error('no answer'));
    await period.update(0);
    await period.update(LONG_MS);
    expect(lease.coveredTtlMs).toBe(LONG_MS);
  });
});

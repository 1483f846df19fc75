import { describe, expect, it, jest } from '@jest/globals';
import { TOKENS_PER_MS } from '../../../../lib/common/token-time.js';
import type { FailoverOptions } from '../../../../lib/stores/failover/failover.options.js';
import type { FutureTokens } from '../../../../lib/stores/fallback-store.js';
import type { FailoverState } from '../../../../lib/stores/lock-store.js';
import { FailoverSetup, LEASE_MS, TTL_MS, tokenOf, unavailableMessage } from './stand-ins.js';

const HOUR_MS = 3_600_000;

/** An instance whose PostgreSQL carries tokens from the future key by key. `future` is such a token. */
async function setUp(state: FailoverState, options?: FailoverOptions) {
  const setup = await FailoverSetup.start(options);
  const { postgres, runtime } = setup;
  const tokenAfter = (ms: number): number => (runtime.clock.wall() + ms) * TOKENS_PER_MS;
  const future = tokenAfter(24 * HOUR_MS);
  const recorded = new Map<string, number>();
  const futureTokens: FutureTokens = {
    record: async (epoch, key, token) => {
      if (postgres.downReason !== undefined) throw new Error(postgres.downReason);
      if (postgres.row.state !== 'REDIS' || postgres.row.epoch !== epoch) return false;
      recorded.set(key, token);
      return true;
    },
    list: async () => [...recorded].map(([key, token]) => ({ key, token })),
  };
  Object.assign(postgres, { futureTokens });
  postgres.row = { ...postgres.row, tokenCeiling: tokenAfter(HOUR_MS) };
  await setup.changeTo(state);
  /** Leaves a free key `k` whose last token on this store was from the future. */
  const leaveFutureToken = async (where: 'redis' | 'postgres'): Promise<void> => {
    await setup[where].acquire('k', 'earlier', TTL_MS);
    await setup[where].raiseFence('k', 'earlier', future);
    await setup[where].release('k', 'earlier');
    if (where === 'postgres') recorded.set('k', future);
  };
  const reportRedisAs = async (health: 'up' | 'down'): Promise<FailoverState> => {
    postgres.row = { ...postgres.row, instances: { all: 1, up: 0, down: 0, [health]: 1 } };
    return (await setup.coordinator.refresh()).state;
  };
  return { ...setup, setup, future, recorded, futureTokens, leaveFutureToken, reportRedisAs };
}

describe('A token from the future that Redis grants', () => {
  it('counts once PostgreSQL has it for this key, and does not move the tokens of other keys', async () => {
    const { store, postgres, runtime, future, recorded, leaveFutureToken } = await setUp('REDIS');
    await leaveFutureToken('redis');
    const token = tokenOf(await store.acquire('k', 'o', TTL_MS));
    expect(recorded.get('k')).toBe(token);
    await runtime.advance(LEASE_MS);
    expect(postgres.reports.at(-1)!.highestToken).toBeLessThan(future);
  });

  type Setup = Awaited<ReturnType<typeof setUp>>;

  it.each<[string, (setup: Setup) => unknown]>([
    ['PostgreSQL does not answer', ({ postgres }) => (postgres.downReason = 'no answer')],
    ['the failover state has changed unnoticed', ({ postgres }) => postgres.changeTo('DRAINING')],
    [
      'the failover state changes before PostgreSQL confirms it',
      ({ setup, futureTokens }) => (futureTokens.record = () => setup.changeTo('DRAINING').then(() => true)),
    ],
  ])('does not count, and leaves its key free, if %s', async (_, disturb) => {
    const setup = await setUp('REDIS');
    await setup.leaveFutureToken('redis');
    disturb(setup);
    await unavailableMessage(setup.store.acquire('k', 'o', TTL_MS));
    expect(await setup.redis.inspect('k')).toEqual({ locked: false });
  });

  it("counts without PostgreSQL: 'available'", async () => {
    const { store, postgres, future, leaveFutureToken } = await setUp('REDIS', { policy: 'available' });
    await leaveFutureToken('redis');
    postgres.downReason = 'no answer';
    expect(tokenOf(await store.acquire('k', 'o', TTL_MS))).toBeGreaterThan(future);
  });
});

describe('A token that is raised to the future token of another key', () => {
  it('counts in REDIS once PostgreSQL has it', async () => {
    const { store, future, recorded } = await setUp('REDIS');
    tokenOf(await store.acquire('k', 'o', TTL_MS));
    expect(await store.raiseFence('k', 'o', future)).toBe(true);
    expect(recorded.get('k')).toBe(future);
  });

  it.each<[FailoverState, FailoverState, boolean]>([
    ['REDIS', 'DRAINING', false],
    ['POSTGRES', 'POSTGRES', true],
    ['POSTGRES', 'BOTH', false],
    ['BOTH', 'BOTH', true],
  ])('counts only if the other store will get it: from %s, in %s', async (before, after, counts) => {
    const { store, postgres, future } = await setUp(before);
    tokenOf(await store.acquire('k', 'o', TTL_MS));
    postgres.changeTo(after);
    expect(await store.raiseFence('k', 'o', future)).toBe(counts);
  });

  it.each(['redis', 'postgres'] as const)('does not count in BOTH if %s has lost the lock', async (where) => {
    const setup = await setUp('BOTH');
    tokenOf(await setup.store.acquire('k', 'o', TTL_MS));
    await setup[where].forceRelease('k');
    expect(await setup.store.raiseFence('k', 'o', setup.future)).toBe(false);
  });

  it('is the token with which the lock moves to PostgreSQL', async () => {
    const { setup, store, postgres, future } = await setUp('REDIS');
    tokenOf(await store.acquire('k', 'o', TTL_MS));
    await store.raiseFence('k', 'o', future);
    const reserve = jest.spyOn(postgres, 'reserve');
    await setup.changeTo('DRAINING');
    expect(reserve.mock.lastCall).toContain(future);
  });
});

describe('A token from the future that PostgreSQL grants', () => {
  it('raises the fence of its key on Redis in BOTH, and not the tokens of other keys', async () => {
    const { store, redis, future, leaveFutureToken } = await setUp('BOTH');
    await leaveFutureToken('postgres');
    const token = tokenOf(await store.acquire('k', 'o', TTL_MS));
    expect((await redis.inspect('k')).fencingToken).toBeGreaterThanOrEqual(token);
    expect(redis.floor).toBeLessThan(future);
  });

  it('does not count in BOTH, and leaves its key free, if Redis does not raise its fence', async () => {
    const { store, redis, postgres, leaveFutureToken } = await setUp('BOTH');
    await leaveFutureToken('postgres');
    jest.spyOn(redis, 'raiseFence').mockResolvedValue(false);
    expect(await store.acquire('k', 'o', TTL_MS)).toEqual({ acquired: false });
    expect([await redis.inspect('k'), await postgres.inspect('k')]).toEqual([{ locked: false }, { locked: false }]);
  });

  it.each(['free', 'held'])('is below the next token of a %s key after the return to Redis', async (keyState) => {
    const { store, redis, future, leaveFutureToken, reportRedisAs } = await setUp('BOTH');
    await leaveFutureToken('postgres');
    if (keyState === 'held') await redis.acquire('k', 'holder', TTL_MS);
    expect(await reportRedisAs('up')).toBe('REDIS');
    expect(await redis.release('k', 'holder')).toBe(keyState === 'held');
    expect(tokenOf(await store.acquire('k', 'o', TTL_MS))).toBeGreaterThan(future);
  });

  it.each([
    ['prevents the return to Redis', 'up', 'BOTH'],
    ['does not prevent the change to PostgreSQL', 'down', 'POSTGRES'],
  ] as const)("%s while it can't be copied to Redis", async (_, health, state) => {
    const { redis, leaveFutureToken, reportRedisAs } = await setUp('BOTH');
    await leaveFutureToken('postgres');
    redis.down = true;
    expect(await reportRedisAs(health)).toBe(state);
  });
});

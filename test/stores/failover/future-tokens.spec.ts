import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, it } from '@jest/globals';
import { Redis } from 'ioredis';
import { isFromFuture } from '../../../lib/common/token-time.js';
import { RedisServer } from '../../support/servers/redis-server.js';
import { PostgresLab } from '../postgres/postgres-lab.js';
import { changeTo, Instance, TTL_MS } from './instances.js';

const YEAR_MS = 365 * 86_400_000;

describe('With a fallback, a token from the future', () => {
  let lab: PostgresLab;
  let redis: RedisServer;
  let a: Instance;
  const lastTokens = new Map<string, number>();

  beforeAll(async () => void ([lab, redis] = await Promise.all([PostgresLab.start(), RedisServer.start()])), 60_000);
  beforeEach(async () => {
    a = await Instance.start(lab, redis, 'a');
    lastTokens.clear();
    a.aheadMs.wall = YEAR_MS;
    lastTokens.set('future', await a.nextToken('future'));
    a.aheadMs.wall = 0;
  });
  afterEach(async () => {
    await lab.endTest();
    await lab.rows("delete from distributed_lock_fence; update distributed_lock_failover set state = 'REDIS'");
    await loseRedisData();
  });
  afterAll(() => Promise.all([lab?.stop(), redis?.stop()]));

  async function loseRedisData(): Promise<void> {
    const client = new Redis(redis.url);
    await client.flushall().finally(() => client.disconnect());
  }

  /** Expects that the token of each key rises, and returns the keys whose token lies in the future. */
  async function keysInFuture(...keys: string[]): Promise<string[]> {
    for (const key of keys) {
      const token = await a.nextToken(key);
      expect(token).toBeGreaterThan(lastTokens.get(key) ?? 0);
      lastTokens.set(key, token);
    }
    return keys.filter((key) => isFromFuture(lastTokens.get(key)!, Date.now()));
  }

  it('moves no other key, and rises in each state', async () => {
    expect(await keysInFuture('future', 'other')).toEqual(['future']);
    for (const state of ['POSTGRES', 'BOTH', 'REDIS'] as const) {
      await changeTo(state, a);
      expect(await keysInFuture('future', 'other', 'future')).toEqual(['future', 'future']);
      if (state === 'POSTGRES') await loseRedisData();
    }
  });

  it.each([false, true])('returns to a Redis without data (held: %s)', async (isHeld) => {
    await changeTo('POSTGRES', a);
    lastTokens.set('future', await a.hold('future'));
    if (!isHeld) await a.store.release('future', 'owner');
    await loseRedisData();
    await changeTo('BOTH', a);
    expect(await a.store.renew('future', 'owner', TTL_MS)).toBe(isHeld);
    await changeTo('REDIS', a);
    await a.store.release('future', 'owner');
    expect(await keysInFuture('future', 'other')).toEqual(['future']);
  });

  it('also rises for a key that was locked together with its own', async () => {
    await a.hold('partner');
    lastTokens.set('partner', lastTokens.get('future')!);
    expect(await a.store.raiseFence('partner', 'owner', lastTokens.get('partner')!)).toBe(true);
    await a.store.release('partner', 'owner');
    await changeTo('POSTGRES', a);
    expect(await keysInFuture('partner', 'other')).toEqual(['partner']);
  });
});

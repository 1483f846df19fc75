import { describe, expect, it } from '@jest/globals';
import { MinHolds } from '../../../../lib/stores/failover/min-holds.js';
import { FailoverSetup } from './stand-ins.js';

const HOUR_MS = 3_600_000;
const NO_GENERATION = Number.POSITIVE_INFINITY;

const lockOf = (generation: number) => ({ generation, token: 1 });

/** `kept` has the keys whose `minHold` is on PostgreSQL. */
async function setUp(kept: readonly string[] = []) {
  const failover = await FailoverSetup.start();
  const { redis, postgres, lease, runtime } = failover;
  for (const key of kept) {
    await postgres.acquire(key, 'earlier', 1000);
    await postgres.release(key, 'earlier', HOUR_MS);
  }
  const listing = Object.assign(postgres, { listKeptKeys: async () => kept });
  return { failover, redis, postgres, runtime, holds: new MinHolds(redis, listing, lease, runtime) };
}

describe('A `minHold` that only Redis has', () => {
  it('is copied to PostgreSQL with its remaining time, and then forgotten', async () => {
    const { holds, postgres, runtime } = await setUp();
    holds.keptOnRedis('a', HOUR_MS, lockOf(1));
    await runtime.advance(1000);
    await holds.copyToPostgres();
    expect(await postgres.inspect('a')).toMatchObject({ released: true, remainingMs: HOUR_MS - 1000 });
    expect(holds.findOldestGeneration()).toBe(NO_GENERATION);
  });

  it('is remembered if it begins while an earlier one of its key is copied', async () => {
    const { holds, postgres, runtime } = await setUp();
    holds.keptOnRedis('a', 1000, lockOf(1));
    const copied = holds.copyToPostgres();
    holds.keptOnRedis('a', HOUR_MS, lockOf(2));
    await copied;
    expect(holds.findOldestGeneration()).toBe(2);
    await runtime.advance(1000);
    await holds.copyToPostgres();
    expect(await postgres.inspect('a')).toMatchObject({ released: true, remainingMs: HOUR_MS - 1000 });
  });

  it('is remembered if its copy fails', async () => {
    const { holds, postgres } = await setUp();
    holds.keptOnRedis('a', HOUR_MS, lockOf(1));
    postgres.copyMinHold = () => Promise.reject(new Error('PostgreSQL is down'));
    await expect(holds.copyToPostgres()).rejects.toThrow('PostgreSQL is down');
    expect(holds.findOldestGeneration()).toBe(1);
  });

  it('does not return after a forced release, once this instance has had the key again', async () => {
    const { failover, postgres } = await setUp();
    const { store } = failover;
    await store.acquire('a', 'first', 1000);
    await store.release('a', 'first', HOUR_MS);
    await store.forceRelease!('a');
    expect(await store.acquire('a', 'second', 1000)).toMatchObject({ acquired: true });
    await store.release('a', 'second');
    await failover.changeTo('DRAINING');
    expect(await postgres.inspect('a')).toMatchObject({ locked: false });
  });

  it('is neither counted nor copied after its end', async () => {
    const { holds, postgres, runtime } = await setUp();
    holds.keptOnRedis('a', 1000, lockOf(1));
    holds.keptOnRedis('b', HOUR_MS, lockOf(2));
    await runtime.advance(1000);
    await holds.copyToPostgres();
    expect(await postgres.inspect('a')).toMatchObject({ locked: false });
    holds.keptOnRedis('a', 1000, lockOf(1));
    holds.keptOnRedis('c', HOUR_MS, lockOf(3));
    holds.keptOnRedis('d', HOUR_MS, lockOf(2));
    await runtime.advance(1000);
    expect(holds.findOldestGeneration()).toBe(2);
  });

  it('does not stay in memory after its end, although nothing reads it', async () => {
    const { redis, postgres, failover, runtime } = await setUp();
    let nowMs = 0;
    const clock = { ...runtime.clock, monotonic: () => nowMs };
    const holds = new MinHolds(redis, postgres, failover.lease, {
      clock,
      timers: runtime.timers,
      random: runtime.random,
    });
    for (; nowMs < 5000; nowMs++) holds.keptOnRedis(`key ${nowMs}`, 1, lockOf(1));
    // At the first moment none has ended, so the result has all that are still in memory.
    nowMs = 0;
    expect(holds.findUncopied().size).toBeLessThan(2000);
  });

  it('is copied as outdated only if it is from an earlier generation, and at most 500 at a time', async () => {
    const { holds } = await setUp();
    holds.keptOnRedis('current', HOUR_MS, lockOf(2));
    for (let index = 0; index <= 500; index++) holds.keptOnRedis(`outdated ${index}`, HOUR_MS, lockOf(1));
    await holds.copyOutdatedToPostgres(2);
    expect(holds.findOldestGeneration()).toBe(1);
    await holds.copyOutdatedToPostgres(2);
    expect(holds.findOldestGeneration()).toBe(2);
  });
});

describe('A `minHold` that only PostgreSQL has', () => {
  it('can be that of any key before the keys are loaded, and again after a change of the failover state', async () => {
    const { holds, failover } = await setUp(['a']);
    expect(holds.mayRedisLack('b')).toBe(true);
    await holds.load([]);
    expect([holds.mayRedisLack('a'), holds.mayRedisLack('b'), holds.mayRedisLack()]).toEqual([true, false, true]);
    await failover.changeTo('DRAINING');
    expect(holds.mayRedisLack('b')).toBe(true);
  });

  it('is copied to Redis, unless a forced release has ended it', async () => {
    const { holds, redis, postgres } = await setUp(['forced', 'kept']);
    await holds.load([]);
    await postgres.forceRelease('forced');
    await holds.copyToRedis();
    expect(await redis.inspect('kept')).toMatchObject({ released: true, remainingMs: HOUR_MS });
    expect(await redis.inspect('forced')).toMatchObject({ locked: false });
    expect(holds.mayRedisLack('forced')).toBe(false);
  });

  it('is copied to Redis on the return to it, because an instance can ask Redis alone', async () => {
    const { failover, redis, postgres, runtime } = await setUp(['a']);
    postgres.row = { ...postgres.row, instances: { all: 1, down: 0, up: 1 } };
    await failover.changeTo('BOTH');
    await runtime.advance(0);
    expect(await redis.inspect('a')).toMatchObject({ released: true, remainingMs: HOUR_MS });
  });

  it("leaves no grant on Redis while it can't be read", async () => {
    const { failover, redis, postgres } = await setUp(['a']);
    postgres.inspect = () => Promise.reject(new Error('PostgreSQL is down'));
    await expect(failover.store.acquire('a', 'owner', 1000)).rejects.toThrow('PostgreSQL is down');
    expect(await redis.inspect('a')).toEqual({ locked: false });
  });

  it('is not copied to Redis after a change of the failover state', async () => {
    const { holds, redis, failover } = await setUp(['a']);
    await holds.load([]);
    await failover.changeTo('DRAINING');
    await holds.copyToRedis();
    expect(await redis.inspect('a')).toMatchObject({ locked: false });
  });

  it('replaces a grant of Redis, and refuses that grant also if Redis fails', async () => {
    const { holds, redis } = await setUp(['a', 'b']);
    for (const key of ['a', 'b', 'free']) await redis.acquire(key, 'owner', 1000);
    expect(await holds.restoreOnRedis('a', 'owner')).toBe(HOUR_MS);
    expect(await redis.inspect('a')).toMatchObject({ released: true, remainingMs: HOUR_MS });
    expect(await holds.restoreOnRedis('free', 'owner')).toBe(0);
    expect(await redis.renew('free', 'owner', 1000)).toBe(true);
    redis.down = true;
    expect(await holds.restoreOnRedis('b', 'owner')).toBe(HOUR_MS);
  });
});

describe('A `minHold` that both stores have, each with another owner', () => {
  async function keptOnBoth() {
    const { failover, redis, postgres } = await setUp(['a']);
    await redis.acquire('a', 'holder', 1000);
    await redis.release('a', 'holder', HOUR_MS);
    const findTaken = async (): Promise<boolean[]> => [
      (await redis.inspect('a')).locked,
      (await postgres.inspect('a')).locked,
    ];
    return { store: failover.store, findTaken };
  }

  it.each([
    ['holder', true],
    ['earlier', true],
    ['someone else', false],
  ])('ends on both or on none after a forced release for the owner "%s"', async (owner, isReleased) => {
    const { store, findTaken } = await keptOnBoth();
    expect(await store.forceRelease!('a', owner)).toBe(isReleased);
    expect(await findTaken()).toEqual([!isReleased, !isReleased]);
  });
});

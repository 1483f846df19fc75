import { describe, expect, it, jest } from '@jest/globals';
import { withClockDrift } from '../../../../lib/common/deadline.js';
import { FailoverSetup, LEASE_MS, TTL_MS, unavailableMessage } from './stand-ins.js';

describe('FailoverStore in DRAINING', () => {
  it('grants no lock, and says why, for how long at most, and what to do', async () => {
    const setup = await FailoverSetup.start();
    setup.postgres.changeTo('DRAINING', '2 of 3 instances have lost Redis');
    await setup.coordinator.refresh();
    const message = await unavailableMessage(setup.store.acquire('k', 'o', TTL_MS));
    expect(message).toContain('2 of 3 instances have lost Redis');
    expect(message).toContain(
      `takes ${Math.ceil(withClockDrift(LEASE_MS + TTL_MS) / 1000)} s at most. Try again after that.`,
    );
  });

  it('takes its locks on PostgreSQL as well, renews them on both, and moves them there after one lease', async () => {
    const setup = await FailoverSetup.start();
    const { store, redis, postgres, runtime } = setup;
    await store.acquire('k', 'o', TTL_MS);
    await setup.changeTo('DRAINING');
    expect([(await redis.inspect('k')).locked, (await postgres.inspect('k')).locked]).toEqual([true, true]);
    await runtime.advance(withClockDrift(LEASE_MS) - 1);
    expect(await store.renew('k', 'o', TTL_MS)).toBe(true);
    redis.down = true;
    await expect(store.renew('k', 'o', TTL_MS)).rejects.toThrow('Redis is down');
    expect([...postgres.postgresOnly]).toEqual([]);
    await runtime.advance(1);
    expect(await store.renew('k', 'o', TTL_MS)).toBe(true);
    expect([...postgres.postgresOnly]).toEqual(['k']);
    await setup.changeTo('POSTGRES');
    expect(await store.acquire('k', 'p', TTL_MS)).toMatchObject({ acquired: false });
    expect(await store.release('k', 'o')).toBe(true);
    expect([...postgres.postgresOnly]).toEqual([]);
  });

  it('confirms only when PostgreSQL has all its locks', async () => {
    const setup = await FailoverSetup.start();
    const { store, postgres, runtime } = setup;
    await store.acquire('k', 'o', TTL_MS);
    await store.acquire('l', 'o', TTL_MS);
    await postgres.acquire('k', 'someone', TTL_MS);
    await setup.changeTo('DRAINING');
    expect(postgres.confirmations).toEqual([]);
    await postgres.release('k', 'someone');
    await runtime.advance(250);
    expect(postgres.confirmations).toEqual(['pod']);
    expect((await postgres.inspect('k')).owner).toBe('o');
  });

  it('confirms without a lock that has expired or was released', async () => {
    const setup = await FailoverSetup.start();
    const { store, postgres, runtime } = setup;
    await store.acquire('expired', 'o', TTL_MS);
    await runtime.advance(TTL_MS);
    await store.acquire('released', 'o', TTL_MS);
    await store.release('released', 'o');
    await setup.changeTo('DRAINING');
    expect(postgres.confirmations).toEqual(['pod']);
    expect([await postgres.inspect('expired'), await postgres.inspect('released')]).toEqual([
      { locked: false },
      { locked: false },
    ]);
  });

  it('keeps released keys taken on PostgreSQL as long as they were to stay taken on Redis', async () => {
    const setup = await FailoverSetup.start();
    const { store, postgres, runtime } = setup;
    for (const [key, keepForMs] of [['short', 1000] as const, ['long', TTL_MS] as const]) {
      await store.acquire(key, 'o', TTL_MS);
      await store.release(key, 'o', keepForMs);
    }
    await runtime.advance(1000);
    await setup.changeTo('DRAINING');
    await setup.changeTo('POSTGRES');
    expect(await store.acquire('short', 'p', TTL_MS)).toMatchObject({ acquired: true });
    await runtime.advance(TTL_MS - 1001);
    expect(await store.acquire('long', 'p', TTL_MS)).toMatchObject({ acquired: false });
    await runtime.advance(1);
    expect(await store.acquire('long', 'p', TTL_MS)).toMatchObject({ acquired: true });
    expect(postgres.confirmations).toEqual(['pod']);
  });

  it('confirms keepForMs without Redis only when no instance can get the key there', async () => {
    const setup = await FailoverSetup.start();
    const { store, redis, postgres, runtime } = setup;
    for (const key of ['plain', 'early', 'late']) await store.acquire(key, 'o', TTL_MS);
    redis.down = true;
    await setup.changeTo('DRAINING');
    expect(await store.release('plain', 'o')).toBe(true);
    await expect(store.release('early', 'o', TTL_MS)).rejects.toThrow('Redis is down');
    expect(await postgres.inspect('early')).toMatchObject({ locked: true, released: true });
    await runtime.advance(withClockDrift(LEASE_MS));
    expect(await store.release('late', 'o', TTL_MS)).toBe(true);
  });

  it('does not take a lock on PostgreSQL that its holder has lost, because another instance may have the key', async () => {
    const setup = await FailoverSetup.start();
    const { store, postgres } = setup;
    await store.acquire('k', 'o', TTL_MS);
    const stopWatching = store.onLoss('k', 'o', () => undefined);
    stopWatching();
    await setup.changeTo('DRAINING');
    expect(postgres.confirmations).toEqual(['pod']);
    expect((await postgres.inspect('k')).locked).toBe(false);
  });

  it('takes a lock on PostgreSQL whose renewal has not been answered yet', async () => {
    const setup = await FailoverSetup.start();
    const { store, redis, postgres, runtime } = setup;
    await store.acquire('k', 'o', TTL_MS);
    await runtime.advance(TTL_MS - 1);
    let answer = (_isRenewed: boolean): void => undefined;
    jest.spyOn(redis, 'renew').mockReturnValueOnce(new Promise((resolve) => (answer = resolve)));
    const renewed = store.renew('k', 'o', TTL_MS);
    await runtime.advance(1);
    await setup.changeTo('DRAINING');
    answer(true);
    expect(await renewed).toBe(true);
    expect((await postgres.inspect('k')).owner).toBe('o');
  });

  it('confirms only when PostgreSQL keeps all released keys', async () => {
    const setup = await FailoverSetup.start();
    const { store, postgres, runtime } = setup;
    await store.acquire('k', 'o', TTL_MS);
    await store.release('k', 'o', TTL_MS);
    jest.spyOn(postgres, 'copyMinHold').mockRejectedValueOnce(new Error('connection reset'));
    await setup.changeTo('DRAINING');
    expect(postgres.confirmations).toEqual([]);
    await runtime.advance(250);
    expect(postgres.confirmations).toEqual(['pod']);
    expect((await postgres.inspect('k')).locked).toBe(true);
  });

  it('does not move a lock whose key has another owner on PostgreSQL', async () => {
    const setup = await FailoverSetup.start();
    await setup.store.acquire('k', 'o', TTL_MS);
    await setup.postgres.acquire('k', 'someone', 2 * TTL_MS);
    await setup.changeTo('DRAINING');
    await setup.runtime.advance(withClockDrift(LEASE_MS));
    expect(await setup.store.renew('k', 'o', TTL_MS)).toBe(false);
  });

  it('does not move a lock in a later epoch than it has seen', async () => {
    const setup = await FailoverSetup.start();
    await setup.store.acquire('k', 'o', TTL_MS);
    await setup.changeTo('DRAINING');
    await setup.runtime.advance(withClockDrift(LEASE_MS));
    setup.postgres.changeTo('POSTGRES');
    expect(await unavailableMessage(setup.store.renew('k', 'o', TTL_MS))).toMatch(/failover state has just changed/);
  });

  it('leaves nothing on PostgreSQL of a lock that is released while it moves there', async () => {
    const setup = await FailoverSetup.start();
    const { store, postgres, redis, runtime } = setup;
    await store.acquire('k', 'o', TTL_MS);
    await setup.changeTo('DRAINING');
    await runtime.advance(withClockDrift(LEASE_MS));
    let open!: () => void;
    postgres.gate = new Promise((resolve) => (open = resolve));
    const renewed = store.renew('k', 'o', TTL_MS);
    expect(await store.release('k', 'o')).toBe(true);
    open();
    await renewed;
    await runtime.advance(0);
    expect([await postgres.inspect('k'), await redis.inspect('k'), postgres.postgresOnly.size]).toEqual([
      { locked: false },
      { locked: false },
      0,
    ]);
  });

  it('keeps its locks on Redis if the state returns to REDIS', async () => {
    const setup = await FailoverSetup.start();
    await setup.store.acquire('k', 'o', TTL_MS);
    await setup.changeTo('DRAINING');
    await setup.runtime.advance(LEASE_MS);
    await setup.changeTo('REDIS');
    expect(await setup.store.renew('k', 'o', TTL_MS)).toBe(true);
    expect((await setup.redis.inspect('k')).locked).toBe(true);
  });
});

import { describe, expect, it } from '@jest/globals';
import type { KeyState } from '../../../../lib/stores/lock-store.js';
import { FailoverSetup, TTL_MS } from './stand-ins.js';

async function listed(setup: FailoverSetup, limit = 2): Promise<string[]> {
  const found: KeyState[] = [];
  for (let cursor: string | undefined, pages = 0; pages === 0 || cursor !== undefined; pages++) {
    const page = await setup.store.list!({ prefix: '', limit, ...(cursor === undefined ? {} : { cursor }) });
    found.push(...page.keys);
    ({ cursor } = page);
  }
  return found.map(({ key, owner }) => `${key} of ${owner}`).sort();
}

describe('Looking at locks that may be in either store', () => {
  async function withBoth(): Promise<FailoverSetup> {
    const setup = await FailoverSetup.start();
    for (const key of ['a', 'b', 'c']) await setup.redis.acquire(key, 'redis', TTL_MS);
    for (const key of ['b', 'd', 'e', 'f']) await setup.postgres.acquire(key, 'postgres', TTL_MS);
    return setup;
  }
  const onPostgres = ['b of postgres', 'd of postgres', 'e of postgres', 'f of postgres'];

  it('shows those of the store that decides', async () => {
    const setup = await withBoth();
    expect(await listed(setup)).toEqual(['a of redis', 'b of redis', 'c of redis']);
    await setup.changeTo('POSTGRES');
    expect(await listed(setup)).toEqual(onPostgres);
    await setup.changeTo('BOTH');
    expect(await listed(setup)).toEqual(onPostgres);
  });

  it('shows both while locks are moving, and what has moved once', async () => {
    const setup = await withBoth();
    await setup.changeTo('DRAINING');
    for (const limit of [1, 2, 100]) {
      expect(await listed(setup, limit)).toEqual(['a of redis', ...onPostgres, 'c of redis'].sort());
    }
  });

  it('starts with the other store where locks have moved in the midst of a listing', async () => {
    const setup = await withBoth();
    const { cursor } = await setup.store.list!({ prefix: '', limit: 1 });
    await setup.changeTo('POSTGRES');
    const page = await setup.store.list!({ prefix: '', limit: 100, cursor: cursor! });
    expect(page.keys.map(({ key }) => key)).toEqual(['b', 'd', 'e', 'f']);
    await expect(setup.store.list!({ prefix: '', limit: 1, cursor: 'x' })).rejects.toMatchObject({ option: 'cursor' });
  });

  it('takes a key by force from every store that may decide', async () => {
    const setup = await withBoth();
    expect(await setup.store.forceRelease!('b')).toBe(true);
    expect((await setup.postgres.inspect('b')).locked).toBe(true);
    await setup.redis.acquire('b', 'redis again', TTL_MS);
    await setup.changeTo('POSTGRES');
    expect(await setup.store.forceRelease!('b')).toBe(true);
    expect((await setup.redis.inspect('b')).locked).toBe(true);
    for (const state of ['BOTH', 'DRAINING'] as const) {
      await setup.changeTo(state);
      await setup.postgres.acquire('b', 'postgres', TTL_MS);
      await setup.redis.acquire('b', 'redis', TTL_MS);
      expect(await setup.store.forceRelease!('b')).toBe(true);
      expect([await setup.postgres.inspect('b'), await setup.redis.inspect('b')]).toMatchObject([
        { locked: false },
        { locked: false },
      ]);
      expect(await setup.store.forceRelease!('b')).toBe(false);
    }
  });

  it('does not say that it is done when one of two gave no answer', async () => {
    const setup = await withBoth();
    await setup.changeTo('BOTH');
    setup.redis.forceRelease = () => Promise.reject(new Error('out of reach'));
    await expect(setup.store.forceRelease!('b')).rejects.toThrow('out of reach');
  });

  it.each(['REDIS', 'POSTGRES', 'BOTH'] as const)('tells a holder in %s by its next renewal', async (state) => {
    const setup = await FailoverSetup.start();
    await setup.changeTo(state);
    await setup.store.acquire('k', 'o', TTL_MS);
    expect(await setup.store.renew('k', 'o', TTL_MS)).toBe(true);
    expect(await setup.store.forceRelease!('k')).toBe(true);
    expect(await setup.store.renew('k', 'o', TTL_MS)).toBe(false);
  });
});

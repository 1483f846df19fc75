import { afterAll, afterEach, beforeAll, describe, expect, it, jest } from '@jest/globals';
import type pg from 'pg';
import type { AcquireResult } from '../../../lib/stores/lock-store.js';
import type { TurnTakingStore } from '../../../lib/stores/support/turn-taking.js';
import { PostgresLab } from './postgres-lab.js';

const TTL_MS = 60_000;

let lab: PostgresLab;
beforeAll(async () => void (lab = await PostgresLab.start()), 120_000);
afterAll(() => lab.stop());
afterEach(() => lab.endTest());

/** Returns a store that holds the key `k`. Its releases free their key, and then fail, as after a cancellation. */
async function openWithFailingRelease(): Promise<TurnTakingStore> {
  const [store, clients] = await lab.openWatched();
  const client: { query(config: pg.QueryConfig): Promise<unknown> } = clients.at(-1)!;
  const query = client.query.bind(client);
  jest.spyOn(client, 'query').mockImplementation(async (config) => {
    const result = await query(config);
    if (config.name === 'lock_release' || config.name === 'lock_pass_on')
      throw new Error('canceling statement due to user request');
    return result;
  });
  await store.acquire('k', 'first', TTL_MS);
  return store;
}

describe('A release that fails after it has freed its key', () => {
  it('leaves the lock of a call that asks at the same time', async () => {
    const store = await openWithFailingRelease();
    const released = store.release('k', 'first');
    const next = store.acquire('k', 'second', TTL_MS);
    await expect(released).rejects.toThrow('canceling statement');
    expect(await next).toMatchObject({ acquired: true });
    expect(await store.inspect!('k')).toMatchObject({ locked: true, owner: 'second' });
  });

  it('also fails the call that is passed the key, and frees the key', async () => {
    const store = await openWithFailingRelease();
    let next: Promise<AcquireResult | string> | undefined;
    const acquireNext = () => void (next = store.acquire('k', 'second', TTL_MS).catch(String));
    await expect(store.release('k', 'first', 0, { acquireNext })).rejects.toThrow('canceling statement');
    expect(await next).toMatch('canceling statement');
    expect(await store.inspect!('k')).toMatchObject({ locked: false });
  });
});

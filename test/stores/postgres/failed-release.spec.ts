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
    if (config.name === 'lock_release') throw new Error('canceling statement due to user request');
    return result;
  });
  await store.acquire('k', 'first', TTL_MS);
  return store;
}

describe('A release that fails after it has freed its key', () => {
  it.each(['is passed the key', 'asks at the same time'])('leaves the lock of a call that %s', async (kind) => {
    const store = await openWithFailingRelease();
    let next: Promise<AcquireResult> | undefined;
    const acquireNext = () => void (next ??= store.acquire('k', 'second', TTL_MS));
    // A busy session passes a key on with two statements.
    const otherQuery = store.inspect!('other');
    const released = store.release('k', 'first', 0, kind === 'is passed the key' ? { acquireNext } : undefined);
    acquireNext();
    await expect(released).rejects.toThrow('canceling statement');
    await otherQuery;
    expect(await next).toMatchObject({ acquired: true });
    expect(await store.inspect!('k')).toMatchObject({ locked: true, owner: 'second' });
  });
});

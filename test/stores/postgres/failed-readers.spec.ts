import { afterAll, afterEach, beforeAll, describe, expect, it, jest } from '@jest/globals';
import type pg from 'pg';
import { LockUnavailableError } from '../../../lib/common/errors.js';
import { eventually } from '../../support/eventually.js';
import { PostgresLab } from './postgres-lab.js';

const TTL_MS = 60_000;

let lab: PostgresLab;
beforeAll(async () => void (lab = await PostgresLab.start()), 120_000);
afterAll(() => lab.stop());
afterEach(() => lab.endTest());

/** Lets the attempts of readers fail from now on, as after a cancellation, which can come before or after the grant. */
function failReaders(client: { query(config: pg.QueryConfig): Promise<unknown> }, when: 'before' | 'after'): void {
  const query = client.query.bind(client);
  jest.spyOn(client, 'query').mockImplementation(async (config) => {
    if (config.name !== 'lock_acquire_shared') return query(config);
    if (when === 'after') await query(config);
    throw new Error('canceling statement due to user request');
  });
}

describe('A failed attempt at a shared lock', () => {
  it('frees the locks that it has taken for all of its readers', async () => {
    const [store, clients] = await lab.openWatched();
    failReaders(clients.at(-1)!, 'after');
    const attempts = ['first', 'second'].map((owner) => store.shared.acquire('k', owner, TTL_MS));
    await Promise.all(attempts.map((attempt) => expect(attempt).rejects.toThrow(LockUnavailableError)));
    const writer = await lab.open();
    await eventually(async () => expect(await writer.acquire('k', 'writer', TTL_MS)).toMatchObject({ acquired: true }));
  });

  it('does not free the key under another reader that still believes in its lock', async () => {
    const [store, clients] = await lab.openWatched();
    const client = clients.at(-1)!;
    await store.shared.acquire('k', 'first', TTL_MS);
    failReaders(client, 'before');
    // The store may repeat the attempt on a new session.
    await Promise.allSettled([store.shared.acquire('k', 'second', TTL_MS)]);
    expect(await store.shared.renew('k', 'first', TTL_MS)).toBe(false);
  });
});

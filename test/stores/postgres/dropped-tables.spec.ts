import { afterAll, afterEach, beforeAll, describe, expect, it } from '@jest/globals';
import { schemaSql } from '../../../lib/stores/postgres/index.js';
import { eventually } from '../../support/eventually.js';
import { connectPostgres } from '../../support/locks/connect-stores.js';
import { grant, TTL_MS } from '../fixtures/store-checks.js';
import { PostgresLab } from './postgres-lab.js';

describe('If the tables of a running PostgreSQL store are dropped', () => {
  let lab: PostgresLab;
  beforeAll(async () => void (lab = await PostgresLab.start()), 60_000);
  afterEach(() => lab.endTest());
  afterAll(() => lab?.stop());

  const dropTables = (): Promise<unknown> => lab.rows('drop schema public cascade; create schema public');

  it.each(['session', 'transaction'] as const)(
    'it creates them again in %s mode, and keeps its locks',
    async (mode) => {
      const log: string[] = [];
      const options = { connection: lab.server.url, mode, timeout: '20s' } as const;
      const store = await connectPostgres(options, { ttlMs: TTL_MS, log: (message) => void log.push(message) });
      lab.onEnd(async () => store.close?.());
      await grant(store, 'held', 'a');
      let last = 0;
      for (const owner of ['a', 'b', 'c']) {
        const [token] = await Promise.all(['x', 'y', 'z'].map((key) => grant(store, key, owner)));
        expect(token).toBeGreaterThan(last);
        last = token!;
        await Promise.all(['x', 'y', 'z'].map((key) => store.release(key, owner)));
        await dropTables();
      }
      expect(await store.isDone!('x', 'work')).toBe(false);
      expect(await store.renew('held', 'a', TTL_MS)).toBe(true);
      expect(await (await lab.open()).acquire('held', 'b', TTL_MS)).toMatchObject({ acquired: false });
      expect(log).toContainEqual(expect.stringContaining('were dropped, and are created again'));
    },
  );

  it('it creates them again as the fallback of Redis', async () => {
    const store = await lab.open();
    await dropTables();
    const report = {
      instance: 'a',
      leaseMs: 6000,
      ttlMs: TTL_MS,
      highestToken: 0,
      redis: 'up',
      countsForMs: 6000,
      expired: [],
    } as const;
    await eventually(async () => expect(await store.sendReport(report)).toMatchObject({ state: 'REDIS' }));
  });

  it('it creates nothing without `createTables`', async () => {
    await lab.rows(schemaSql());
    const store = await lab.open({ createTables: false });
    await dropTables();
    for (const _ of [1, 2]) await expect(grant(store, 'x', 'a')).rejects.toThrow('does not exist');
  });
});

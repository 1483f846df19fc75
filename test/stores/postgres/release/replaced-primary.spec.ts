import { describe, expect, it } from '@jest/globals';
import pg from 'pg';
import { LockUnavailableError } from '../../../../lib/common/errors.js';
import type { PostgresOptions } from '../../../../lib/stores/postgres/index.js';
import { eventually } from '../../../support/eventually.js';
import { connectPostgres } from '../../../support/locks/connect-stores.js';
import { onTestFinished } from '../../../support/on-test-finished.js';
import { PHRASES } from '../../../support/phrases.js';
import { PostgresPair, sql } from '../../../support/servers/postgres-pair.js';

const TTL_MS = 600_000;
/** Only a renewal can notice a change. */
const WITHOUT_HEARTBEAT = { heartbeat: '5m', sessionTimeout: '10m' } as const;

async function startPair(replication: 'synchronous' | 'asynchronous'): Promise<PostgresPair> {
  const pair = await PostgresPair.start(replication);
  onTestFinished(() => pair.stop());
  return pair;
}

describe.each(['session', 'transaction'] as const)('The %s mode on a primary that is replaced', (mode) => {
  async function open({ url }: PostgresPair, options: Omit<PostgresOptions, 'connection'> = {}, log: string[] = []) {
    const settings = { connection: url, mode, heartbeat: '200ms', timeout: '2s', ...options };
    const store = await connectPostgres(settings, { ttlMs: 1000, log: (message) => void log.push(message) });
    onTestFinished(() => store.close!());
    return store;
  }

  type Store = Awaited<ReturnType<typeof open>>;

  async function hold(store: Store, key: string): Promise<{ isLost: boolean }> {
    expect(await store.acquire(key, 'o', TTL_MS)).toMatchObject({ acquired: true });
    const lock = { isLost: false };
    store.onLoss!(key, 'o', () => (lock.isLost = true));
    return lock;
  }

  it('loses its locks with the next renewal on a server that was made read-only', async () => {
    const pair = await startPair('asynchronous');
    const store = await open(pair, WITHOUT_HEARTBEAT);
    const lock = await hold(store, 'k');
    await pair.setReadOnly(true);
    await eventually(() => expect(store.renew('k', 'o', TTL_MS)).rejects.toThrow(/has become read-only/));
    expect(lock.isLost).toBe(true);
  });

  it('stays readable on a read-only server, and moves to the new primary without any call', async () => {
    const pair = await startPair('asynchronous');
    const log: string[] = [];
    const store = await open(pair, {}, log);
    await pair.setReadOnly(true);
    await eventually(() => expect(log.at(-1)).toContain(`${PHRASES.reconnected}, but the server is read-only`));
    expect(await store.inspect!('k')).toMatchObject({ locked: false });
    await pair.promote();
    await eventually(() => expect(log.at(-1)).toMatch(new RegExp(`${PHRASES.reconnected}$`)));
    await hold(store, 'k');
    expect(await sql(pair.standby, 'select key from distributed_lock_fence')).toEqual([{ key: 'k' }]);
  });

  it('confirms no renewal while the synchronous standby is missing', async () => {
    const pair = await startPair('synchronous');
    const store = await open(pair, WITHOUT_HEARTBEAT);
    const lock = await hold(store, 'k');
    expect(await store.renew('k', 'o', TTL_MS)).toBe(true);
    pair.link.blackhole();
    await expect(store.renew('k', 'o', TTL_MS)).rejects.toThrow(LockUnavailableError);
    expect(lock.isLost).toBe(true);
  });

  it('renews its locks while their table is locked, but only if the synchronous standby confirms it', async () => {
    const pair = await startPair('synchronous');
    const store = await open(pair, WITHOUT_HEARTBEAT);
    const lock = await hold(store, 'k');
    const migration = new pg.Client(pair.url).on('error', () => undefined);
    await migration.connect();
    onTestFinished(() => migration.end());
    await migration.query('begin; lock table distributed_lock_fence');
    expect(await store.renew('k', 'o', TTL_MS)).toBe(true);
    pair.link.blackhole();
    await expect(store.renew('k', 'o', TTL_MS)).rejects.toThrow(LockUnavailableError);
    expect(lock.isLost).toBe(true);
  });

  it('gets a key on the promoted standby only after the holder on the old primary has lost it', async () => {
    const pair = await startPair('synchronous');
    const lock = await hold(await open(pair), 'k');
    await pair.promote();
    await hold(await open(pair, { timeout: '4s' }), 'k');
    expect(lock.isLost).toBe(true);
  });

  it('warns once if another standby could keep confirming the old primary', async () => {
    const pair = await startPair('synchronous');
    const log: string[] = [];
    await open(pair, {}, log);
    expect(log).toEqual([]);
    await pair.configure('synchronous_standby_names', 'ANY 1 (walreceiver, b)');
    await open(pair, {}, log);
    expect(log).toEqual([expect.stringMatching(/can give a key to two holders.*needs only 1 of 2 standbys/)]);
  });

  it('occupies no more backends while the synchronous standby is down, and continues when it is back', async () => {
    const pair = await startPair('synchronous');
    const log: string[] = [];
    const store = await open(pair, {}, log);
    await hold(store, 'earlier');
    pair.link.blackhole();
    await eventually(async () => {
      await expect(store.acquire('k', 'o', TTL_MS)).rejects.toThrow(/its synchronous standby does not answer/);
    });
    await eventually(() =>
      expect(log.at(-1)).toContain('Start the standby, or remove it from synchronous_standby_names'),
    );
    await expect((await open(pair)).acquire('other', 'o', TTL_MS)).rejects.toThrow(/synchronous standby/);
    const blocked = await sql(pair.primary, "select from pg_stat_activity where wait_event = 'SyncRep'");
    expect(blocked.length).toBeLessThanOrEqual(mode === 'session' ? 1 : 3);
    await pair.link.pass();
    await eventually(() => hold(store, 'k'));
  });
});

import { afterAll, beforeAll, describe, expect, it, jest } from '@jest/globals';
import { Redis } from 'ioredis';
import type { LockStore } from '../../lib/stores/lock-store.js';
import { LogTable } from '../../lib/stores/postgres/log-table.js';
import { connectRedis } from '../../lib/stores/redis/connect-redis.js';
import { PAGE_BYTES } from '../../lib/stores/support/shared-logs.js';
import { eventually } from '../support/eventually.js';
import { connectPostgres } from '../support/locks/connect-stores.js';
import { PostgresServer } from '../support/servers/postgres-server.js';
import { RedisServer } from '../support/servers/redis-server.js';

const HOUR_MS = 3_600_000;
const entryAt = (time: number): string => `${String(time).padStart(15, '0')}{"text":"ü\\"${time}"}`;
const range = (from: number, to: number): number[] => Array.from({ length: to - from }, (_, index) => from + index);

type Store = Required<Pick<LockStore, 'appendToLog' | 'readLogs' | 'logArchive' | 'close'>>;

let redis: RedisServer;
let postgres: PostgresServer;
let client: Redis;

beforeAll(async () => {
  const args = ['--appendonly', 'yes', '--appendfsync', 'no'];
  [redis, postgres] = await Promise.all([RedisServer.start({ args }), PostgresServer.start()]);
  client = new Redis(redis.url);
});
afterAll(async () => {
  client.disconnect();
  await Promise.all([redis.stop(), postgres.stop()]);
});

const openRedis = async (namespace?: string) =>
  (await connectRedis({ nodes: [client], ttlMs: 1000, nodeTimeout: '5s', quarantine: 0, namespace })) as Store;
const openPostgres = async () => (await connectPostgres({ connection: postgres.url, timeout: '20s' })) as Store;

describe.each([
  ['Redis', () => openRedis()],
  ['PostgreSQL', () => openPostgres()],
])('The archive on %s', (_name, open) => {
  let store: Store;
  beforeAll(async () => void (store = await open()));
  afterAll(() => store.close());

  const readShared = async (log: string) => (await store.readLogs([log])).get(log);
  const readArchived = async (log: string, since = 0, count = 20) =>
    (await store.logArchive.read([{ log, since, count }])).get(log)?.toSorted();

  it('replaces the entries that a writer has seen, and keeps those of a concurrent one', async () => {
    for (const entry of ['same', 'old']) await store.appendToLog('record', entry, HOUR_MS);
    await store.logArchive.replace('record', ['same', 'old'], ['same', 'one'], HOUR_MS);
    await store.logArchive.replace('record', ['old'], ['other'], HOUR_MS);
    expect(await readShared('record')).toEqual(['same', 'one', 'other']);
  });

  it('keeps the lifetime of a log that loses entries, and deletes an empty one', async () => {
    await store.logArchive.replace('moved', [], ['one', 'other'], HOUR_MS);
    await store.logArchive.replace('moved', ['one'], [], 0);
    expect(await readShared('moved')).toEqual(['other']);
    for (const log of ['moved', 'missing']) await store.logArchive.replace(log, ['other'], [], 0);
    expect([await readShared('moved'), await readShared('missing')]).toEqual([undefined, undefined]);
  });

  it('keeps the 20 latest different entries in any order of arrival, outside of the shared logs', async () => {
    const before = await store.readLogs();
    await store.logArchive.add('runs', range(100, 115).map(entryAt), HOUR_MS);
    for (let times = 0; times < 2; times++) await store.logArchive.add('runs', range(80, 105).map(entryAt), HOUR_MS);
    expect(await readArchived('runs')).toEqual(range(95, 115).map(entryAt));
    expect(await readArchived('runs', 112)).toEqual(range(112, 115).map(entryAt));
    expect(await readArchived('runs', 0, 1)).toEqual([entryAt(114)]);
    expect(await store.readLogs()).toEqual(before);
  });

  it('keeps earlier entries as long as the last one, and then deletes them', async () => {
    for (const log of ['extended', 'expired']) await store.logArchive.add(log, [entryAt(1)], 1000);
    await store.logArchive.add('extended', [entryAt(2)], HOUR_MS);
    await eventually(async () => expect(await readArchived('expired')).toBeUndefined());
    expect(await readArchived('extended')).toEqual([entryAt(1), entryAt(2)]);
  });

  it('returns logs that take many pages', async () => {
    const entries = range(0, 20).map((time) => entryAt(time).padEnd(480));
    const names = range(0, 120).map((index) => `large ${index}`);
    for (const name of names) {
      await store.logArchive.replace(name, [], entries, HOUR_MS);
      await store.logArchive.add(name, entries, HOUR_MS);
    }
    const archived = await store.logArchive.read(names.map((log) => ({ log, since: 0, count: 20 })));
    for (const logs of [await store.readLogs(), await store.readLogs(names), archived])
      expect(names.filter((name) => logs.get(name)?.toSorted().join() !== entries.join())).toEqual([]);
  });
});

describe('The cost of logs', () => {
  const entries = range(0, 20).map((time) => entryAt(time).padEnd(480));

  it('is limited for each reply of Redis, also if a part is larger than a page', async () => {
    const store = await openRedis('pages');
    const names = range(0, 400).map((index) => `large ${index}`);
    for (const name of names) await store.logArchive.replace(name, [], entries, HOUR_MS);
    const send = jest.spyOn(client, 'eval');
    const sizes = [(await store.readLogs()).size, (await store.readLogs(names)).size];
    const replies = await Promise.all(send.mock.results.map(({ value }) => value as Promise<unknown>));
    send.mockRestore();
    expect(sizes).toEqual([400, 400]);
    expect(Math.max(...replies.map((reply) => String(reply).length))).toBeLessThan(1.5 * PAGE_BYTES);
    await store.close();
  });

  it('is limited for each reply of PostgreSQL', async () => {
    const store = await openPostgres();
    for (const index of range(0, 30)) await store.logArchive.replace(`page ${index}`, [], entries, HOUR_MS);
    const sizes: number[] = [];
    const table = new LogTable(async (...args) => {
      const rows = await (store as any).query(...args);
      sizes.push(JSON.stringify(rows).length);
      return rows;
    });
    expect((await table.readShared(undefined)).has('page 29')).toBe(true);
    expect(Math.max(...sizes)).toBeLessThan(1.5 * PAGE_BYTES);
    await store.close();
  });

  it('does not grow with the archive in the append-only file of Redis', async () => {
    const store = await openRedis('file');
    const fileSize = async () => Number(/aof_current_size:(\d+)/.exec(await client.info('persistence'))![1]);
    await store.logArchive.add('runs', entries, HOUR_MS);
    const before = await fileSize();
    await store.logArchive.add('runs', [entryAt(21).padEnd(480)], HOUR_MS);
    expect((await fileSize()) - before).toBeLessThan(1000);
    await store.close();
  });
});

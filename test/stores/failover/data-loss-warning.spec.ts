import { afterAll, afterEach, beforeAll, describe, expect, it } from '@jest/globals';
import { toJobContext } from '../../../lib/jobs/job.js';
import { JobHistory } from '../../../lib/jobs/storage/job-history.js';
import { JobRecords } from '../../../lib/jobs/storage/job-records.js';
import { LockManager } from '../../../lib/manager/lock-manager.js';
import type { LockStore } from '../../../lib/stores/lock-store.js';
import { connectRedis } from '../../../lib/stores/redis/connect-redis.js';
import { on } from '../../support/clients/on-redis.js';
import { eventually } from '../../support/eventually.js';
import { PHRASES } from '../../support/phrases.js';
import { startRedisNodes, stopAll, type RedisServer } from '../../support/servers/redis-server.js';
import { DAILY, record } from '../../unit/jobs/record-fixtures.js';
import { PostgresLab } from '../postgres/postgres-lab.js';
import { changeTo, Instance } from './instances.js';

let lab: PostgresLab;

beforeAll(async () => void (lab = await PostgresLab.start()), 60_000);
afterEach(() => lab.endTest());
afterAll(() => lab.stop());

async function startRedis(count: number): Promise<RedisServer[]> {
  const servers = await startRedisNodes(count);
  lab.onEnd(() => stopAll(servers));
  return servers;
}

/** Stores the record of a job. `check` reads it as the monitor does, and returns the number of warnings so far. */
async function register(store: LockStore): Promise<{ check(): Promise<number> }> {
  const lines: string[] = [];
  const { context } = new LockManager(store, { log: { warn: (line) => void lines.push(line) } });
  const label = { ...record().label, at: Date.now() };
  const records = new JobRecords(new JobHistory(toJobContext(context)), () => [{ job: label, schedule: DAILY }]);
  await records.update(label, () => ({ ...record(), label }));
  return {
    async check() {
      await eventually(() => records.load());
      await eventually(() => records.read([records.of(label)]));
      return lines.filter((line) => line.includes(PHRASES.dataLoss)).length;
    },
  };
}

it('One Redis reports lost data once, also if the record of a job shows the loss first', async () => {
  const [server] = await startRedis(1);
  const lines: string[] = [];
  const log = (line: string): void => void lines.push(line);
  const store = await connectRedis({ nodes: [server!.url], ttlMs: 60_000, nodeTimeout: '20s', log });
  lab.onEnd(() => store.close());
  const job = await register(store);
  await on(server!, (client) => client.flushdb());
  await job.check();
  await eventually(() => expect(lines).toEqual([expect.stringContaining(PHRASES.dataLoss)]));
  expect(await job.check()).toBe(0);
  expect(lines).toHaveLength(1);
});

describe('With three nodes, the warning about lost data', () => {
  async function start(): Promise<[RedisServer[], LockStore]> {
    const servers = await startRedis(3);
    const nodes = servers.map(({ url }) => url);
    const store = await connectRedis({ nodes, ttlMs: 1000, nodeTimeout: '5s', quarantine: 0, log: () => undefined });
    lab.onEnd(() => store.close());
    await eventually(async () =>
      expect((await store.checkHealth()).nodes.filter(({ state }) => state === 'up')).toHaveLength(3),
    );
    return [servers, store];
  }

  it('is not caused by one that restarts, even while it alone answers', async () => {
    const [[restarted, ...others], store] = await start();
    const job = await register(store);
    await restarted!.restart();
    expect(await job.check()).toBe(0);
    await Promise.all(others.map((server) => server.kill()));
    expect(await job.check()).toBe(0);
    expect((await store.readLogs!()).size).toBe(0);
  });

  it('is logged if all of them are flushed', async () => {
    const [servers, store] = await start();
    const job = await register(store);
    for (const server of servers) await on(server, (client) => client.flushdb());
    await eventually(async () => expect(await job.check()).toBe(1));
  });
});

describe('With a fallback, the warning about lost data', () => {
  it('is not caused by a failover and back, after which Redis is empty', async () => {
    const [redis] = await startRedis(1);
    const instance = await Instance.start(lab, redis!, 'a');
    const job = await register(instance.store);
    await redis!.kill();
    await changeTo('POSTGRES', instance);
    expect(await job.check()).toBe(0);
    await redis!.restart();
    await eventually(() => changeTo('REDIS', instance));
    expect(await job.check()).toBe(0);
  });

  it('is not caused while only Redis answers', async () => {
    const [redis] = await startRedis(1);
    const { store, lease } = await Instance.start(lab, redis!, 'a');
    const job = await register(store);
    // Redis decides without PostgreSQL, whose reads fail.
    Object.defineProperty(lease, 'ignoresLease', { get: () => true });
    await lab.admin.query('alter table distributed_lock_log rename column entries to hidden');
    lab.onEnd(() => lab.admin.query('alter table distributed_lock_log rename column hidden to entries'));
    expect(await job.check()).toBe(0);
    expect((await store.readLogs!()).size).toBe(0);
  });
});

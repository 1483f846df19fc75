import { describe, expect, it } from '@jest/globals';
import { join } from 'node:path';
import { connectRedis } from '../../../lib/stores/redis/connect-redis.js';
import { connectPostgres } from '../../support/locks/connect-stores.js';
import { installFromCondaForge } from '../../../scripts/conda-forge.mjs';
import { checkContract } from '../../support/locks/contract-at-once.js';
import { PostgresServer } from '../../support/servers/postgres-server.js';
import { RedisCluster } from '../../support/servers/redis-cluster.js';
import { on } from '../../support/clients/on-redis.js';
import { RedisServer } from '../../support/servers/redis-server.js';
import { forTest, openRedis, TTL_MS } from './open-locks.js';
import { onTestFinished } from '../../support/on-test-finished.js';

async function install(name: string, version: number): Promise<string> {
  return join(await installFromCondaForge(`${name}-server=${version}`), `${name}-server`);
}

describe('Current versions of the servers', () => {
  it.each([
    ['valkey', 9],
    ['redis', 8],
  ])('%s %i fulfils the store contract', async (name, version) => {
    const server = await forTest(RedisServer.start({ binary: await install(name, version) }));
    expect(await on(server, (redis) => redis.info())).toContain(`${name}_version:${version}.`);
    expect((await openRedis([server.url])).logged).toEqual([]);
    await checkContract(() => connectRedis({ nodes: [server.url], ttlMs: TTL_MS, nodeTimeout: '5s' }));
  });

  it('a Cluster of Valkey 9 fulfils the store contract, is healthy, and still runs the scripts of others', async () => {
    const cluster = await forTest(RedisCluster.start({ binary: await install('valkey', 9) }));
    const client = await cluster.connect();
    onTestFinished(() => client.disconnect());
    await checkContract(() => connectRedis({ nodes: [client], ttlMs: TTL_MS, nodeTimeout: '5s' }));
    const { store, logged } = await openRedis([client]);
    expect(await store.checkHealth()).toMatchObject({ status: 'up' });
    expect(logged).toEqual([]);
    for (let index = 0; index < 20; index++) {
      expect(await client.eval("return redis.call('INCR', KEYS[1])", 1, `counter:${index}`)).toBe(1);
    }
  });

  it.each([{}, { mode: 'transaction', connections: 150 } as const])(
    'PostgreSQL 18 fulfils the store contract with %j',
    async (options) => {
      const programs = await installFromCondaForge('postgresql=18');
      const server = await forTest(PostgresServer.start({ programs, args: ['-c', 'max_connections=300'] }));
      expect(server.log).toContain('PostgreSQL 18.');
      await checkContract(() =>
        connectPostgres({ connection: server.url, timeout: '20s', sessionTimeout: '60s', ...options }),
      );
    },
  );
});

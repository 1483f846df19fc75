import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { Redis as Redis5 } from 'ioredis5';
import { Redis as Valkey } from 'iovalkey';
import type { RedisNodeEntry } from '../../../lib/stores/redis/redis-client.js';
import { defineStoreContract } from '../../../lib/testing/index.js';
import { NODE_REDIS } from '../../support/clients/node-redis.js';
import { startRedisNodes, stopAll, type RedisServer } from '../../support/servers/redis-server.js';
import { allIfThorough } from '../../support/thorough.mjs';
import { connectTo, defineRedisContract } from '../fixtures/redis-contract.js';

const { client: nodeRedis5 } = NODE_REDIS['node-redis 5']!;
const { client: nodeRedis6 } = NODE_REDIS['node-redis 6']!;

describe.each(
  allIfThorough<[string, number, (url: string, index: number) => RedisNodeEntry]>([
    ['a URL and clients of node-redis 5 and 6', 3, (url, index) => [url, nodeRedis5(url), nodeRedis6(url)][index]!],
    ['five URLs', 5, (url) => url],
    ['a client of node-redis', 1, nodeRedis6],
  ]),
)('RedlockStore with its own connections for %s', (_name, count, toEntry) => defineRedisContract(count, toEntry));

describe.each<[string, (port: number) => Redis5 | Valkey]>([
  ['ioredis 5', (port) => new Redis5(port, '127.0.0.1')],
  ['iovalkey', (port) => new Valkey(port, '127.0.0.1')],
])('RedlockStore with a client of the user, %s', (_name, connect) => {
  let servers: RedisServer[] = [];
  let client: Redis5 | Valkey | undefined;
  beforeAll(async () => {
    servers = await startRedisNodes(1);
    client = connect(servers[0]!.port);
    client.setMaxListeners(0); // an application has one store on it, not one for each test
  });
  afterAll(async () => {
    client?.disconnect();
    await stopAll(servers);
  });

  defineStoreContract({ test: it.concurrent, createStore: () => connectTo([client!]) });

  it('does not close the client with the store', async () => {
    const store = await connectTo([client!]);
    await store.close?.();
    expect(client!.status).toBe('ready');
  });
});

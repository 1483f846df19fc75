import { expect, it } from '@jest/globals';
import { Redis } from 'ioredis';
import { connectRedis } from '../../../lib/stores/redis/connect-redis.js';
import { RedisServer } from '../../support/servers/redis-server.js';

it('still waits for the connection if other code blocks the starting process for longer than that wait', async () => {
  const server = await RedisServer.start();
  const client = new Redis(server.url, { lazyConnect: true });
  client.once('connect', () => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 2100));
  try {
    const store = await connectRedis({ nodes: [client], ttlMs: 30_000, nodeTimeout: '10s' });
    expect(client.status).toBe('ready');
    await store.close();
  } finally {
    client.disconnect();
    await server.stop();
  }
});

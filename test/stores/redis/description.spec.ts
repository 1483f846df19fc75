import { expect, it } from '@jest/globals';
import { connectRedis } from '../../../lib/stores/redis/connect-redis.js';
import { onTestFinished } from '../../support/on-test-finished.js';
import { RedisServer } from '../../support/servers/redis-server.js';

it('The line at startup names the database that has the locks, unless it is 0', async () => {
  const server = await RedisServer.start();
  onTestFinished(() => server.stop());
  const descriptions = [];
  // The server refuses the last one.
  for (const database of [0, 3, 99]) {
    const store = await connectRedis({ nodes: [`${server.url}/${database}`], ttlMs: 30_000 });
    descriptions.push(store.description);
    await store.close();
  }
  const address = `Redis 127.0.0.1:${server.port}`;
  expect(descriptions).toEqual([address, `${address}/3`, address]);
});

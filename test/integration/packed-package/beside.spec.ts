import { afterEach, beforeEach } from '@jest/globals';
import { connectRedis, LockManager } from 'nestjs-fenced-lock';
import { RedisServer } from '../../support/servers/redis-server.js';
import { describeTracers } from './beside/tracers.cases.js';
import { describeTransports } from './beside/transports.cases.js';

let redis: RedisServer;
let other: LockManager;

// Each test has its own store, because completion markers outlive their instance.
beforeEach(async () => {
  redis = await RedisServer.start();
  other = new LockManager(await connectRedis({ nodes: [redis.url], ttlMs: 30_000 }));
});

afterEach(async () => {
  await other?.shutdown();
  await redis?.stop();
});

describeTransports(() => ({ redisUrl: redis.url, other }));
describeTracers(() => ({ redisUrl: redis.url, other }));

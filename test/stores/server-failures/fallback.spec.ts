import { expect, it } from '@jest/globals';
import { connectPostgres } from '../../support/locks/connect-stores.js';
import { postgresUrl } from '../../../scripts/postgres-process.mjs';
import { systemRuntime } from '../../../lib/common/runtime.js';
import { connectFailover } from '../../../lib/stores/failover/connect-failover.js';
import { toFailoverSettings } from '../../../lib/stores/failover/failover.options.js';
import { connectRedis } from '../../../lib/stores/redis/connect-redis.js';
import { eventually } from '../../support/eventually.js';
import { onTestFinished } from '../../support/on-test-finished.js';
import { PostgresServer } from '../../support/servers/postgres-server.js';
import { RedisServer } from '../../support/servers/redis-server.js';
import { LONG_LEASE, managerOf, proxiesOf, SHORT_LEASE } from './failure-checks.js';

const SETTINGS = toFailoverSettings({ lease: '4s', failoverAfter: '1s', returnAfter: '1h' });

async function open(redisUrl: string, connection: string) {
  const context = { ttlMs: 4000, log: () => undefined };
  const primary = await connectRedis({ nodes: [redisUrl], ...context, nodeTimeout: '1s', quarantine: 0 });
  const fallback = await connectPostgres({ connection, timeout: '20s', sessionTimeout: '60s' }, context);
  return managerOf(await connectFailover(primary, fallback, SETTINGS, context, systemRuntime));
}

it('With a fallback, locks move to PostgreSQL when Redis fails, and a holder there learns of a loss', async () => {
  const [redis, postgres] = await Promise.all([RedisServer.start(), PostgresServer.start()]);
  onTestFinished(() => Promise.all([redis.stop(), postgres.stop()]));
  const [proxy] = await proxiesOf([postgres]);
  const locks = await open(redis.url, postgresUrl(proxy!.port));
  const earlierToken = await locks.withLock('moved', SHORT_LEASE, ({ fencingToken }) => fencingToken);
  await redis.kill();
  const lock = await locks.acquire('moved', LONG_LEASE);
  expect(lock.fencingToken).toBeGreaterThan(earlierToken);
  // The instance connects again at once, so only the end of the session can cause the loss.
  proxy!.reset();
  await eventually(() => expect(lock.loss).toMatchObject({ reason: 'disconnected' }));
});

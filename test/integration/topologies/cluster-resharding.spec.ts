import { describe, expect, it, jest } from '@jest/globals';
import { connectRedis } from '../../../lib/stores/redis/connect-redis.js';
import { lockName } from '../../../lib/stores/redis/node/key-names.js';
import { onTestFinished } from '../../support/on-test-finished.js';
import { RedisCluster } from '../../support/servers/redis-cluster.js';
import { addServer, SlotMove, STEADY } from './slot-moves.js';

const TTL_MS = 600_000;

describe('A release whose slot has moved to a new shard', () => {
  it('is not overtaken by its own repetition, which would make the lock look lost', async () => {
    const cluster = await RedisCluster.start({ primaries: 1, args: STEADY });
    onTestFinished(() => cluster.stop());
    const added = await addServer(cluster.servers[0]!);
    onTestFinished(() => added.stop());
    // This prefix puts all names into one slot.
    const client = await cluster.connect('{app}');
    onTestFinished(() => client.disconnect());
    const store = await connectRedis({ nodes: [client], ttlMs: TTL_MS, nodeTimeout: '60s' });
    onTestFinished(() => store.close());
    await store.acquire('order', 'owner', TTL_MS);
    await new SlotMove('{app}', cluster.servers[0]!, added).run();

    // The redirection of the release is late, as it is if the old primary is busy.
    const handleError = client.handleError.bind(client);
    const redirection = new Promise<() => void>((resolve) => {
      jest.spyOn(client, 'handleError').mockImplementationOnce((...args) => resolve(() => handleError(...args)));
    });
    const released = store.release('order', 'owner');
    const redirect = await redirection;
    // The first check finds the new primary. The others end after a release that it has repeated.
    for (let checks = 0; checks < 3; checks++) await store.checkHealth();
    redirect();

    expect(await released).toBe(true);
    expect(await client.exists(lockName('order'))).toBe(0);
  });
});

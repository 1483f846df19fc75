import { describe, expect, it, jest } from '@jest/globals';
import { connectRedis } from '../../../lib/stores/redis/connect-redis.js';
import { lockName } from '../../../lib/stores/redis/node/key-names.js';
import { eventually } from '../../support/eventually.js';
import { on } from '../../support/clients/on-redis.js';
import { onTestFinished } from '../../support/on-test-finished.js';
import { RedisCluster } from '../../support/servers/redis-cluster.js';
import { RedisServer } from '../../support/servers/redis-server.js';

const TTL_MS = 600_000;
const PATIENT = ['--cluster-node-timeout', '60000'];

async function moveSlot(slot: number, source: RedisServer, target: RedisServer): Promise<void> {
  await on(source, (from) =>
    on(target, async (to) => {
      const [sourceId, targetId] = [await from.cluster('MYID'), await to.cluster('MYID')];
      await eventually(() => to.cluster('SETSLOT', slot, 'IMPORTING', sourceId));
      await eventually(() => from.cluster('SETSLOT', slot, 'MIGRATING', targetId));
      const names = await from.cluster('GETKEYSINSLOT', slot, 100);
      await eventually(() => from.call('MIGRATE', '127.0.0.1', target.port, '', 0, 5000, 'KEYS', ...names));
      for (const redis of [to, from]) await redis.cluster('SETSLOT', slot, 'NODE', targetId);
    }),
  );
}

describe('A release whose slot has moved to a new shard', () => {
  it('is not overtaken by its own repetition, which would make the lock look lost', async () => {
    const cluster = await RedisCluster.start({ primaries: 1, args: PATIENT });
    onTestFinished(() => cluster.stop());
    const added = await RedisServer.start({ args: ['--cluster-enabled', 'yes', ...PATIENT] });
    onTestFinished(() => added.stop());
    await on(added, (redis) => redis.cluster('MEET', '127.0.0.1', cluster.servers[0]!.port));
    // This prefix puts all names into one slot.
    const client = await cluster.connect('{app}');
    onTestFinished(() => client.disconnect());
    const store = await connectRedis({ nodes: [client], ttlMs: TTL_MS, nodeTimeout: '60s' });
    onTestFinished(() => store.close());
    await store.acquire('order', 'owner', TTL_MS);
    await moveSlot(await cluster.slotOf('{app}'), cluster.servers[0]!, added);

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

import { afterEach, describe, expect, it } from '@jest/globals';
import { releaseChannel } from '../../../../../lib/stores/redis/node/key-names.js';
import { eventually } from '../../../../support/eventually.js';
import { OWN_CONNECTIONS } from '../../../../support/clients/node-redis.js';
import { on } from '../../../../support/clients/on-redis.js';
import { onTestFinished } from '../../../../support/on-test-finished.js';
import { lockName, RedisFixture } from '../../../../support/servers/redis-fixture.js';
import { RedisReplicas, stopReplication, whenReplicated } from '../../../../support/servers/redis-replicas.js';
import type { RedisServer } from '../../../../support/servers/redis-server.js';

const lab = new RedisFixture();
afterEach(() => lab.reset());

async function startGroup(): Promise<RedisReplicas> {
  const group = await RedisReplicas.start();
  onTestFinished(() => group.stop());
  return group;
}

const handOffChannels = (server: RedisServer) => on(server, (redis) => redis.pubsub('CHANNELS', 'lock:turn:?*'));
const whenQueued = (server: RedisServer, key: string) =>
  eventually(async () => expect(await on(server, (redis) => redis.get(releaseChannel(key)))).toBeTruthy());

describe('A primary with a replica', () => {
  it('publishes no token to waiters that it skips, although they listen on the replica', async () => {
    const { primary, replica, url } = await startGroup();
    const holder = await (await lab.createManager({ nodes: [url] })).acquire('k');
    await on(primary, (redis) => redis.set(releaseChannel('k'), 'a/1/2000/secret b/1/2000/secret'));
    const messages: string[] = [];
    await on(replica, async (subscriber) => {
      subscriber.on('message', (_channel, message) => messages.push(message));
      await subscriber.subscribe('lock:turn:a', 'lock:turn:b', releaseChannel('k'));
      await holder.release();
      await eventually(() => expect(messages).toHaveLength(3));
    });
    const withoutToken = expect.stringMatching(/^[ab]\/1 {2}[0-9a-f]{40}$/);
    expect(messages.slice(0, 2)).toEqual([withoutToken, withoutToken]);
    expect(await on(primary, (redis) => redis.get(lockName('k')))).toBeNull();
  });

  it.each(OWN_CONNECTIONS)('loses its subscribers to the new primary after a switchover, with %s', async (_, entry) => {
    const group = await startGroup();
    const locks = await lab.createManager({ nodes: [entry(group.url)] });
    const holder = await (await lab.createManager({ nodes: [group.url] })).acquire('k', { ttl: '10m' });
    const next = locks.acquire('k', { wait: '2m' });
    await whenQueued(group.primary, 'k');
    await group.switchOver();
    await eventually(async () => expect(await handOffChannels(group.replica)).toHaveLength(1));
    await eventually(async () => expect(await handOffChannels(group.primary)).toEqual([]));
    // The old primary refuses this release, so it is sent again.
    await holder.release();
    expect((await next).fencingToken).toBeGreaterThan(holder.fencingToken);
  });

  it.each(['a reader', 'a release by force'])(
    'hands a key over with a higher token after a lag and %s',
    async (kind) => {
      const group = await startGroup();
      const before = await lab.createManager({ nodes: [group.url] });
      const first = await before.acquire('k');
      if (kind === 'a reader') await first.release();
      await whenReplicated(group.primary);
      await stopReplication(group.replica);
      await first.release();
      const forgotten = await before.acquire('k');
      await forgotten.release();
      await group.promote();

      const [one, other] = [
        await lab.createManager({ nodes: [group.url] }),
        await lab.createManager({ nodes: [group.url] }),
      ];
      const reader = kind === 'a reader' ? await one.acquire('k', { mode: 'shared' }) : undefined;
      const next = other.acquire('k', { wait: '1m' });
      await whenQueued(group.replica, 'k');
      await (reader ? reader.release() : one.forceRelease('k'));
      expect((await next).fencingToken).toBeGreaterThan(forgotten.fencingToken);
    },
  );
});

import { afterAll, afterEach, beforeAll, describe, expect, it } from '@jest/globals';
import { Cluster, Redis } from 'ioredis';
import { LockBusyError } from '../../../lib/common/errors.js';
import { fenceName, releaseChannel, lockName } from '../../../lib/stores/redis/node/key-names.js';
import { connectRedis } from '../../../lib/stores/redis/connect-redis.js';
import { on } from '../../support/clients/on-redis.js';
import { RedisFixture, owners } from '../../support/servers/redis-fixture.js';
import { checkContract } from '../../support/locks/contract-at-once.js';
import { eventually } from '../../support/eventually.js';
import { RedisCluster } from '../../support/servers/redis-cluster.js';
import { RedisMonitor } from '../../support/clients/redis-monitor.js';
import type { RedisServer } from '../../support/servers/redis-server.js';

const AWKWARD = [
  ...['{', '}', '{}', '}{', '{{', '{a}', '{a}b', 'b{a}', '{}{a}', 'a{', '%', '%7B', '%7Ba%7D'],
  ...['😀', '{😀}', 'a\nb', '\n', '..', '../..', '.', ' ', '*', '[a]', '\\', ':free', '{x}:fence', 'lock:{x}'],
  ...['x'.repeat(512), '字'.repeat(170), '{'.repeat(512), '}'.repeat(512), '😀'.repeat(128)],
];

const lab = new RedisFixture();
let cluster: RedisCluster;
let servers: RedisServer[];

beforeAll(async () => {
  [cluster, servers] = await Promise.all([RedisCluster.start(), lab.start(3)]);
}, 60_000);
afterEach(() => lab.reset());
afterAll(async () => {
  await Promise.all([lab.end(), cluster?.stop()]);
});

describe('Keys with special characters', () => {
  it('have their lock, token and queue in one slot, with any key prefix', async () => {
    const redis = new Redis(cluster.servers[0]!.port, '127.0.0.1');
    const slot = (name: string): Promise<unknown> => redis.call('CLUSTER', 'KEYSLOT', name);
    for (const key of AWKWARD) {
      for (const prefix of ['', 'app:', '{app}:', 'a{b', 'a}b', '}{']) {
        const names = [lockName(key), fenceName(key), releaseChannel(key)].map((name) => prefix + name);
        expect({ key, prefix, slots: new Set(await Promise.all(names.map(slot))).size }).toEqual({
          key,
          prefix,
          slots: 1,
        });
      }
    }
    redis.disconnect();
  });

  it('are distributed over the slots of a Cluster, with or without braces', async () => {
    const redis = new Redis(cluster.servers[0]!.port, '127.0.0.1');
    const slots = await Promise.all(AWKWARD.map((key) => redis.call('CLUSTER', 'KEYSLOT', lockName(key))));
    redis.disconnect();
    expect(new Set(slots).size).toBe(AWKWARD.length);
  });

  it('can be locked, waited for, listed and released on a Cluster', async () => {
    const nodes = [lab.closeAfterTest(new Cluster(cluster.addresses))];
    const [holder, other] = [await lab.createManager({ nodes }), await lab.createManager({ nodes })];
    const locks = await Promise.all(AWKWARD.map((key) => holder.acquire(key)));
    for (const key of AWKWARD) await expect(other.acquire(key)).rejects.toBeInstanceOf(LockBusyError);
    const listed = await other.list({ limit: 1000 });
    expect(listed.locks.map(({ key }) => key).sort()).toEqual([...AWKWARD].sort());
    const next = AWKWARD.map((key) => other.acquire(key, { wait: '20s' }));
    for (const lock of locks) {
      await lock.renew();
      expect(await lock.release()).toBe(true);
    }
    for (const [index, taken] of (await Promise.all(next)).entries()) {
      expect(taken.fencingToken).toBeGreaterThan(locks[index]!.fencingToken);
      expect(await taken.release()).toBe(true);
    }
    expect((await other.list()).locks).toEqual([]);
  }, 60_000);
});

describe('The Redis keys that the scripts use', () => {
  /** What scripts did with keys that they had not been given, as the server itself tells it. */
  async function strayKeys(
    server: RedisServer,
    work: () => Promise<unknown>,
  ): Promise<{ strays: string[]; touched: number }> {
    let given: readonly string[] = [];
    let touched = 0;
    const strays: string[] = [];
    let end!: () => void;
    const ended = new Promise<void>((resolve) => (end = resolve));
    const monitor = await RedisMonitor.start(server.port, ({ name, args, byScript }) => {
      if (name === 'ECHO') return end();
      if (name === 'EVAL' || name === 'EVALSHA') given = args.slice(2, 2 + Number(args[1]));
      if (!byScript || ['PUBLISH', 'TIME', 'INFO'].includes(name)) return;
      touched++;
      const keys = name === 'DEL' ? args : args.slice(0, 1);
      strays.push(...keys.filter((key) => !given.includes(key)).map((key) => `${name} ${key}`));
    });
    await monitor.pauseDuring(work);
    await on(server, (redis) => redis.echo('over'));
    await ended;
    monitor.disconnect();
    return { strays, touched };
  }

  it('are declared in each call, on a single node with a queue', async () => {
    const [server] = servers as [RedisServer];
    const nodes = [server.url];
    const { strays, touched } = await strayKeys(server, async () => {
      const pods = await Promise.all([1, 2, 3].map(() => lab.createManager({ nodes })));
      const key = lab.key();
      const lock = await pods[0]!.acquire(key);
      const waiters = pods.map((pod) => pod.acquire(key, { wait: '20s' }).then((next) => next.release()));
      const line = new Redis(server.port, '127.0.0.1');
      await eventually(async () => expect(await line.get(`${lockName(key)}:free`)).toMatch(/ /));
      line.disconnect();
      await lock.release();
      await Promise.all(waiters);
      await checkContract(() => connectRedis({ nodes, ttlMs: 30_000, nodeTimeout: '5s' }));
    });
    expect(strays).toEqual([]);
    expect(touched).toBeGreaterThan(1000);
  }, 60_000);

  it('are declared in each call, on three nodes with a quarantine, of which a renewal repairs one', async () => {
    const nodes = servers.map(({ url }) => url);
    const { strays, touched } = await strayKeys(servers[2]!, async () => {
      const pod = await lab.createManager({ nodes, quarantine: '1ms' });
      const lock = await eventually(() => pod.acquire(lab.key()));
      // A node in quarantine grants nothing. A renewal brings the lock there, so that two nodes are left when one loses
      // it.
      await eventually(async () => {
        await lock.renew();
        expect(await owners(servers, lock.key)).not.toContain(null);
      });
      const redis = new Redis(servers[2]!.port, '127.0.0.1');
      await redis.del(lockName(lock.key));
      await lock.renew();
      await eventually(async () => expect(await redis.get(lockName(lock.key))).not.toBeNull());
      redis.disconnect();
      await lock.release();
      await checkContract(() => connectRedis({ nodes, ttlMs: 30_000, nodeTimeout: '5s', quarantine: '1ms' }));
    });
    expect(strays).toEqual([]);
    expect(touched).toBeGreaterThan(1000);
  }, 60_000);
});

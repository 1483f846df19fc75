import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { NestFactory } from '@nestjs/core';
import { Cluster, Redis } from 'ioredis';
import { createClient } from 'redis';
import { systemRuntime } from '../../../lib/common/runtime.js';
import { DistributedLockModule, LockManager } from '../../../lib/index.js';
import { connect } from '../../../lib/stores/redis/node/connection.js';
import { Subscriptions } from '../../../lib/stores/redis/pubsub/subscriptions.js';
import type { RedisClient, RedisNodeEntry } from '../../../lib/stores/redis/redis-client.js';
import { eventually } from '../../support/eventually.js';
import { on } from '../../support/clients/on-redis.js';
import { onTestFinished } from '../../support/on-test-finished.js';
import { PHRASES } from '../../support/phrases.js';
import { RedisCluster } from '../../support/servers/redis-cluster.js';
import { RedisServer } from '../../support/servers/redis-server.js';
import { TcpProxy } from '../../support/proxies/tcp-proxy.js';
import { Snippets } from '../docs/snippets.js';
import { forTest, openRedis } from './open-locks.js';

const host = '127.0.0.1';
let redis: RedisServer;

beforeAll(async () => void (redis = await RedisServer.start()));
afterAll(() => redis?.stop());

describe('The connection that the store opens', () => {
  it('looks up IPv6 addresses, and asks for no maintenance notifications', async () => {
    const { client } = await connect({ url: `${redis.url}?maintNotifications=enabled`, family: undefined }, 0);
    onTestFinished(() => client.disconnect());
    expect(client.options).toMatchObject({ family: 0, maintNotifications: 'disabled' });
  });

  it.each<[string, () => RedisNodeEntry]>([
    ['in the URL', () => `${redis.url}?connectTimeout=20000&enableOfflineQueue=false`],
    ['beside it', () => ({ url: redis.url, connectTimeout: '20000' })],
  ])('accepts a timeout as text %s', async (_place, node) => {
    const { locks, logged } = await openRedis([node()]);
    expect(await locks.withLock('report', { wait: '1m' }, async () => 'done')).toBe('done');
    expect(logged).toEqual([]);
  });

  it('reports a client certificate that is not valid', async () => {
    const { logged } = await openRedis([{ url: redis.url, tls: { cert: 'cert.pem', key: 'key.pem' } }]);
    expect(logged).toEqual([expect.stringMatching(`${PHRASES.unreachable}: .*PEM`)]);
  });
});

describe.each<[string, (url: string) => RedisNodeEntry]>([
  ['a URL', (url) => url],
  ['node-redis', (url) => createClient({ url })],
])('An idle connection of %s', (_name, toNode) => {
  it('is replaced without a warning after a close or a reset, but an outage is logged', async () => {
    const proxy = await forTest(TcpProxy.start(redis.port));
    const { store, logged } = await openRedis([toNode(proxy.url())]);
    let reconnects = 0;
    store.observe({
      nodeDown: () => undefined,
      nodeUp: () => void reconnects++,
      failoverStateChanged: () => undefined,
    });
    await on(redis, (admin) => admin.call('CLIENT', 'KILL', 'TYPE', 'normal'));
    await eventually(() => expect(reconnects).toBe(1));
    await store.checkHealth();
    proxy.reset();
    await eventually(() => expect(reconnects).toBe(2));
    expect(logged).toEqual([]);

    proxy.cut();
    await eventually(() => expect(logged).toEqual([expect.stringContaining(PHRASES.unreachable)]));
    await proxy.pass();
    await eventually(() => expect(logged.at(-1)).toContain(PHRASES.reconnected));
  });
});

describe('A password that expires', () => {
  const username = 'rotating';
  const setPassword = (server: RedisServer, password: string): Promise<unknown> =>
    on(server, (admin) => admin.call('ACL', 'SETUSER', username, 'reset', 'on', `>${password}`, '~*', '&*', '+@all'));
  const closeSubscribers = (server: RedisServer): Promise<unknown> =>
    on(server, (admin) => admin.call('CLIENT', 'KILL', 'TYPE', 'pubsub'));
  const expectSubscriber = (server: RedisServer): Promise<void> =>
    eventually(async () => expect(await on(server, (admin) => admin.pubsub('CHANNELS'))).not.toEqual([]));

  function subscribe(client: RedisClient): string[] {
    const warnings: string[] = [];
    const subscriptions = new Subscriptions(client, systemRuntime.timers, (reason) => warnings.push(reason));
    onTestFinished(() => {
      subscriptions.close();
      client.disconnect();
    });
    subscriptions.subscribe('channel', () => undefined);
    return warnings;
  }

  it('is replaced on all connections with the example of docs/redis.md', async () => {
    const page = new Snippets('docs/redis.md');
    await page.write();
    onTestFinished(() => page.remove());
    Object.assign(process.env, { REDIS_URL: redis.url, REDIS_USER: username });
    const { client, useToken } = await page
      .claim('useToken')
      .load<{ client: Redis; useToken: (token: string) => Promise<void> }>();
    onTestFinished(() => client.disconnect());
    await setPassword(redis, 'first');
    await useToken('first');
    const root = { module: class AppModule {}, imports: [DistributedLockModule.forRoot({ nodes: [client] })] };
    const locks = (await forTest(NestFactory.createApplicationContext(root, { logger: false }))).get(LockManager);
    const lock = await (await openRedis([redis.url])).locks.acquire('report');
    const waiting = locks.withLock('report', { wait: '1m' }, async () => 'done');
    await expectSubscriber(redis);

    await setPassword(redis, 'second');
    await useToken('second');
    await closeSubscribers(redis);
    await expectSubscriber(redis);
    await lock.release();
    expect(await waiting).toBe('done');
  });

  it('causes a warning if the options of the client keep the old one', async () => {
    await setPassword(redis, 'first');
    const warnings = subscribe(new Redis({ host, port: redis.port, username, password: 'first' }));
    await expectSubscriber(redis);
    await setPassword(redis, 'second');
    await closeSubscribers(redis);
    await eventually(() => expect(warnings[0]).toMatch(/`options\.password`.*WRONGPASS/));
  });

  it('is replaced in a Cluster in the way that docs/redis.md describes', async () => {
    const cluster = await forTest(RedisCluster.start({ primaries: 1, args: ['--cluster-announce-ip', host] }));
    const server = cluster.servers[0]!;
    await setPassword(server, 'first');
    const client = new Cluster(cluster.addresses, { redisOptions: { username, password: 'first' } });
    subscribe(client);
    await expectSubscriber(server);
    await setPassword(server, 'second');
    client.options.redisOptions!.password = 'second';
    for (const node of client.nodes()) node.options.password = 'second';
    client.on('+node', (node: Redis) => (node.options.password = 'second'));
    await on(server, (admin) => admin.call('CLIENT', 'KILL', 'USER', username));
    await expectSubscriber(server);
    await eventually(() => client.ping());
  });
});

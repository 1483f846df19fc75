import { describe, expect, it } from '@jest/globals';
import { LockOptionsError } from '../../../../lib/common/errors.js';
import { connectRedis } from '../../../../lib/stores/redis/connect-redis.js';
import type { RedisStoreOptions } from '../../../../lib/stores/redis/open-redlock.js';
import type { RedlockStore } from '../../../../lib/stores/redis/redlock.store.js';
import { CliRun } from '../../../integration/cli/cli-run.js';
import { on } from '../../../support/clients/on-redis.js';
import { eventually } from '../../../support/eventually.js';
import { onTestFinished } from '../../../support/on-test-finished.js';
import { RedisCluster } from '../../../support/servers/redis-cluster.js';
import { RedisServer } from '../../../support/servers/redis-server.js';

const TTL_MS = 30_000;
const REFUSAL = /maxmemory-policy is \S+\. Set that to noeviction.*`allowEviction: true`.*--allow-eviction/;

async function start(policy: string, limit = '100mb'): Promise<RedisServer> {
  const server = await RedisServer.start({ args: ['--maxmemory', limit, '--maxmemory-policy', policy] });
  onTestFinished(() => server.stop());
  return server;
}

async function open(options: Omit<RedisStoreOptions, 'ttlMs'>): Promise<RedlockStore> {
  const store = await connectRedis({ ttlMs: TTL_MS, ...options });
  onTestFinished(() => store.close());
  return store;
}

describe('A Redis that evicts keys', () => {
  it.each(['volatile-lru', 'allkeys-lfu'])('is refused at startup: %s', async (policy) => {
    const opened = open({ nodes: [(await start(policy)).url] });
    await expect(opened).rejects.toThrow(LockOptionsError);
    await expect(opened).rejects.toThrow(REFUSAL);
  });

  it("is not accepted by the text 'false' of a variable", async () => {
    const options = { nodes: [(await start('allkeys-lru')).url], allowEviction: 'false' as unknown as boolean };
    await expect(open(options)).rejects.toThrow(LockOptionsError);
  });

  it('is refused as one of three nodes', async () => {
    const servers = await Promise.all(['noeviction', 'allkeys-lru', 'noeviction'].map((policy) => start(policy)));
    await expect(open({ nodes: servers.map(({ url }) => url) })).rejects.toThrow(`:${servers[1]!.port}`);
  });

  it('is refused as one server of a Cluster', async () => {
    const cluster = await RedisCluster.start();
    onTestFinished(() => cluster.stop());
    await on(cluster.servers.at(-1)!, async (redis) => {
      await redis.config('SET', 'maxmemory', '100mb');
      await redis.config('SET', 'maxmemory-policy', 'allkeys-random');
    });
    const client = await cluster.connect();
    onTestFinished(() => client.disconnect());
    await expect(open({ nodes: [client] })).rejects.toThrow(REFUSAL);
  });

  it('grants not even the first lock if it is reached later, until its policy is changed', async () => {
    const server = await start('volatile-lru');
    await server.kill();
    const store = await open({ nodes: [server.url] });
    const first = new Promise((nodeUp) => {
      store.observe({ nodeUp, nodeDown: () => undefined, failoverStateChanged: () => undefined });
    }).then(() => store.acquire('export', 'first', TTL_MS));
    await Promise.all([
      server.restart(),
      expect(first).rejects.toMatchObject({ causes: [{ reason: expect.stringMatching(REFUSAL) }] }),
    ]);
    await on(server, (redis) => redis.config('SET', 'maxmemory-policy', 'noeviction'));
    expect(await eventually(() => store.acquire('export', 'second', TTL_MS))).toMatchObject({ acquired: true });
  });

  it.each([
    ['run export -- true', 64],
    ['run export --allow-eviction -- true', 0],
    ['ls', 0],
  ])('ends the command `%s` with the code %i', async (command, code) => {
    const run = await CliRun.start(command.split(' '), { REDIS_NODES: (await start('allkeys-lru')).url });
    onTestFinished(() => run.kill());
    expect(await run.exited).toMatchObject({ code });
  });

  it.each([
    ['goes on', 'allkeys-lru', { acquired: true }],
    ['pauses', 'volatile-lru', { causes: [{ untilMs: expect.any(Number) }] }],
  ])('%s with `allowEviction` if the keys without an expiry are gone: %s', async (_, policy, outcome) => {
    const server = await start(policy);
    const store = await open({ nodes: [server.url], allowEviction: true });
    await on(server, (redis) => redis.del('lock:marker', 'lock:origin'));
    expect(await store.acquire('export', 'first', TTL_MS).catch((error: unknown) => error)).toMatchObject(outcome);
  });

  it.each([
    ['without a memory limit', '0', {}],
    ['with `allowEviction`', '100mb', { allowEviction: true }],
    ['by a tool that takes no locks', '100mb', { readOnly: true }],
  ])('is accepted in silence %s', async (_, limit, options) => {
    const lines: string[] = [];
    const { url } = await start('allkeys-lru', limit);
    const store = await open({ nodes: [url], log: (line) => lines.push(line), ...options });
    expect(await store.checkHealth()).toMatchObject({ status: 'up' });
    expect(lines).toEqual([]);
  });
});

import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { writeFile } from 'node:fs/promises';
import type { Type } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { Redis, type Cluster } from 'ioredis';
import { LockManager } from 'nestjs-fenced-lock';
import { LEAST_RULES } from '../../support/servers/least-user.js';
import { RedisCluster } from '../../support/servers/redis-cluster.js';
import { on } from '../../support/clients/on-redis.js';
import { RedisReplicas } from '../../support/servers/redis-replicas.js';
import { RedisSentinel } from '../../support/servers/redis-sentinel.js';
import { endQuarantine, RedisServer, startRedisNodes, stopAll } from '../../support/servers/redis-server.js';
import { cleanup } from './cleanup.js';
import { tables } from './markdown.js';
import { Snippets } from './snippets.js';

const snippets = new Snippets('docs/redis.md');
const { text } = snippets;
const rowsOf = (first: string): readonly (readonly string[])[] =>
  tables(text).find(({ head }) => head[0] === first)!.rows;

describe('docs/redis.md', () => {
  const afterwards = cleanup();

  beforeAll(() => snippets.write());
  afterAll(() => snippets.remove());

  it('lists every command that the least-privileged user needs', () => {
    const commands = rowsOf('command').flatMap(([cell]) => [...cell!.matchAll(/`([^`]+)`/g)].map(([, name]) => name!));
    const given = LEAST_RULES.filter((rule) => rule.startsWith('+')).map((rule) => rule.slice(1));
    expect(commands.map((name) => name.replace('\\|', '|')).sort()).toEqual([...given].sort());
  });

  async function expectLocking(module: Type): Promise<LockManager> {
    const app = await NestFactory.createApplicationContext(
      { module: class AppModule {}, imports: [module] },
      { logger: false },
    );
    afterwards(() => app.close());
    const locks = app.get(LockManager);
    const lock = await locks.acquire('job:billing');
    expect(await locks.tryAcquire('job:billing')).toBeNull();
    expect(await lock.release()).toBe(true);
    return locks;
  }

  it('shows a module that uses three servers, which grant no locks before their quarantine is over', async () => {
    const servers = await startRedisNodes(3);
    afterwards(() => stopAll(servers));
    process.env['REDIS_URLS'] = servers.map(({ url }) => url).join(',');
    const { AppModule } = await snippets.claim('REDIS_URLS').load<{ AppModule: Type }>();
    await expect(expectLocking(AppModule)).rejects.toThrow(/quarantine/);
    await endQuarantine(servers);
    await servers[0]!.kill();
    await expectLocking(AppModule);
  });

  it('shows a module whose locks are on the replica before they count', async () => {
    const group = await RedisReplicas.start();
    afterwards(() => group.stop());
    process.env['REDIS_URL'] = group.url;
    const { AppModule } = await snippets.claim('replicas: 1').load<{ AppModule: Type }>();
    const locks = await expectLocking(AppModule);
    await group.replica.kill();
    await expect(locks.acquire('job:billing')).rejects.toThrow(/no replica has acknowledged/);
  });

  it('shows a module that uses Redis Sentinel and keeps its locks after a failover', async () => {
    const sentinel = await RedisSentinel.start({ password: 'secret' });
    afterwards(() => sentinel.stop());
    Object.assign(process.env, {
      SENTINEL_HOST: '127.0.0.1',
      SENTINEL_PORT: String(sentinel.port),
      REDIS_PASSWORD: 'secret',
    });
    const { AppModule } = await snippets.claim('sentinels').load<{ AppModule: Type }>();
    const locks = await expectLocking(AppModule);
    await using lock = await locks.acquire('job:long', { ttl: '60s' });
    await sentinel.failOver();
    const { port } = await sentinel.primary();
    const primary = new Redis(port, '127.0.0.1', { password: 'secret' });
    afterwards(async () => primary.disconnect());
    expect(await primary.get('lock:{job:long}')).not.toBeNull();
    expect(lock.held).toBe(true);
  }, 60_000);

  // hosted/first-connection.spec.ts runs the same module with TLS.
  it('shows a module that uses Redis Cluster, also without `tls`', async () => {
    const cluster = await RedisCluster.start();
    afterwards(() => cluster.stop());
    process.env['REDIS_URL'] = `redis://127.0.0.1:${cluster.servers[0]!.port}`;
    const example = snippets.claim('new Cluster');
    await writeFile(example.path, example.code.replace('tls: { servername: host }, ', ''));
    const setup = await example.load<{ AppModule: Type; cluster?: Cluster }>();
    afterwards(async () => setup.cluster?.disconnect());
    await expectLocking(setup.AppModule);
  }, 60_000);

  it('shows a module that uses the connection options of a client of node-redis', async () => {
    const server = await RedisServer.start();
    afterwards(() => server.stop());
    process.env['REDIS_URL'] = server.url;
    const { AppModule } = await snippets.claim('createClient').load<{ AppModule: Type }>();
    await expectLocking(AppModule);
    expect(await on(server, (redis) => redis.exists('lock:{job:billing}:fence'))).toBe(1);
  });
});

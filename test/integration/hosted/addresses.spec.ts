import { afterAll, beforeAll, describe, expect, it, jest } from '@jest/globals';
import { NestFactory } from '@nestjs/core';
import { Logger } from '@nestjs/common';
import { DistributedLockModule, type DistributedLockModuleOptions } from '../../../lib/index.js';
import { postgres } from '../../../lib/stores/postgres/index.js';
import type { RedisNodeEntry } from '../../../lib/stores/redis/redis-client.js';
import { connectPostgres } from '../../support/locks/connect-stores.js';
import { CertificateAuthority } from '../../support/servers/certificates.js';
import { freePort } from '../../support/servers/free-port.js';
import { PostgresServer } from '../../support/servers/postgres-server.js';
import { RedisServer } from '../../support/servers/redis-server.js';
import { forTest, openLocks, openRedis } from './open-locks.js';
import { onTestFinished } from '../../support/on-test-finished.js';

const host = '127.0.0.1';
const password = '50%,p@ss';
let redis: RedisServer;
let database: PostgresServer;
let url: string;

beforeAll(async () => {
  [redis, database] = await Promise.all([
    RedisServer.start({ args: ['--requirepass', password] }),
    PostgresServer.start(),
  ]);
  url = `redis://:${password}@${host}:${redis.port}`;
});
afterAll(() => Promise.all([redis?.stop(), database?.stop()]));

async function expectToReach(node: RedisNodeEntry, port: number): Promise<void> {
  const { store, logged } = await openRedis([node]);
  expect(await store.checkHealth()).toMatchObject({ status: 'up', nodes: [{ node: `${host}:${port}` }] });
  expect(logged).toEqual([]);
}

describe('A Redis', () => {
  it.each<[string, (port: number) => RedisNodeEntry]>([
    ['a URL in quotes', () => ` "${url}"\r\n`],
    ['a URL of Valkey', () => url.replace('redis', 'valkey')],
    ['a URL object', () => new URL(url)],
    ['{ url }', () => ({ url })],
    ['{ socket }', (port) => ({ socket: { host, port }, password })],
    ['{ connection }', (port) => ({ connection: { host, port, password } })],
    ['a port as text', (port) => ({ host, port: String(port), password })],
  ])('is reached by %s', (_, toNode) => expectToReach(toNode(redis.port), redis.port));

  it('with a self-signed certificate is reached by a URL with TLS options', async () => {
    const authority = await CertificateAuthority.create();
    onTestFinished(() => authority.remove());
    const { certFile, keyFile } = await authority.sign('server', `IP:${host}`);
    const port = await freePort();
    const files = ['--tls-cert-file', certFile, '--tls-key-file', keyFile, '--tls-auth-clients', 'no'];
    await forTest(RedisServer.start({ port, args: ['--port', '0', '--tls-port', String(port), ...files] }));
    const [secure, ca] = [`REDISS://${host}:${port}`, authority.own.cert];
    await expectToReach({ url: secure, tls: { ca } }, port);
    await expectToReach({ url: secure, socket: { ca } }, port);
    await expectToReach({ socket: { host, port, tls: true, ca } }, port);
  });
});

describe('The log', () => {
  it('names the store, its address and the namespace at startup', async () => {
    const log = jest.spyOn(Logger.prototype, 'log');
    onTestFinished(() => log.mockRestore());
    const options: DistributedLockModuleOptions = { nodes: [url], fallback: postgres(database.url), namespace: 'shop' };
    await forTest(NestFactory.createApplicationContext(DistributedLockModule.forRoot(options), { logger: false }));
    expect(log).toHaveBeenCalledWith(
      `Locks are stored in Redis ${host}:${redis.port} with PostgreSQL ${host}:${database.port}/postgres as the fallback, in the namespace shop`,
    );
  });
});

describe('The schema in a URL for Prisma', () => {
  it('is refused, unless it is `public` or there is a namespace', async () => {
    const warnings = async (query: string, namespace?: string): Promise<readonly string[]> =>
      (await openLocks((context) => connectPostgres(`${database.url}?${query}`, { ...context, namespace }))).logged;
    await expect(warnings('schema=staging')).rejects.toThrow(/Remove `schema`.*keeps all data.*`namespace`/);
    await expect(warnings('currentSchema=staging')).rejects.toThrow('Remove `currentSchema`');
    const connection = { url: database.url, schema: 'staging' };
    await expect(connectPostgres({ connection, mode: 'transaction' })).rejects.toThrow('Remove `schema`');
    expect(await warnings('schema=staging', 'staging')).toEqual([]);
    expect(await warnings('schema=public')).toEqual([]);
  });
});

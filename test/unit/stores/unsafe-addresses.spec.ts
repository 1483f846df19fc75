import { afterEach, describe, expect, it } from '@jest/globals';
import { toRedisNodes } from '../../../lib/cli/redis-nodes.js';
import { parseArguments } from '../../../lib/cli/usage.js';
import { DistributedLockModule } from '../../../lib/nest/distributed-lock.module.js';
import { MemoryStore } from '../../../lib/stores/memory.store.js';
import { parseConnection } from '../../../lib/stores/postgres/connection-address.js';
import { clientFactory } from '../../../lib/stores/postgres/session/pg-client.js';
import { checkNodes } from '../../../lib/stores/redis/connect-redis.js';
import { parseRedisUrl } from '../../../lib/stores/redis/node-address.js';
import type { RedisNodeEntry } from '../../../lib/stores/redis/redis-client.js';

// These tests only read options. Nothing connects.
const host = 'server.test';
const sentinel = { sentinels: [{ host }], name: 'locks' };
const address = { host, database: 'shop' };
const url = `postgres://${host}/shop`;

describe('A request for TLS', () => {
  const PLAIN_TEXT = 'would be sent as plain text';

  it.each<RedisNodeEntry>([
    `redis://${host}?ssl=true`,
    `redis://${host}?ssl=1`,
    `rediss://${host}?tls=`,
    { host, ssl: {} },
    { host, ca: 'certificate' },
    { host, url: `rediss://${host}` },
    { host, url: `"rediss://${host}"` },
    { host, socket: { tls: true } },
    { socket: { host, tls: true }, tls: undefined },
    { connection: { host, ssl: true } },
    { ...sentinel, tls: {} },
    { ...sentinel, enableTLSForSentinelMode: true, sentinelTLS: {} },
  ])('is refused if ioredis would ignore it: %j', (node) => {
    expect(() => checkNodes([node])).toThrow(PLAIN_TEXT);
  });

  it.each<RedisNodeEntry>([
    `redis://${host}?ssl=false`,
    `redis://${host}?tls=true`,
    `valkeys://${host}?ssl=true`,
    { url: `redis://${host}?ssl=true`, tls: {} },
    { socket: { host, tls: false, ca: 'certificate' } },
    { ...sentinel, tls: {}, enableTLSForSentinelMode: true },
  ])('is accepted for Redis if it takes effect, or is switched off: %j', (node) => {
    expect(checkNodes([node])).toHaveLength(1);
  });

  it('is refused by the command line if it would be ignored', async () => {
    expect(() => parseRedisUrl(`redis://${host}?ssl=true`)).toThrow(PLAIN_TEXT);
    const args = parseArguments(['ls', '--sentinel', 'locks'])!;
    const nodes = toRedisNodes(['redis://a.test', 'rediss://b.test'], args, undefined, () => undefined);
    await expect(nodes).rejects.toThrow('only the first URL');
  });

  it.each<unknown>([
    { ...address, extra: { ssl: true } },
    { ...address, dialectOptions: { ssl: { require: true } } },
    { ...address, driverOptions: { connection: { ssl: true } } },
    { ...address, sslmode: 'require' },
    { ...address, tls: {} },
    { ...address, url: `${url}?sslmode=verify-full` },
    { connectionString: `${url}?sslmode=disable`, ssl: true },
    `${url}?sslMode=require`,
    `${url}?sslaccept=strict`,
  ])('is refused if pg would ignore it: %j', async (connection) => {
    await expect(clientFactory(parseConnection(connection))).rejects.toThrow(PLAIN_TEXT);
  });

  it.each<[unknown, boolean]>([
    [{ ...address, ssl: true, extra: { ssl: true } }, true],
    [{ ...address, sslmode: 'disable' }, false],
    [{ ...address, ssl: false, extra: { ssl: false } }, false],
    [`${url}?sslmode=disable&sslaccept=strict`, false],
  ])('is accepted for PostgreSQL if it takes effect, or is switched off: %j', async (connection, usesTls) => {
    expect(Boolean((await clientFactory(parseConnection(connection)))().ssl)).toBe(usesTls);
  });
});

describe('An address from a variable that is not set', () => {
  const NO_SERVER = 'it names no server';
  afterEach(() => void delete process.env['PGHOST']);

  it.each<object>([
    { nodes: undefined },
    { nodes: [undefined] },
    { store: undefined },
    { nodes: ['redis://'] },
    { nodes: ['redis://?host='] },
    { nodes: [{ host: undefined, port: 7000 }] },
    { nodes: [{ host: '""' }] },
    { nodes: [{ url: '' }] },
    { nodes: [{ path: undefined }] },
    { nodes: [{ socket: { host: undefined, port: 7000 } }] },
    { nodes: [{ connection: undefined }] },
    { nodes: [{ connection: { host: '' } }] },
    { nodes: [{ sentinels: undefined, name: 'locks' }] },
    { nodes: [{ sentinels: [{ host: undefined, port: 26_379 }], name: 'locks' }] },
  ])('is refused instead of the local Redis: %o', (options) => {
    expect(() => DistributedLockModule.forRoot(options)).toThrow(NO_SERVER);
  });

  it.each<object>([
    {},
    { nodes: undefined, store: new MemoryStore() },
    { nodes: [{ host }], store: undefined, fallback: undefined },
    { nodes: [{ url: undefined, host }] },
    { nodes: [{ url: `redis://${host}`, host: undefined }] },
    { nodes: [{ port: 7000 }] },
    { nodes: [{ socket: { port: 7000 } }] },
    { nodes: [{ connection: { port: 7000 } }] },
  ])('is accepted beside another one, and so is none at all (%#)', (options) => {
    expect(() => DistributedLockModule.forRoot(options)).not.toThrow();
  });

  it.each<unknown>([
    { connectionString: undefined },
    { url: '' },
    { host: undefined, database: 'shop' },
    'postgres://app:secret@/shop',
  ])('is refused instead of the local PostgreSQL, unless PGHOST is set: %o', (connection) => {
    expect(() => parseConnection(connection)).toThrow(NO_SERVER);
    expect(() => parseConnection(connection)).not.toThrow('secret');
    process.env['PGHOST'] = host;
    expect(() => parseConnection(connection)).not.toThrow();
  });
});

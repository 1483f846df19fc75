import { afterAll, afterEach, beforeAll, describe, expect, it } from '@jest/globals';
import { Redis } from 'ioredis';
import { Redis as Redis5 } from 'ioredis5';
import { Redis as Valkey } from 'iovalkey';
import { LockBusyError } from '../../../../lib/common/errors.js';
import { LockManager } from '../../../../lib/manager/lock-manager.js';
import type { RenewalRequest } from '../../../../lib/stores/lock-store.js';
import { connectRedis } from '../../../../lib/stores/redis/connect-redis.js';
import type { RedisClient } from '../../../../lib/stores/redis/redis-client.js';
import { eventually } from '../../../support/eventually.js';
import { startRedisNodes, stopAll, type RedisServer } from '../../../support/servers/redis-server.js';

const TTL_MS = 600_000;
const HOST = '127.0.0.1';

let servers: RedisServer[];
let admins: Redis[];
const clients: RedisClient[] = [];

beforeAll(async () => {
  servers = await startRedisNodes(3);
  admins = servers.map(({ port }) => new Redis(port, HOST));
});
afterEach(() => {
  for (const client of clients.splice(0)) client.disconnect();
});
afterAll(async () => {
  for (const admin of admins ?? []) admin.disconnect();
  await stopAll(servers);
});

const fences = (key: string): Promise<number[]> =>
  Promise.all(admins.map(async (admin) => Number(await admin.get(`lock:{${key}}:fence`))));

/** A client whose commands return buffers. */
function buffered(port: number): RedisClient {
  const client = new Redis(port, HOST);
  const send =
    (command: string) =>
    (...args: (string | number)[]): Promise<unknown> =>
      client.callBuffer(command, args);
  return Object.assign(client, {
    eval: send('EVAL'),
    evalsha: send('EVALSHA'),
    scan: send('SCAN'),
  }) as unknown as RedisClient;
}

interface Settings {
  protocol?: 2 | 3;
  replyMapping?: 'legacy' | 'resp3';
  stringNumbers?: boolean;
  enableAutoPipelining?: boolean;
}

const ioredis6 =
  (options: Settings) =>
  (port: number): RedisClient =>
    new Redis(port, HOST, options);

describe.each<[string, (port: number) => RedisClient]>([
  ['ioredis 6 over RESP2', ioredis6({ protocol: 2 })],
  ['ioredis 6 over RESP2 with numbers as text', ioredis6({ protocol: 2, stringNumbers: true })],
  ['ioredis 6 over RESP3 with replies as in RESP2', ioredis6({ protocol: 3, replyMapping: 'legacy' })],
  ['ioredis 6 over RESP3 with replies of its own', ioredis6({ protocol: 3, replyMapping: 'resp3' })],
  ['ioredis 6 over RESP3 with numbers as text', ioredis6({ protocol: 3, stringNumbers: true })],
  ['ioredis 6 with automatic pipelines', ioredis6({ enableAutoPipelining: true })],
  ['ioredis 6 with buffers', buffered],
  ['ioredis 5 with numbers as text', (port) => new Redis5(port, HOST, { stringNumbers: true })],
  ['iovalkey with numbers as text', (port) => new Valkey(port, HOST, { stringNumbers: true })],
])('Locks through a client of %s', (_name, connect) => {
  it.each([
    ['one node', 1, 0],
    ['three nodes with a quarantine', 3, '20ms'],
  ] as const)('work on %s', async (_nodes, count, quarantine) => {
    const nodes = servers.slice(0, count).map(({ port }) => connect(port));
    clients.push(...nodes);
    await Promise.all(admins.map((admin) => admin.flushall()));
    const store = await connectRedis({ nodes, ttlMs: 20, nodeTimeout: '10s', quarantine });
    const locks = new LockManager(store);
    try {
      const up = { nodes: nodes.map(() => ({ state: 'up' })) };
      await eventually(async () => expect(await locks.health()).toMatchObject(up));
      const lock = await locks.acquire('a');
      expect(await fences('a')).toContain(lock.fencingToken);
      const error = (await locks.acquire('a').catch((thrown: unknown) => thrown)) as LockBusyError;
      expect(error).toBeInstanceOf(LockBusyError);
      expect(error.holder).toMatchObject({ pid: process.pid });
      expect(error.retryAfterMs).toBeGreaterThan(0);
      await lock.renew();

      const renewals = await Promise.all(
        [(await locks.inspect('a')).owner!, 'nobody'].map(
          (owner) =>
            new Promise((resolve, reject) => {
              const lease: RenewalRequest = {
                key: 'a',
                owner,
                renewals: 0,
                hasEnded: false,
                renewalAnswered: resolve,
                renewalFailed: reject,
              };
              store.renewMany!([lease, { ...lease, renewalAnswered: () => undefined }], TTL_MS);
            }),
        ),
      );
      expect(renewals).toEqual([true, false]);

      expect(await locks.inspect('a')).toMatchObject({ locked: true, fencingToken: lock.fencingToken });
      expect((await locks.list()).locks.map(({ key }) => key)).toEqual(['a']);
      const next = locks.acquire('a', { wait: '10m' });
      expect(await lock.release()).toBe(true);
      expect((await next).fencingToken).toBeGreaterThan(lock.fencingToken);
      expect(await (await next).release()).toBe(true);
    } finally {
      await locks.shutdown(1);
    }
  });
});

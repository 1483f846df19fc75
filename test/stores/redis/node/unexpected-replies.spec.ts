import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, it } from '@jest/globals';
import { Redis } from 'ioredis';
import { LockUnavailableError } from '../../../../lib/common/errors.js';
import { systemRuntime } from '../../../../lib/common/runtime.js';
import type { RenewalRequest, LockStore } from '../../../../lib/stores/lock-store.js';
import { connectRedis } from '../../../../lib/stores/redis/connect-redis.js';
import { createKeyScan } from '../../../../lib/stores/redis/node/key-scan.js';
import { findMissingPermissions } from '../../../../lib/stores/redis/node/server-probe.js';
import type { RedisClient } from '../../../../lib/stores/redis/redis-client.js';
import { AnsweringProxy } from '../../../support/proxies/answering-proxy.js';
import { eventually } from '../../../support/eventually.js';
import { startRedisNodes, stopAll, type RedisServer } from '../../../support/servers/redis-server.js';

const TTL_MS = 600_000;
const UNEXPECTED = /^(unexpected reply|its client is in a transaction|it does not speak|connection lost|not connected)/;

const REPLIES: [string, string][] = [
  ['OK', '+OK'],
  ['QUEUED', '+QUEUED'],
  ['the answer of a web server', 'HTTP/1.1 400 Bad Request\r\nContent-Length: 0\r\n'],
  ['an empty list', '*0'],
  ['nil', '$-1'],
  ['a huge number', ':9223372036854775807'],
  ['a negative number', ':-1'],
  ['a fraction', ',1.5'],
  ['NaN', ',nan'],
  ['a number as text', '$1\r\n0'],
  ['a list in a list', '*1\r\n*1\r\n:0'],
];

let servers: RedisServer[];
let admins: Redis[];
let keys = 0;

beforeAll(async () => {
  servers = await startRedisNodes(3);
  admins = servers.map(({ port }) => new Redis(port, '127.0.0.1'));
});
afterAll(async () => {
  for (const admin of admins ?? []) admin.disconnect();
  await stopAll(servers);
});

/** Records which locks the store reports as renewed or unclear. */
function leaseOf(key: string, owner: string): RenewalRequest & { outcomes: unknown[] } {
  const outcomes: unknown[] = [];
  const add = (outcome: unknown): void => void outcomes.push(outcome);
  return { key, owner, renewals: 0, hasEnded: false, outcomes, renewalAnswered: add, renewalFailed: add };
}

describe.each([
  ['one node', 1, 1],
  ['two of three nodes', 3, 2],
])('When a proxy answers for %s', (_name, nodes, answering) => {
  let proxies: AnsweringProxy[];
  let store: LockStore;
  let key: string;
  const answer = (reply: string | undefined): void => {
    for (const proxy of proxies.slice(0, answering)) proxy.reply = reply;
  };
  const holders = (of = key): Promise<(string | null)[]> =>
    Promise.all(admins.slice(0, nodes).map((admin) => admin.get(`lock:{${of}}`)));
  const unexpected = expect.objectContaining({
    causes: expect.arrayContaining([expect.objectContaining({ reason: expect.stringMatching(UNEXPECTED) })]),
  });

  beforeEach(async () => {
    key = `key:${++keys}`;
    proxies = await Promise.all(servers.slice(0, nodes).map(({ port }) => AnsweringProxy.start(port)));
    const urls = proxies.map(({ port }) => `redis://127.0.0.1:${port}`);
    store = await connectRedis({ nodes: urls, ttlMs: TTL_MS, nodeTimeout: '10s', quarantine: 0 });
  });
  afterEach(async () => {
    await store?.close!();
    await Promise.all(proxies.map((proxy) => proxy.close()));
  });

  describe.each(REPLIES)('with %s', (_reply, reply) => {
    it('an attempt fails, and a lock that the server granted is undone', async () => {
      answer(reply);
      const error = await store.acquire(key, 'x', TTL_MS).catch((thrown: unknown) => thrown);
      expect(error).toBeInstanceOf(LockUnavailableError);
      expect(error).toEqual(unexpected);
      answer(undefined);
      await eventually(async () => expect(new Set(await holders())).toEqual(new Set([null])));
      await eventually(() => expect(store.acquire(key, 'y', TTL_MS)).resolves.toMatchObject({ acquired: true }));
    });

    it('renewals and releases fail, because their outcome is unknown', async () => {
      const leases = [leaseOf(key, 'x'), leaseOf(`${key}/2`, 'x')];
      for (const lease of leases) await store.acquire(lease.key, lease.owner, TTL_MS);
      answer(reply);
      store.renewMany!(leases, TTL_MS);
      await eventually(() => expect(leases.map(({ outcomes }) => outcomes)).toEqual([[unexpected], [unexpected]]));
      await expect(store.renew(key, 'x', TTL_MS)).rejects.toEqual(unexpected);
      await expect(store.release(key, 'x')).rejects.toEqual(unexpected);
      await expect(store.inspect!(key)).rejects.toEqual(unexpected);
    });
  });

  it('all requests of a batch fail', async () => {
    answer('*2\r\n:1\r\n:1');
    const owners = ['a', 'b', 'c', 'd'];
    const attempts = owners.map((owner) => store.acquire(`${key}/${owner}`, owner, TTL_MS));
    for (const outcome of await Promise.allSettled(attempts)) expect(outcome).toMatchObject({ status: 'rejected' });
    answer(undefined);
    for (const owner of owners) {
      await eventually(async () => expect(new Set(await holders(`${key}/${owner}`))).toEqual(new Set([null])));
    }
  });
});

describe('When a proxy answers for one of three nodes', () => {
  it('the others grant the lock with their token, and the release frees it on all nodes', async () => {
    const proxy = await AnsweringProxy.start(servers[0]!.port);
    const nodes = [proxy, servers[1]!, servers[2]!].map(({ port }) => `redis://127.0.0.1:${port}`);
    const store = await connectRedis({ nodes, ttlMs: TTL_MS, nodeTimeout: '10s', quarantine: 0 });
    try {
      proxy.reply = ':9223372036854775807';
      const key = `key:${++keys}`;
      const result = await store.acquire(key, 'x', TTL_MS);
      expect(result).toMatchObject({ acquired: true });
      const fence = Number(await admins[1]!.get(`lock:{${key}}:fence`));
      expect(result).toEqual({ acquired: true, fencingToken: fence });
      expect(await store.release(key, 'x')).toBe(true);
      await eventually(async () => expect(await admins[0]!.get(`lock:{${key}}`)).toBeNull());
    } finally {
      await store.close!();
      await proxy.close();
    }
  });
});

describe('An unexpected reply', () => {
  it.each([['OK'], [null], [[]], [['0']], [['0', 'lock:{a}']], [['0', [null]]], [['next', []]], [[0, []]]])(
    'to SCAN rejects the list: %j',
    async (reply) => {
      const client = { status: 'ready', scan: async () => reply } as unknown as RedisClient;
      const scan = createKeyScan(client, '', systemRuntime.timers, () => ({ reason: 'not connected' }));
      await expect(scan('', '', 100)).rejects.toThrow('unexpected reply');
    },
  );

  it.each([['OK'], [null], [0]])('rejects the check of permissions: %j', async (reply) => {
    const server = { eval: async () => reply, evalsha: async () => reply };
    const permissions = findMissingPermissions(server, {
      isCluster: false,
      hasQuarantine: false,
      prefix: '',
      root: 'lock:',
    });
    await expect(permissions).rejects.toThrow('unexpected reply');
  });
});

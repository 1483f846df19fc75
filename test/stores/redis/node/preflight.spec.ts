import { afterAll, afterEach, beforeAll, describe, expect, it } from '@jest/globals';
import { Cluster, Redis } from 'ioredis';
import { LockOptionsError } from '../../../../lib/common/errors.js';
import { connectRedis } from '../../../../lib/stores/redis/connect-redis.js';
import { PROTOCOL_VERSION } from '../../../../lib/stores/support/protocol-version.js';
import { checkProtocol } from '../../../../lib/stores/redis/node/preflight.js';
import type { RedisNodeEntry } from '../../../../lib/stores/redis/redis-client.js';
import type { RedlockStore } from '../../../../lib/stores/redis/redlock.store.js';
import { eventually } from '../../../support/eventually.js';
import { bulk, FakeRedis } from '../../../support/proxies/fake-redis.js';
import { LEAST_RULES, setUser } from '../../../support/servers/least-user.js';
import { RedisCluster } from '../../../support/servers/redis-cluster.js';
import { startRedisNodes, stopAll, type RedisServer } from '../../../support/servers/redis-server.js';
import { TcpProxy } from '../../../support/proxies/tcp-proxy.js';

const TTL_MS = 30_000;

let servers: RedisServer[] = [];
let cluster: RedisCluster | undefined;
let logged: string[] = [];
const ends: (() => unknown)[] = [];

beforeAll(async () => {
  [servers, cluster] = await Promise.all([startRedisNodes(3), RedisCluster.start()]);
}, 60_000);
afterEach(async () => {
  for (const end of ends.splice(0).reverse()) await end();
  logged = [];
  await Promise.all(servers.map(async (server) => server.running || server.restart()));
});
afterAll(async () => {
  await Promise.all([stopAll(servers), cluster?.stop()]);
});

async function open(nodes: readonly RedisNodeEntry[], quarantine: number | undefined = 0): Promise<RedlockStore> {
  const log = (message: string): void => void logged.push(message);
  const store = await connectRedis({ nodes, ttlMs: TTL_MS, nodeTimeout: '5s', quarantine, log });
  ends.push(() => store.close());
  return store;
}

async function refusal(nodes: readonly RedisNodeEntry[]): Promise<LockOptionsError> {
  const error: unknown = await open(nodes).then(
    () => new Error('it was opened'),
    (reason: unknown) => reason,
  );
  expect(error).toBeInstanceOf(LockOptionsError);
  return error as LockOptionsError;
}

async function withAdmin<T>({ port }: { port: number }, work: (redis: Redis) => Promise<T>): Promise<T> {
  const redis = new Redis(port, '127.0.0.1');
  return work(redis).finally(() => redis.disconnect());
}

/** Counts the connections of the lock module to a server. */
async function connections(server: RedisServer): Promise<number> {
  const list = await withAdmin(server, (redis) => redis.call('CLIENT', 'LIST'));
  return String(list).split('name=nestjs-fenced-lock').length - 1;
}

function kept<C extends { disconnect(): void }>(client: C): C {
  ends.push(() => client.disconnect());
  return client;
}

/** Creates a user with the least permissions for locks, minus some commands. */
async function userWithout(server: RedisServer, ...rules: string[]): Promise<RedisNodeEntry> {
  const user = await setUser(server, [...LEAST_RULES, ...rules]);
  return { host: '127.0.0.1', port: server.port, ...user };
}

describe('A server that is listed twice', () => {
  it('is refused at startup, also with another address or database, and all connections are closed', async () => {
    const [one, other] = servers as [RedisServer, RedisServer];
    const proxy = await TcpProxy.start(one.port);
    ends.push(() => proxy.close());
    for (const again of [`${one.url}/1`, proxy.url(), { port: one.port, username: 'default' }]) {
      const error = await refusal([one.url, other.url, again]);
      expect(error.message).toMatch(/it leads to the same server as \S+:\d+, which would vote twice/);
    }
    await eventually(async () => expect([await connections(one), await connections(other)]).toEqual([0, 0]));
  });

  it('is refused if it is a Cluster, also with different start nodes', async () => {
    const [first, , last] = cluster!.addresses;
    const nodes = [kept(new Cluster([first!])), kept(new Cluster([last!])), servers[0]!.url];
    expect((await refusal(nodes)).message).toContain('same server as cluster of');
    expect(nodes.slice(0, 2).map((client) => (client as Cluster).status)).toEqual(['ready', 'ready']);
  });

  it('is logged if it is found later, and two votes of one server are no majority', async () => {
    const [one, other] = servers as [RedisServer, RedisServer];
    await one.kill();
    const proxy = await TcpProxy.start(one.port);
    ends.push(() => proxy.close());
    const store = await open([`${one.url}/1`, other.url, proxy.url()]);
    await one.restart();
    await eventually(() => expect(logged.join()).toContain('which would vote twice'));
    expect(await store.acquire('a', 'o', TTL_MS)).toMatchObject({ acquired: true });
    await other.kill();
    const outcome = await store.acquire('b', 'o', TTL_MS).catch((error: unknown) => error);
    expect(outcome).not.toMatchObject({ acquired: true });
  });

  it('is accepted if the server hides its run id', async () => {
    const [one, other] = servers as [RedisServer, RedisServer];
    const silent = await userWithout(one, '-info');
    await open([silent, other.url, { ...(silent as object), db: 0 }]);
    expect(logged).toEqual([]);
  });
});

describe('A user without the dangerous commands', () => {
  async function connect(options: object = {}, rules: string[] = []): Promise<RedlockStore> {
    const user = await setUser(servers[0]!, ['~*', '&*', '+@all', '-@dangerous', ...rules]);
    const nodes = [{ host: '127.0.0.1', port: servers[0]!.port, enableReadyCheck: false, ...user }];
    const store = await connectRedis({ nodes, ttlMs: TTL_MS, nodeTimeout: '5s', ...options });
    ends.push(() => store.close());
    return store;
  }

  it('is refused at startup, because only INFO shows a restart from a snapshot', async () => {
    await expect(connect()).rejects.toThrow(/`\+info`.*`quarantine: 0`/);
  });

  it.each([
    [{ quarantine: 0 }, []],
    [{ readOnly: true }, []],
    [{}, ['+info']],
  ])('is accepted with the options %j and the further rules %j', async (options, rules) => {
    expect(await (await connect(options, rules)).inspect('key')).toEqual({ locked: false });
  });
});

const WITHOUT_CLUSTER = ['~*', '&*', '+@all', '-cluster'];

const withHashTag = ({ port }: RedisServer) => ({ host: '127.0.0.1', port, keyPrefix: '{app}:' });

describe('The primary of a Cluster with one shard and a replica, with a hash tag in the prefix,', () => {
  let shard: RedisCluster | undefined;
  beforeAll(async () => void (shard = await RedisCluster.start({ primaries: 1, replicas: true })));
  afterAll(() => shard?.stop());

  it.each([
    ['all rights', ['~*', '&*', '+@all']],
    ['no right to CLUSTER', WITHOUT_CLUSTER],
    ['no right to CLUSTER or to keys without the prefix', ['~{app}:*', '&*', '+@all', '-cluster']],
  ])('grants locks to a user with %s', async (rights, rules) => {
    const primary = shard!.servers[0]!;
    const store = await open([{ ...withHashTag(primary), ...(await setUser(primary, rules)) }]);
    expect(await store.acquire(rights, 'o', TTL_MS)).toMatchObject({ acquired: true });
  });
});

describe('Members of a Cluster as nodes of their own', () => {
  it('are refused at startup with MOVED as the reason', async () => {
    const urls = cluster!.servers.map(({ url }) => url);
    for (const nodes of [urls, [urls[0]!], [urls[0]!, servers[0]!.url, servers[1]!.url]]) {
      const error = await refusal(nodes);
      expect(error).toMatchObject({ option: 'nodes', value: new URL(urls[0]!).host });
      expect(error.message).toMatch(/MOVED: this server is a member of a Cluster.*new Cluster/);
    }
  });

  it('are refused also if a hash tag in the prefix puts all keys into one of their slots', async () => {
    for (const { port } of cluster!.servers) {
      expect((await refusal([{ host: '127.0.0.1', port, keyPrefix: '{app}:' }])).message).toContain('MOVED');
    }
  });

  it('are refused with a hash tag also if the user may not run CLUSTER, but may read keys of other shards', async () => {
    for (const server of cluster!.servers) {
      const user = await setUser(server, WITHOUT_CLUSTER);
      expect((await refusal([{ ...withHashTag(server), ...user }])).message).toContain('MOVED');
    }
  });

  it('are refused also if the user may not run INFO', async () => {
    const [member] = cluster!.servers;
    expect((await refusal([await userWithout(member!, '-info')])).message).toContain('MOVED');
  });

  it('fail attempts with MOVED as the reason if they were unreachable at startup', async () => {
    const proxy = await TcpProxy.start(cluster!.servers[0]!.port);
    ends.push(() => proxy.close());
    proxy.cut();
    const store = await open([proxy.url()]);
    await proxy.pass();
    await eventually(() => expect(logged.join()).toMatch(/MOVED.*member of a Cluster/));
    await expect(store.acquire('a', 'o', TTL_MS)).rejects.toMatchObject({
      code: 'LOCK_UNAVAILABLE',
      causes: [
        // A call with `wait` fails immediately.
        {
          node: `127.0.0.1:${proxy.port}`,
          reason: expect.stringMatching(/^MOVED.*member of a Cluster/),
          permanent: true,
        },
      ],
    });
  });
});

describe('The Redis version', () => {
  const INFO = (version: string): string => `# Server\r\nredis_version:${version}\r\nrun_id:${'0'.repeat(40)}\r\n`;

  async function ofVersion(version: string, probe: string | undefined = '*0'): Promise<FakeRedis> {
    const fake = await FakeRedis.start(([name = '']) => {
      if (/^info$/i.test(name)) return bulk(INFO(version));
      if (/^hello$/i.test(name)) return "-ERR unknown command 'HELLO'";
      return /^eval/i.test(name) ? probe : '+OK';
    });
    ends.push(() => fake.stop());
    return fake;
  }

  it.each(['6.0.16', '5.0.14', '3.2.100'])('%s is refused at startup', async (version) => {
    const fake = await ofVersion(version);
    expect((await refusal([fake.url])).message).toContain(`it runs Redis ${version}, and locks need 6.2 or later`);
  });

  it.each(['6.2.0', '7.0.15', '8.4.1', '10.0.0'])('%s is accepted', async (version) => {
    await open([(await ofVersion(version)).url]);
    expect(logged).toEqual([]);
  });

  it('is accepted if several servers hide their run id by the same zeros', async () => {
    const fakes = await Promise.all([1, 2, 3].map(() => ofVersion('7.0.15')));
    await open(fakes.map(({ url }) => url));
    expect(logged).toEqual([]);
  });

  it('is accepted if the server hides it', async () => {
    await open([(await ofVersion('')).url]);
    expect(logged).toEqual([]);
  });

  it('does not block startup if the server stops answering after it', async () => {
    const fake = await FakeRedis.start(([name = '']) => {
      if (/^info$/i.test(name)) return bulk(INFO('7.0.15'));
      return /^hello$/i.test(name) ? "-ERR unknown command 'HELLO'" : undefined;
    });
    ends.push(() => fake.stop());
    // A client of the lock module would wait for the rest of the handshake.
    const client = kept(new Redis(fake.url, { protocol: 2, disableClientInfo: true }));
    await open([client]);
  });
});

describe('The preflight check', () => {
  it('sends no commands after startup, and leaves only the roster, the marker and the origin behind', async () => {
    const [one] = servers as [RedisServer];
    await withAdmin(one, (redis) => redis.flushall());
    const store = await open([one.url]);
    expect(await withAdmin(one, (redis) => redis.keys('*'))).toEqual(
      expect.arrayOf(expect.stringMatching(/^lock:(roster|marker|origin)$/)),
    );
    await withAdmin(one, (redis) => redis.config('RESETSTAT'));
    for (let round = 0; round < 50; round++) {
      await store.acquire(`key:${round}`, 'o', TTL_MS);
      await store.release(`key:${round}`, 'o');
    }
    const stats = await withAdmin(one, (redis) => redis.info('commandstats'));
    expect(stats).toContain('cmdstat_evalsha:calls=100,');
    expect(stats).not.toMatch(/cmdstat_(eval|publish):/);
  });

  it('does not change the marker of a node', async () => {
    const [one, other, third] = servers as [RedisServer, RedisServer, RedisServer];
    await withAdmin(one, (redis) => redis.set('lock:marker', '1'));
    await open([one.url, other.url, third.url], TTL_MS / 1000);
    expect(await withAdmin(one, (redis) => redis.get('lock:marker'))).toBe('1');
    expect(await withAdmin(one, (redis) => redis.pttl('lock:marker'))).toBe(-1);
  });
});

describe('A user without permission for', () => {
  const COMMANDS = ['eval', 'evalsha', 'set', 'get', 'del', 'pttl', 'pexpire', 'time'];

  it.each(COMMANDS)('%s gets no lock and an error with this command, and no keys are left behind', async (command) => {
    const [one] = servers as [RedisServer];
    const store = await open([await userWithout(one, `-${command}`)]);
    const error = `NOPERM its user may not use ${command.toUpperCase()}`;
    expect(logged).toEqual([`Redis node 127.0.0.1:${one.port} grants no locks: ${error}.`]);
    await expect(store.acquire('lacking', 'o', TTL_MS)).rejects.toMatchObject({
      causes: [{ reason: error, permanent: true }],
    });
    await expect(store.acquire('lacking', 'o', TTL_MS, { joinsQueue: true })).rejects.toThrow(error);
    expect(await store.checkHealth()).toMatchObject({ status: 'down', nodes: [{ state: 'down', reason: error }] });
    expect(await withAdmin(one, (redis) => redis.exists('lock:{lacking}', 'lock:{lacking}:fence'))).toBe(0);
  });

  it('the keys gets no lock', async () => {
    const [one] = servers as [RedisServer];
    const store = await open([await userWithout(one, 'resetkeys', '~other:*')]);
    await expect(store.acquire('lacking', 'o', TTL_MS)).rejects.toThrow('may not use keys such as lock:*');
  });

  it('several commands gets an error with all of them, and locks after the permission is granted', async () => {
    const [one] = servers as [RedisServer];
    const store = await open([await userWithout(one, '-del', '-pexpire')]);
    await expect(store.acquire('mended', 'o', TTL_MS)).rejects.toThrow('may not use DEL, PEXPIRE');
    await userWithout(one);
    await eventually(async () => {
      expect(await store.acquire('mended', 'o', TTL_MS)).toMatchObject({ acquired: true });
    });
    expect(await store.release('mended', 'o')).toBe(true);
  });

  it('a command that was allowed at startup gets an error with this command', async () => {
    const [one] = servers as [RedisServer];
    const store = await open([await userWithout(one)]);
    await userWithout(one, '-pttl');
    await store.acquire('later', 'o', TTL_MS);
    // The error of the server does not contain the command.
    await expect(store.acquire('later', 'p', TTL_MS)).rejects.toMatchObject({
      causes: [{ reason: expect.stringMatching(/^NOPERM .*command/) }],
    });
    await eventually(async () => {
      await store.acquire('later', 'p', TTL_MS).catch(() => undefined);
      await expect(store.acquire('later', 'p', TTL_MS)).rejects.toThrow('NOPERM its user may not use PTTL');
    });
  });

  it('a command on one of three nodes gets locks from the others', async () => {
    const [one, other, third] = servers as [RedisServer, RedisServer, RedisServer];
    const store = await open([await userWithout(one, '-pexpire'), other.url, third.url]);
    expect(await store.acquire('majority', 'o', TTL_MS)).toMatchObject({ acquired: true });
    expect(await store.renew('majority', 'o', TTL_MS)).toBe(true);
    expect(await store.release('majority', 'o')).toBe(true);
  });

  it('a command on one server of a Cluster gets no lock', async () => {
    const last = cluster!.servers.at(-1)!;
    const user = await setUser(last, [...LEAST_RULES, '-pexpire']);
    for (const server of cluster!.servers.slice(0, -1)) await setUser(server, LEAST_RULES);
    const store = await open([kept(new Cluster(cluster!.addresses, { redisOptions: user }))]);
    await expect(store.acquire('lacking', 'o', TTL_MS)).rejects.toThrow('NOPERM its user may not use PEXPIRE');
  });

  it.each([
    ['-publish', 'PUBLISH'],
    ['resetchannels', 'PUBLISH'],
  ])('channels, by %s, gets locks and a warning', async (rule, named) => {
    const [one] = servers as [RedisServer];
    const store = await open([await userWithout(one, rule)]);
    expect(logged).toEqual([expect.stringMatching(new RegExp(`cannot notify callers that wait .*NOPERM.*${named}`))]);
    expect(await store.acquire(rule, 'o', TTL_MS)).toMatchObject({ acquired: true });
    expect(await store.release(rule, 'o')).toBe(true);
  });

  it('subscribe gets one warning when it waits', async () => {
    const [one] = servers as [RedisServer];
    const store = await open([await userWithout(one, '-subscribe')]);
    for (const key of ['a', 'b']) ends.push(store.onRelease(key, () => undefined));
    await eventually(() => expect(logged).toHaveLength(1));
    expect(logged[0]).toMatch(/cannot notify callers that wait .*NOPERM.*'subscribe'/);
  });

  it.each(['scan', 'info', 'script|load', 'client|setname', 'cluster|slots', 'unsubscribe'])(
    '%s gets locks without a warning',
    async (command) => {
      const [one] = servers as [RedisServer];
      const store = await open([await userWithout(one, `-${command}`)]);
      expect(await store.acquire(command, 'o', TTL_MS)).toMatchObject({ acquired: true });
      expect(await store.renew(command, 'o', TTL_MS)).toBe(true);
      expect(await store.release(command, 'o')).toBe(true);
      expect(logged).toEqual([]);
    },
  );
});

describe('A server that other versions of the module use', () => {
  const PROTOCOL = 'lock:protocol';

  it('records the protocol version only without a roll call, and accepts the previous and the next one', async () => {
    const [server] = servers as [RedisServer];
    await withAdmin(server, async (redis) => {
      await redis.del(PROTOCOL);
      await open([server.url]);
      expect(await redis.get(PROTOCOL)).toBeNull();
      await open(servers.slice(0, 3).map(({ url }) => url));
      expect(await redis.get(PROTOCOL)).toBe(String(PROTOCOL_VERSION));
      expect(await checkProtocol(redis, 'lock:', false, PROTOCOL_VERSION + 1)).toBe(PROTOCOL_VERSION);
      expect(await redis.get(PROTOCOL)).toBe(String(PROTOCOL_VERSION + 1));
      await open([server.url]);
      expect(await redis.get(PROTOCOL)).toBe(String(PROTOCOL_VERSION + 1));
      await redis.del(PROTOCOL);
    });
  });

  it('is refused at startup if the versions are not consecutive', async () => {
    const [server] = servers as [RedisServer];
    await withAdmin(server, async (redis) => {
      await redis.set(PROTOCOL, PROTOCOL_VERSION + 2);
      expect((await refusal([server.url])).message).toContain('delete the key lock:protocol');
      expect(await redis.get(PROTOCOL)).toBe(String(PROTOCOL_VERSION + 2));
      expect(await checkProtocol(redis, 'lock:', false, PROTOCOL_VERSION + 4)).toBe(PROTOCOL_VERSION + 2);
      await redis.del(PROTOCOL);
    });
  });
});

import { hash, randomBytes } from 'node:crypto';
import { describe, expect, it } from '@jest/globals';
import { Redis } from 'ioredis';
import type { LockUnavailableError } from '../../../../lib/common/errors.js';
import { LockManager } from '../../../../lib/manager/lock-manager.js';
import { connectRedis } from '../../../../lib/stores/redis/connect-redis.js';
import type { RedisStoreOptions } from '../../../../lib/stores/redis/open-redlock.js';
import type { RedisNodeEntry } from '../../../../lib/stores/redis/redis-client.js';
import type { RedlockStore } from '../../../../lib/stores/redis/redlock.store.js';
import { OWN_CONNECTIONS } from '../../../support/clients/node-redis.js';
import { on } from '../../../support/clients/on-redis.js';
import { eventually } from '../../../support/eventually.js';
import { onTestFinished } from '../../../support/on-test-finished.js';
import { PHRASES } from '../../../support/phrases.js';
import { RewritingProxy } from '../../../support/proxies/rewriting-proxy.js';
import { TcpProxy } from '../../../support/proxies/tcp-proxy.js';
import { LEAST_RULES } from '../../../support/servers/least-user.js';
import { RedisReplicas, whenReplicated } from '../../../support/servers/redis-replicas.js';
import { RedisSentinel } from '../../../support/servers/redis-sentinel.js';
import { endQuarantine, RedisServer, type RedisServerOptions } from '../../../support/servers/redis-server.js';

/** No pause ends during a test, unless that sets its own ttl. */
const TTL_MS = 600_000;
const MAY_LACK_WRITES = /may lack the latest writes\. It grants no locks for 10 min/;
const IS_EMPTIED = new RegExp(`^${PHRASES.dataLoss}: Redis node .* It grants no locks for 10 min`);

interface Instance {
  readonly store: RedlockStore;
  /** The lines of its log, without those about connections and replicas. */
  reports(): string[];
  /** Asks for a new key as soon as the server answers. */
  ask(): Promise<'granted' | 'paused'>;
}

async function start(options?: RedisServerOptions): Promise<RedisServer> {
  const server = await RedisServer.start(options);
  onTestFinished(() => server.stop());
  return server;
}

async function open(node: RedisNodeEntry, options: Partial<RedisStoreOptions> = {}): Promise<Instance> {
  const lines: string[] = [];
  const log = (line: string): void => void lines.push(line);
  const store = await connectRedis({ nodes: [node], ttlMs: TTL_MS, nodeTimeout: '10s', log, ...options });
  onTestFinished(() => store.close());
  const ask = (): Promise<'granted' | 'paused'> =>
    store.acquire(randomBytes(8).toString('hex'), 'owner', TTL_MS).then(
      () => 'granted',
      (error: LockUnavailableError) => (error.causes[0]?.untilMs ? 'paused' : Promise.reject(error)),
    );
  return {
    store,
    reports: () => lines.filter((line) => /\bdata\b|latest writes|quarantine/.test(line)),
    ask: () => eventually(ask),
  };
}

const flush = (server: RedisServer): Promise<unknown> => on(server, (redis) => redis.flushdb());

async function crashWithSnapshot(server: RedisServer): Promise<void> {
  await on(server, (redis) => redis.save());
  await server.restart();
}

const LOSSES = [
  ['a flush', flush, IS_EMPTIED],
  ['a restart without data', (server: RedisServer) => server.restart(), IS_EMPTIED],
  ['a restart from a snapshot', crashWithSnapshot, MAY_LACK_WRITES],
] as const;

it("The holder of a lock that outlasts the pause learns of its loss right after a restart, if it can't reclaim the lock", async () => {
  const server = await start();
  const { store } = await open(server.url);
  const lock = await new LockManager(store, { log: { warn: () => undefined } }).acquire('a', {
    ttl: '1d',
    mode: 'shared',
  });
  await server.restart();
  await eventually(() => expect(lock.signal.reason).toMatchObject({ reason: 'taken' }));
});

describe.each(LOSSES)('After %s, one Redis', (_, lose, report) => {
  it.each(OWN_CONNECTIONS)('pauses for all instances, which report it once: %s', async (_client, toEntry) => {
    const server = await start();
    const earlier = await open(toEntry(server.url));
    expect(await earlier.ask()).toBe('granted');
    await lose(server);
    expect(new Set(await Promise.all(Array.from({ length: 200 }, () => earlier.ask())))).toEqual(new Set(['paused']));
    await expect(earlier.store.isDone('import', 'today')).rejects.toMatchObject({
      causes: [{ reason: expect.stringContaining('in quarantine') }],
    });
    const later = await open(toEntry(server.url));
    expect(await later.ask()).toBe('paused');
    expect(earlier.reports()).toEqual([expect.stringMatching(report)]);
    expect(later.reports()).toEqual([expect.stringContaining(PHRASES.startedWithoutData)]);
  });

  it('grants locks again after the ttl, and pauses anew after the next loss', async () => {
    const server = await start();
    const instance = await open(server.url, { ttlMs: 1500 });
    for (const round of [1, 2]) {
      await lose(server);
      const since = performance.now();
      await eventually(async () => expect(await instance.ask()).toBe('granted'));
      expect(performance.now() - since).toBeGreaterThan(1000);
      expect(instance.reports()).toHaveLength(round);
    }
  });

  it('grants locks at once if all instances have restarted too', async () => {
    const server = await start();
    await (await open(server.url)).store.close();
    await lose(server);
    const instance = await open(server.url);
    expect([await instance.ask(), instance.reports()]).toEqual(['granted', []]);
  });

  it('pauses when an earlier instance returns, although a new one came first', async () => {
    const server = await start();
    const proxy = await TcpProxy.start(server.port);
    onTestFinished(() => proxy.close());
    const earlier = await open(proxy.url());
    proxy.cut();
    await lose(server);
    const later = await open(server.url);
    expect(await later.ask()).toBe('granted');
    await proxy.pass();
    expect([await earlier.ask(), await later.ask()]).toEqual(['paused', 'paused']);
    expect(earlier.reports()).toEqual([expect.stringMatching(report)]);
  });

  it('does not pause again for an instance that notices it late', async () => {
    const server = await start();
    const proxy = await TcpProxy.start(server.port);
    onTestFinished(() => proxy.close());
    const [prompt, late] = [await open(server.url, { ttlMs: 1000 }), await open(proxy.url(), { ttlMs: 1000 })];
    proxy.cut();
    await lose(server);
    await eventually(async () => expect(await prompt.ask()).toBe('granted'));
    await proxy.pass();
    expect([await late.ask(), await prompt.ask()]).toEqual(['granted', 'granted']);
  });

  it('pauses for a user with only the documented permissions', async () => {
    const server = await start({ args: ['--user', 'least', 'on', '>secret', ...LEAST_RULES] });
    const instance = await open(`redis://least:secret@127.0.0.1:${server.port}`);
    await lose(server);
    expect(await instance.ask()).toBe('paused');
    const refusals = (await on(server, (redis) => redis.acl('LOG'))) as unknown[][];
    // Since Redis 7.2, the log also has the optional greeting of ioredis.
    expect(refusals.filter((entry) => !entry.includes('client|setinfo'))).toEqual([]);
  });

  it('grants locks with `quarantine: 0`', async () => {
    const server = await start();
    const instance = await open(server.url, { quarantine: 0 });
    await lose(server);
    expect(await instance.ask()).toBe('granted');
  });
});

describe('A server that is empty at the first start', () => {
  it('pauses for the time of `quarantine`, if that is given', async () => {
    const { store } = await open((await start()).url, { quarantine: '1d' });
    const [{ untilMs } = {}] = (await store.checkHealth()).nodes;
    expect(untilMs).toBeGreaterThan(Date.now() + 2 * TTL_MS);
  });

  it('pauses as one of three nodes', async () => {
    const servers = await Promise.all([start(), start(), start()]);
    expect(await (await open('', { nodes: servers.map(({ url }) => url) })).ask()).toBe('paused');
  });
});

describe('One Redis', () => {
  it('pauses for new instances as soon as a holder has missed its lock', async () => {
    const server = await start();
    const holder = await open(server.url);
    await holder.store.acquire('export', 'holder', TTL_MS);
    await flush(server);
    expect(await holder.store.renew('export', 'holder', TTL_MS)).toBe(false);
    await eventually(() => expect(holder.reports()).toHaveLength(1));
    expect(await (await open(server.url)).ask()).toBe('paused');
  });

  it('pauses after a restart from a snapshot, also if the instance has missed an earlier flush', async () => {
    const server = await start();
    const [idle, busy] = [await open(server.url, { ttlMs: 1500 }), await open(server.url, { ttlMs: 1500 })];
    await flush(server);
    await eventually(async () => expect(await busy.ask()).toBe('granted'));
    await busy.store.close();
    const since = performance.now();
    await crashWithSnapshot(server);
    await eventually(async () => expect(await idle.ask()).toBe('granted'));
    expect(performance.now() - since).toBeGreaterThan(1400);
  });

  it("refuses a request that the application's client sends again before it is ready", async () => {
    const server = await start();
    const client = new Redis(server.url).on('error', () => undefined);
    onTestFinished(() => client.disconnect());
    // With its text, a script also runs on a server that has not loaded it.
    const texts = new Map<string, string>();
    Object.assign(client, {
      script: async (_: 'LOAD', text: string) => texts.set(hash('sha1', text), text),
      evalsha: (sha: string, ...rest: [number]) => client.eval(texts.get(sha) ?? 'return {}', ...rest),
    });
    const { store } = await open(client);
    await on(server, (redis) => redis.save());
    server.freeze();
    const attempt = store.acquire('export', 'second', TTL_MS);
    await Promise.all([
      server.restart(),
      expect(attempt).rejects.toMatchObject({ causes: [{ untilMs: expect.any(Number) }] }),
    ]);
  });

  it('sends one command for each lock, and warns of no long lock', async () => {
    const server = await start();
    const instance = await open(server.url, { ttlMs: 1000 });
    // The first long lock extends the entry in the roster.
    await instance.ask();
    await on(server, (redis) => redis.config('RESETSTAT'));
    for (let round = 0; round < 20; round++) await instance.ask();
    const stats = await on(server, (redis) => redis.info('commandstats'));
    expect(stats.match(/cmdstat_eval\w*:calls=\d+/g)).toEqual(['cmdstat_evalsha:calls=20']);
    expect(instance.reports()).toEqual([]);
  });

  it('does not pause after a reconnect through a proxy whose run id changes', async () => {
    const server = await start();
    const proxy = await RewritingProxy.start(server.port);
    onTestFinished(() => proxy.close());
    proxy.rewrite = (reply) =>
      Buffer.from(reply.toString().replace(/run_id:\w{40}/, `run_id:${randomBytes(20).toString('hex')}`));
    const instance = await open(`redis://127.0.0.1:${proxy.port}`);
    await on(server, (redis) => redis.call('CLIENT', 'KILL', 'TYPE', 'normal'));
    expect([await instance.ask(), instance.reports()]).toEqual(['granted', []]);
  });

  it('pauses without INFO only if it was emptied', async () => {
    const server = await start({ args: ['--rename-command', 'INFO', ''] });
    const instance = await open({ host: '127.0.0.1', port: server.port, enableReadyCheck: false });
    await on(server, (redis) => redis.save(), { enableReadyCheck: false });
    await server.restart();
    expect(await instance.ask()).toBe('granted');
    await on(server, (redis) => redis.flushdb(), { enableReadyCheck: false });
    expect(await instance.ask()).toBe('paused');
  });
});

describe('A Redis with an append-only file', () => {
  it.each(OWN_CONNECTIONS)('restarts without a pause if it saves each write: %s', async (_, toEntry) => {
    const server = await start({ appendonly: true });
    const instance = await open(toEntry(server.url));
    for (let round = 0; round < 2; round++) {
      expect(await instance.ask()).toBe('granted');
      await server.restart();
    }
    expect([await instance.ask(), instance.reports()]).toEqual(['granted', []]);
    await flush(server);
    expect(await instance.ask()).toBe('paused');
  });

  it.each([
    ['saves once a second', ['--appendfsync', 'everysec']],
    ['does not save during a rewrite', ['--no-appendfsync-on-rewrite', 'yes']],
    ['forbids CONFIG', ['--rename-command', 'CONFIG', '']],
  ])('pauses after a restart if it %s', async (_, args) => {
    const server = await start({ appendonly: true, args });
    const instance = await open(server.url);
    await instance.ask();
    await server.restart();
    expect(await instance.ask()).toBe('paused');
  });
});

describe('A promotion', () => {
  async function startGroup(): Promise<RedisReplicas> {
    const group = await RedisReplicas.start();
    onTestFinished(() => group.stop());
    return group;
  }

  it.each([
    [0, 'paused', [expect.stringMatching(MAY_LACK_WRITES)]],
    [1, 'granted', []],
  ])('behind one address with `replicas: %i` leaves the next lock %s', async (replicas, outcome, reports) => {
    const group = await startGroup();
    const instance = await open(group.url, { replicas });
    await whenReplicated(group.primary);
    await group.switchOver();
    expect([await instance.ask(), instance.reports()]).toEqual([outcome, reports]);
  });

  it('is told from a restart of the primary, which pauses also with `replicas`', async () => {
    const group = await startGroup();
    const instance = await open(group.url, { replicas: 1 });
    await crashWithSnapshot(group.primary);
    expect(await instance.ask()).toBe('paused');
  });

  it('by Sentinel pauses locks', async () => {
    const sentinel = await RedisSentinel.start();
    onTestFinished(() => sentinel.stop());
    const instance = await open(sentinel.options);
    await sentinel.failOver();
    await sentinel.waitForAnnouncement();
    await eventually(async () => expect(await instance.ask()).toBe('paused'));
    expect(instance.reports()).toEqual([expect.stringMatching(MAY_LACK_WRITES)]);
  });
});

it('One of three nodes that restarts from a snapshot goes into quarantine', async () => {
  const servers = await Promise.all([start(), start(), start()]);
  await endQuarantine(servers);
  const instance = await open('', { nodes: servers.map(({ url }) => url) });
  await crashWithSnapshot(servers[0]);
  await eventually(() => expect(instance.reports()).toEqual([expect.stringMatching(MAY_LACK_WRITES)]));
  expect((await instance.store.checkHealth()).nodes.map(({ state }) => state)).toEqual(['quarantine', 'up', 'up']);
  expect(await instance.ask()).toBe('granted');
});

import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { inspect } from 'node:util';
import { systemRuntime } from '../../../lib/common/runtime.js';
import { connectRedis } from '../../../lib/stores/redis/connect-redis.js';
import { lockName, probeName, pushKeyNames, rootOf } from '../../../lib/stores/redis/node/key-names.js';
import type { NodeRequest, NodeVerb } from '../../../lib/stores/redis/node/lock-node.js';
import { adaptNodeRedis } from '../../../lib/stores/redis/node/node-redis-client.js';
import { RedisNode } from '../../../lib/stores/redis/node/redis-node.js';
import { isNodeRedisClient, type RedisClient, type RedisNodeEntry } from '../../../lib/stores/redis/redis-client.js';
import type { RedlockStore } from '../../../lib/stores/redis/redlock.store.js';
import { eventually } from '../../support/eventually.js';
import { LEAST_RULES, setUser } from '../../support/servers/least-user.js';
import { on } from '../../support/clients/on-redis.js';
import { onTestFinished } from '../../support/on-test-finished.js';
import { RedisCluster } from '../../support/servers/redis-cluster.js';
import { SYNC_AT_ONCE, whenLinked } from '../../support/servers/redis-replicas.js';
import { stopAll, type RedisServer } from '../../support/servers/redis-server.js';
import { allIfThorough } from '../../support/thorough.mjs';
import { ask } from '../../unit/stores/redis/promised.js';
import { addServer, CLIENTS, SlotMove, STEADY } from './slot-moves.js';

const TTL_MS = 600_000;
const TIMEOUT_MS = 20_000;
/** The commands in the manual, for any key prefix. */
const RULES = [...LEAST_RULES, '~*', '&*', '+wait', '+asking'];
/** Which of these comes last depends on the servers that the client has tried. */
const REDIRECTION = /TRYAGAIN|ASK|MOVED/;
/** Logs have a fixed time limit, which the redirections can use up on a busy machine. */
const LOG_TIMEOUT = /no answer within 1000 ms/;
const TOKEN = Date.now() * 1000;

let cluster: RedisCluster;
/** The first shard has all slots at the start. */
let first: RedisServer;
let second: RedisServer;
let secondReplica: RedisServer;

beforeAll(async () => {
  cluster = await RedisCluster.start({ primaries: 1, replicas: true, args: [...STEADY, ...SYNC_AT_ONCE] });
  first = cluster.servers[0]!;
  second = await addServer(first, SYNC_AT_ONCE);
  secondReplica = await addServer(second, SYNC_AT_ONCE);
  const id = await on(second, (redis) => redis.cluster('MYID'));
  await on(secondReplica, (redis) => redis.cluster('REPLICATE', id));
  await whenLinked(secondReplica);
  await Promise.all([...cluster.servers, second, secondReplica].map((server) => setUser(server, RULES)));
});
afterAll(() => stopAll([...(cluster?.servers ?? [])], second, secondReplica));

type Step = Partial<NodeRequest> & { readonly verb: NodeVerb };
const take: Step = { verb: 'acquire' };
const share = (owner: string): Step => ({ verb: 'share', owner });
const wait = (owner: string, previousOwner?: string): Step => ({
  verb: 'queue',
  owner,
  queuePlace: { secret: 's', previousOwner },
});
const announce = (owner: string): Step => ({ verb: 'announceWriter', owner });
const release: Step = { verb: 'release', ttlMs: 0 };

/** For each script: the requests that prepare a key, and last the one to check. */
const SCENARIOS: Record<Exclude<NodeVerb, 'ping'>, Step[][]> = {
  acquire: [[take, { ...take, owner: 'b/1' }]],
  queue: [
    [take, wait('b/1')],
    [take, wait('b/1'), wait('c/1'), release, wait('b/2', 'b/1')],
  ],
  leave: [
    [take, wait('b/1'), wait('c/1'), { verb: 'leave', owner: 'b/1' }],
    [take, wait('b/1'), wait('c/1'), release, { verb: 'leave', owner: 'b/1' }],
  ],
  release: [
    [take, release],
    [take, wait('b/1'), release],
    [take, wait('b/1'), { verb: 'release' }],
    [take, { ...release, alwaysPublishes: true }],
  ],
  transfer: [[take, { verb: 'transfer', newOwner: 'b/1' }]],
  renew: [[take, { verb: 'renew' }]],
  repair: [[take, { verb: 'repair' }]],
  raiseFence: [[take, { verb: 'raiseFence', minToken: TOKEN + 5 }]],
  markDone: [[take, { verb: 'markDone' }]],
  isDone: [[take, { verb: 'markDone' }, { verb: 'isDone' }]],
  inspect: [[take, { verb: 'inspect' }]],
  undo: [
    [take, { verb: 'undo' }],
    [share('a/1'), share('b/1'), { verb: 'undo' }],
  ],
  share: [[share('a/1'), share('b/1')]],
  renewShared: [[share('a/1'), { verb: 'renewShared' }]],
  unshare: [
    [share('a/1'), share('b/1'), { verb: 'unshare' }],
    [share('a/1'), wait('b/1'), { verb: 'unshare' }],
  ],
  announceWriter: [[share('a/1'), announce('b/1')]],
  withdrawWriter: [
    [share('a/1'), announce('b/1'), { verb: 'withdrawWriter', owner: 'b/1' }],
    [share('a/1'), announce('b/1'), announce('c/1'), { verb: 'withdrawWriter', owner: 'b/1' }],
  ],
};
const NEED_NO_MEMORY: readonly NodeVerb[] = ['leave', 'release', 'transfer', 'undo', 'unshare', 'withdrawWriter'];

const toRequest = (key: string, step: Step): NodeRequest => ({
  key,
  owner: 'a/1',
  ttlMs: TTL_MS,
  minToken: TOKEN,
  work: 'work',
  ...step,
});

async function openNode(entry: RedisNodeEntry): Promise<RedisNode> {
  const { timers } = systemRuntime;
  const own = isNodeRedisClient(entry);
  const client = own ? adaptNodeRedis(entry, 0, timers).client : (entry as RedisClient);
  const settings = { name: 'n', own, retentionMs: TTL_MS, quarantineMs: 0, log: () => undefined };
  const node = new RedisNode(client, settings, timers);
  onTestFinished(() => node.close());
  await node.whenReady(30_000);
  return node;
}

/** A Cluster runs a script in a moving slot only if all its keys exist. These values have no effect. */
function createMissingKeys(prefix: string, requests: readonly NodeRequest[]): Promise<unknown> {
  const names: string[] = [];
  for (const { key, verb, work, owner } of requests) pushKeyNames(names, key, verb, undefined, work, owner);
  const valueOf = (name: string): string => (name.endsWith(':free') ? '' : '0');
  return on(first, (redis) => Promise.all(names.map((name) => redis.set(prefix + name, valueOf(name), 'NX'))));
}

/** A reservation and a waiting writer last only 2 s. On a busy machine, the other scenarios take longer than that. */
function prolongKeys(prefix: string, key: string): Promise<void> {
  return on(first, async (redis) => {
    for (const name of await redis.keys(`${prefix}${lockName(key)}*`)) {
      await redis.pexpire(name, TTL_MS);
      if (!name.endsWith(':writers')) continue;
      const writers = (await redis.get(name))!.replace(/\b\d{13}\b/g, String(Date.now() + TTL_MS));
      await redis.set(name, writers, 'KEEPTTL');
    }
  });
}

function readKeys(server: RedisServer, prefix: string, key: string): Promise<object> {
  return on(server, async (redis) => {
    const entries: [string, string | null][] = [];
    for (const name of await redis.keys(`${prefix}${lockName(key)}*`)) {
      const [, value] = await Promise.all([redis.asking(), redis.get(name)]);
      entries.push([name.slice(prefix.length), value?.replace(/\b\d{13}\b/g, '<time>') ?? null]);
    }
    return Object.fromEntries(entries);
  });
}

function withFullMemory<T>(server: RedisServer, work: () => Promise<T>): Promise<T> {
  return on(server, async (redis) => {
    await redis.config('SET', 'maxmemory', 1);
    return work().finally(() => redis.config('SET', 'maxmemory', 0));
  });
}

const ALL_KEYS = { prefix: '', limit: 100 };
const CALLS: [call: (store: RedlockStore) => Promise<object>, result: object, replicas?: number][] = [
  [(store) => store.list!(ALL_KEYS), { keys: [{ key: 'held' }] }],
  [(store) => store.inspect('held'), { locked: true }],
  [(store) => store.acquire('held', 'b/1', TTL_MS), { acquired: false }],
  [async (store) => [await store.renew('held', 'a/1', TTL_MS)], [true]],
  [async (store) => [await store.isDone('held', 'work')], [true]],
  [async (store) => [...(await store.readLogs!())], [['log', ['entry']]]],
  [async (store) => [...(await store.readLogs!(['log']))], [['log', ['entry']]]],
  [async (store) => [...(await store.logArchive!.read([{ log: 'log', since: 0, count: 5 }]))], [['log', ['1 entry']]]],
  [(store) => store.checkHealth(), { status: 'up' }, 1],
];

describe.each(CLIENTS)('With %s', (client, createClient) => {
  async function open(prefix: string, replicas = 0): Promise<RedlockStore> {
    const nodes = [createClient(first, prefix)];
    const store = await connectRedis({ nodes, ttlMs: TTL_MS, nodeTimeout: '20s', replicas });
    onTestFinished(() => store.close());
    return store;
  }

  /** Prepares a key for each scenario, and returns what the last requests reply and leave behind. */
  async function runScripts(prefix: string, server: RedisServer, beforehand?: () => Promise<void>): Promise<object[]> {
    const node = await openNode(createClient(first, prefix));
    const requests: NodeRequest[] = [];
    for (const [index, steps] of Object.values(SCENARIOS).flat().entries()) {
      const key = `${index} ${steps.map(({ verb }) => verb).join()}`;
      for (const step of steps.slice(0, -1)) await ask(node, toRequest(key, step), TIMEOUT_MS);
      await prolongKeys(prefix, key);
      requests.push(toRequest(key, steps.at(-1)!));
    }
    await createMissingKeys(prefix, requests);
    await beforehand?.();
    const outcomes: object[] = [];
    for (const request of requests) {
      const send = (): Promise<string> => ask(node, request, TIMEOUT_MS).then(({ status }) => status, String);
      const status = await (beforehand && NEED_NO_MEMORY.includes(request.verb)
        ? withFullMemory(server, send)
        : send());
      outcomes.push({ key: request.key, status, stored: await readKeys(server, prefix, request.key) });
    }
    return outcomes;
  }

  it.each(['old', 'new'])('each script has its usual effect on the %s shard of a moving slot', async (shard) => {
    const prefix = `{moving ${client} ${shard}}`;
    const move = new SlotMove(prefix, first, second);
    // node-redis follows no redirection to a shard without slots.
    await new SlotMove('other', first, second).run();
    onTestFinished(() => new SlotMove('other', second, first).run());
    const usual = await runScripts(`{still ${client} ${shard}}`, first);
    const outcomes = await runScripts(prefix, shard === 'old' ? first : second, async () => {
      await move.begin();
      if (shard === 'new') await move.moveKeys();
    });
    await move.finish();
    await new SlotMove(prefix, second, first).run();
    expect(outcomes).toEqual(usual);
  });

  it('each call is right or unavailable while its slot moves, and right after a shard has joined or left', async () => {
    const prefix = `{calls ${client}}`;
    const holder = await open(prefix);
    await holder.acquire('held', 'a/1', TTL_MS);
    await holder.markDone('held', 'a/1', 'work', TTL_MS);
    await holder.appendToLog!('log', 'entry', TTL_MS);
    await holder.logArchive!.add('log', ['1 entry'], TTL_MS);
    // Each call is the first one of its instance after the change.
    const openInstances = (): Promise<RedlockStore[]> =>
      Promise.all(CALLS.map(([, , replicas]) => open(prefix, replicas)));
    const callAll = (stores: RedlockStore[]): Promise<unknown[]> =>
      Promise.all(CALLS.map(([call], index) => call(stores[index]!).catch((error: unknown) => error)));
    const expected = CALLS.map(([, result]) => result);

    const beforeJoining = await openInstances();
    await new SlotMove('other', first, second).run();
    const during = await openInstances();
    const move = new SlotMove(prefix, first, second);
    await move.begin();
    const results = await callAll(during);
    const isUnavailable = (result: unknown): boolean =>
      [REDIRECTION, LOG_TIMEOUT].some((reason) => reason.test(inspect(result, { depth: 4 })));
    expect(results).toMatchObject(results.map((result, index) => (isUnavailable(result) ? {} : expected[index])));
    await move.finish();
    expect(await callAll(beforeJoining)).toMatchObject(expected);

    const beforeLeaving = await openInstances();
    await new SlotMove('other', second, first).run();
    await new SlotMove(prefix, second, first).run();
    expect(await callAll(beforeLeaving)).toMatchObject(expected);
  });

  it('a release takes effect after the first slot of a new shard has moved', async () => {
    const prefix = `{release ${client}}`;
    const store = await open(prefix);
    await store.acquire('held', 'a/1', TTL_MS);
    const move = new SlotMove(prefix, first, second);
    await move.begin();
    // ioredis leaves its own ASKING unhandled if it then drops the connection to a shard without slots.
    if (client !== 'ioredis') await move.moveKeys();
    await expect(store.release('held', 'a/1')).rejects.toThrow(REDIRECTION);
    await move.finish();
    onTestFinished(() => new SlotMove(prefix, second, first).run());
    await eventually(async () => expect(await store.inspect('held')).toMatchObject({ locked: false }));
  });

  it('health with `replicas` stays up while the slot of its check moves', async () => {
    const store = await open('', 1);
    const name = probeName(rootOf(undefined), '0');
    const move = new SlotMove(name, first, second);
    await move.begin();
    const { status } = await store.checkHealth();
    await move.finish();
    await new SlotMove(name, second, first).run();
    expect(status).toBe('up');
  });

  it.each(allIfThorough(['keeps running', 'stops']))(
    'idle instances recover if a shard has left, and its server %s',
    async (end) => {
      const prefix = `{left ${client} ${end}}`;
      const leaving = await addServer(first);
      onTestFinished(() => leaving.stop());
      await setUser(leaving, RULES);
      await new SlotMove(prefix, first, leaving).run();
      const [holder, reader] = await Promise.all([open(prefix), open(prefix)]);
      await holder.acquire('held', 'a/1', TTL_MS);
      await new SlotMove(prefix, leaving, first).run();
      // The same as `redis-cli --cluster del-node`.
      const id = await on(leaving, (redis) => redis.cluster('MYID'));
      await on(first, (redis) => redis.cluster('FORGET', id));
      await on(leaving, (redis) => redis.cluster('RESET'));
      if (end === 'stops') await leaving.stop();
      await eventually(async () => expect(await holder.renew('held', 'a/1', TTL_MS)).toBe(true));
      expect((await eventually(() => reader.list!(ALL_KEYS))).keys).toMatchObject([{ key: 'held' }]);
    },
  );
});

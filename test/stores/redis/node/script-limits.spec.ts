import { afterAll, afterEach, beforeAll, describe, expect, it } from '@jest/globals';
import { Redis } from 'ioredis';
import { setTimeout as sleep } from 'node:timers/promises';
import { systemRuntime } from '../../../../lib/common/runtime.js';
import { dataIdName, handOffChannel } from '../../../../lib/stores/redis/node/key-names.js';
import type { NodeRequest, NodeVerb } from '../../../../lib/stores/redis/node/lock-node.js';
import { FENCE_RETENTION_MS, READER_SECRET } from '../../../../lib/stores/redis/node/lua.js';
import { checkProtocol, PreflightChecks } from '../../../../lib/stores/redis/node/preflight.js';
import { RedisNode } from '../../../../lib/stores/redis/node/redis-node.js';
import { onTestFinished } from '../../../support/on-test-finished.js';
import { RedisServer, stopAll } from '../../../support/servers/redis-server.js';
import { ask } from '../../../unit/stores/redis/promised.js';

/** Long enough that nothing expires while a test runs. */
const TTL_MS = 3_600_000;
const SLOW = 30_000;
const LOCK = 'lock:{a}';
const QUEUE = 'lock:{a}:free';
const JOIN = { queuePlace: { secret: 's' } };
const JOIN_AS_READER = { queuePlace: { secret: `${READER_SECRET}s` } };
const AT_ONCE = { ttlMs: 0 };

let server: RedisServer;
let client: Redis;
let subscriber: Redis;

beforeAll(async () => {
  server = await RedisServer.start();
  client = new Redis(server.port, '127.0.0.1');
  subscriber = client.duplicate();
  // Only the process `p` listens to its hand-offs.
  await subscriber.subscribe(handOffChannel('', 'p'));
});
afterEach(() => client.flushall());
afterAll(async () => {
  client?.disconnect();
  subscriber?.disconnect();
  await stopAll(server);
});

async function connect(changes: object = {}, login: object = {}) {
  const settings = { name: 'n', own: true, retentionMs: FENCE_RETENTION_MS, quarantineMs: 0, log: () => undefined };
  const connection = new Redis(server.port, '127.0.0.1', login);
  const node = new RedisNode(connection, { ...settings, ...changes }, systemRuntime.timers);
  onTestFinished(() => node.close());
  await node.whenReady(SLOW);
  /** Sends a request for the key `a`, and returns the status of the reply. */
  const send = async (verb: NodeVerb, owner: string, others: Partial<NodeRequest> = {}): Promise<string> =>
    (await ask(node, { verb, key: 'a', owner, ttlMs: TTL_MS, minToken: Date.now() * 1000, ...others }, SLOW)).status;
  return { node, send };
}

const after = (previousOwner: string) => ({ queuePlace: { previousOwner, secret: 's' } });

async function expectWholeTtl(name: string): Promise<void> {
  expect(await client.pttl(name)).toBeGreaterThan(TTL_MS / 2);
}

describe('The times that the lock scripts set', () => {
  it.each<NodeVerb>(['queue', 'share'])('keep a lock from `%s` for its ttl', async (verb) => {
    const { send } = await connect();
    await send(verb, 'p/1');
    await expectWholeTtl(LOCK);
  });

  it('keep a shared lock for the ttl of a renewal', async () => {
    const { send } = await connect();
    await send('share', 'p/1', { ttlMs: TTL_MS / 4 });
    await send('renewShared', 'p/1');
    await expectWholeTtl(LOCK);
  });

  it('end a reader while another one keeps the key, and let it enter again', async () => {
    const { send } = await connect();
    await send('share', 'p/1');
    await send('share', 'p/2', { ttlMs: 1 });
    await sleep(5);
    expect(await send('renewShared', 'p/2')).toBe('no');
    await send('share', 'p/2');
    await send('unshare', 'p/1');
    expect(await send('acquire', 'p/3')).toBe('no');
  });

  it('keep the marks of done work for their time', async () => {
    const { send } = await connect();
    await send('acquire', 'p/1');
    await send('markDone', 'p/1', { work: 'w' });
    for (const name of [`${LOCK}:w:done`, `${LOCK}:done`]) await expectWholeTtl(name);
  });

  it.each<[NodeVerb, string, Partial<NodeRequest>, 'held' | 'expired']>([
    ['release', 'p/1', AT_ONCE, 'held'],
    ['leave', 'p/2', {}, 'held'],
    ['queue', 'p/4', after('p/2'), 'expired'],
    ['share', 'p/4', after('p/2'), 'expired'],
  ])('let the rest of a queue expire after a `%s`', async (verb, owner, others, state) => {
    const { send } = await connect();
    for (const each of ['p/1', 'p/2', 'p/3']) await send('queue', each, JOIN);
    if (state === 'expired') await client.del(LOCK);
    expect(await send(verb, owner, others)).toBe('yes');
    expect(await client.pttl(QUEUE)).toBeGreaterThan(0);
  });

  it('do not shorten a fence when many locks are renewed', async () => {
    const { node, send } = await connect();
    await send('acquire', 'p/1');
    const locks = [{ key: 'a', owner: 'p/1' }];
    const renewals = { locks, names: [LOCK, `${LOCK}:fence`], owners: 'p/1\n', ttlMs: 1000 };
    await new Promise((resolve, reject) => node.renewMany!(renewals, SLOW, { onRenewed: resolve, onFailure: reject }));
    await expectWholeTtl(`${LOCK}:fence`);
  });

  it('give a key without a fence no token that is older than half of the retention', async () => {
    const { send } = await connect();
    const lowest = (Date.now() - FENCE_RETENTION_MS / 2) * 1000;
    await send('acquire', 'p/1', { minToken: lowest - 1_000_000 });
    expect(Number(await client.get(`${LOCK}:fence`))).toBeGreaterThanOrEqual(lowest);
  });
});

describe('The lock scripts', () => {
  it('transfer, hand over and keep a key while the memory is full, and let waiters give up', async () => {
    const { send } = await connect();
    await send('acquire', 'p/1');
    // A real entry reserves the key for a time that a busy machine can exceed.
    await client.set(QUEUE, `p/2/${TTL_MS}/s p/3/${TTL_MS}/s`);
    for (const owner of ['p/4', 'q/5']) await send('announceWriter', owner);
    await client.config('SET', 'maxmemory', '1');
    onTestFinished(() => client.config('SET', 'maxmemory', '0'));
    expect(await send('withdrawWriter', 'p/4')).toBe('yes');
    expect(await send('leave', 'p/2')).toBe('yes');
    expect(await send('transfer', 'p/1', { newOwner: 'p/6' })).toBe('yes');
    expect(await send('release', 'p/6', AT_ONCE)).toBe('yes');
    expect(await send('queue', 'p/7', after('p/3'))).toBe('yes');
    expect(await send('release', 'p/7')).toBe('yes');
  });

  it('grant and release keys with waiters for a user who may not publish', async () => {
    await client.acl('SETUSER', 'silent', 'on', '>secret', '~*', '+@all', 'resetchannels');
    const { send } = await connect({}, { username: 'silent', password: 'secret' });
    for (const owner of ['p/1', 'p/2']) await send('queue', owner, JOIN);
    await send('share', 'p/3', JOIN_AS_READER);
    await send('announceWriter', 'p/2');
    expect(await send('withdrawWriter', 'p/2')).toBe('yes');
    expect(await send('release', 'p/1', AT_ONCE)).toBe('yes');
    expect(await send('share', 'p/4', after('p/2'))).toBe('yes');
    await send('leave', 'p/3');
    expect(await send('unshare', 'p/4')).toBe('yes');
    await send('acquire', 'p/5');
    expect(await send('release', 'p/5', { ...AT_ONCE, alwaysPublishes: true })).toBe('yes');
  });

  it('admit no new reader during the quarantine, but restore one', async () => {
    const { send } = await connect({ quarantineMs: TTL_MS });
    expect(await send('share', 'p/1')).toBe('quarantined');
    expect(await send('share', 'p/2', { minToken: 0 })).toBe('yes');
  });

  it('write neither the marker nor the protocol version for a client that only reads', async () => {
    await checkProtocol(client, 'lock:', true);
    const { send } = await connect({ quarantineMs: TTL_MS, readOnly: true });
    expect(await send('isDone', '', { work: 'w' })).toBe('quarantined');
    expect(await client.keys('*')).toEqual([]);
  });
});

describe('The id of the data of a server', () => {
  async function readDataId(): Promise<unknown> {
    const { node } = await connect();
    await node.identity!.watch(() => undefined);
    return node.identity!.present!.dataId;
  }

  it('is the same for all instances, until the server loses its data', async () => {
    const first = await readDataId();
    expect([await readDataId(), await readDataId()]).toEqual([first, first]);
    expect(await client.pttl(dataIdName('lock:'))).toBe(-1);
    await client.flushall();
    expect(await readDataId()).not.toBe(first);
  });
});

describe('A node whose check finds a sharded server', () => {
  async function connectSharded() {
    const checks = new PreflightChecks({ log: () => undefined, root: 'lock:', readOnly: false }, systemRuntime);
    const preflight = checks.add(client, 'n', false);
    const parts = await connect({ preflight });
    preflight.onSharded!();
    return parts;
  }

  it('skips no waiter, because its process can be subscribed at another shard', async () => {
    const { send } = await connectSharded();
    for (const owner of ['p/1', 'elsewhere/2']) await send('queue', owner, JOIN);
    await send('release', 'p/1', AT_ONCE);
    // Skipping the last attempt would remove the queue. The reservation itself may have ended by now.
    expect(await client.exists(QUEUE)).toBe(1);
  });

  it('takes no run id for its identity, because any shard may answer', async () => {
    const { node } = await connectSharded();
    await node.identity!.watch(() => undefined);
    expect(node.identity!.present).toMatchObject({ runId: undefined });
  });
});

import { afterAll, beforeAll, beforeEach, describe, expect, it } from '@jest/globals';
import { Redis } from 'ioredis';
import { systemRuntime } from '../../../../../lib/common/runtime.js';
import { markerName, pushKeyNames } from '../../../../../lib/stores/redis/node/key-names.js';
import type { NodeReply, NodeRequest, NodeVerb } from '../../../../../lib/stores/redis/node/lock-node.js';
import { RedisNode } from '../../../../../lib/stores/redis/node/redis-node.js';
import { eventually } from '../../../../support/eventually.js';
import { RedisServer, stopAll } from '../../../../support/servers/redis-server.js';
import { Prng } from '../../../../verification/simulation/prng.js';
import { ModelNode } from '../../../../verification/simulation/tokens/model-node.js';
import { ask as askNode } from '../../../../unit/stores/redis/promised.js';

/** Long enough that nothing expires while a test runs. */
const TTL_MS = 3_600_000;
const RETENTION_MS = 86_400_000;
const QUARANTINE_MS = 3_600_000;
/** Longer than a test runs. The clock of the model stands still, and the clock of the server does not. */
const ELAPSED_MS = 600_000;
const SLOW = 30_000;
/** The clock of the model. */
const STARTED_AT = Date.now();
/**
 * Tokens that no script corrects. If they were older than half of the retention, they would be too low for a key
 * without a fence.
 */
const LOW = (STARTED_AT - RETENTION_MS / 4) * 1000;
/** Ahead of the server's clock. */
const HIGH = (STARTED_AT + RETENTION_MS) * 1000;
/** The reply of PTTL for a missing key. */
const NO_KEY = -2;

function keyNames(key: string, verb: NodeVerb, work?: string): [lock: string, fence: string, ...others: string[]] {
  const names: string[] = [];
  pushKeyNames(names, key, verb, undefined, work);
  return names as [string, string, ...string[]];
}

let server: RedisServer;
let client: Redis;
const nodes: RedisNode[] = [];

beforeAll(async () => {
  server = await RedisServer.start();
  client = new Redis(server.port, '127.0.0.1');
});
beforeEach(() => client.flushall());
afterAll(async () => {
  await Promise.all(nodes.map((node) => node.close()));
  client?.disconnect();
  await stopAll(server);
});

/** A node with a connection of its own. */
async function connect(quarantineMs = 0, retentionMs = RETENTION_MS): Promise<RedisNode> {
  const settings = { name: 'n', own: true, retentionMs, quarantineMs, log: () => undefined };
  const node = new RedisNode(new Redis(server.port, '127.0.0.1'), settings, systemRuntime.timers);
  nodes.push(node);
  await node.whenReady(SLOW);
  return node;
}

function request(
  verb: NodeVerb,
  key: string,
  owner: string,
  { ttlMs = TTL_MS, minToken = LOW, work = 'w' } = {},
): NodeRequest {
  return { verb, key, owner, ttlMs, minToken, work };
}

const ask = (node: RedisNode, ...args: Parameters<typeof request>): Promise<NodeReply> =>
  askNode(node, request(...args), SLOW);

const SLOTS = 16_384;

/**
 * Calculates the slot as the Redis Cluster specification defines it: CRC16/XMODEM of the text between the first brace
 * and the next closing brace.
 */
function slotOf(name: string): number {
  const open = name.indexOf('{');
  const close = name.indexOf('}', open + 1);
  return crc16(open >= 0 && close > open + 1 ? name.slice(open + 1, close) : name) % SLOTS;
}

function crc16(text: string): number {
  let crc = 0;
  for (const byte of Buffer.from(text)) {
    crc ^= byte << 8;
    for (let bit = 0; bit < 8; bit++) crc = (crc & 0x8000 ? (crc << 1) ^ 0x1021 : crc << 1) & 0xffff;
  }
  return crc;
}

describe('The lock scripts on a real server', () => {
  it('renew many locks in one call, return those that their owners no longer hold, and extend the given fences', async () => {
    const node = await connect();
    const SHORT_MS = 60_000;
    for (const key of ['a', 'b', 'c']) await ask(node, 'acquire', key, 'x', { ttlMs: SHORT_MS });
    await client.lpush('lock:{d}', 'of another type');
    for (const key of ['a', 'b']) await client.pexpire(`lock:{${key}}:fence`, SHORT_MS);
    const names = ['a', 'b', 'c', 'd', 'e'].map((key) => `lock:{${key}}`);
    const renewals = {
      locks: ['a', 'b', 'c', 'd', 'e'].map((key) => ({ key, owner: key === 'b' ? 'y' : 'x' })),
      names: [...names, 'lock:{b}:fence'],
      owners: 'x\ny\nx\nx\nx\n',
      ttlMs: TTL_MS,
    };
    const refused = await new Promise((resolve, reject) =>
      node.renewMany!(renewals, SLOW, {
        onRenewed: (_, places) => resolve(places),
        onFailure: (_, { reason }) => reject(new Error(reason)),
      }),
    );
    expect(refused).toEqual([1, 3, 4]);
    const left = await Promise.all([...names, 'lock:{a}:fence', 'lock:{b}:fence'].map((name) => client.pttl(name)));
    const longs = left.map((ms) => ms > SHORT_MS);
    expect(longs).toEqual([true, false, true, false, false, false, true]);
    expect(left[4]).toBe(NO_KEY);
    expect(left[6]).toBeGreaterThan(RETENTION_MS);
  });

  describe('behave like the model of the simulation', () => {
    const VERBS: readonly NodeVerb[] = [
      'acquire',
      'acquire',
      'raiseFence',
      'renew',
      'repair',
      'transfer',
      'release',
      'markDone',
      'isDone',
      'inspect',
      'ping',
    ];
    const WORK = ['v', 'w'];
    const KEYS = ['a', 'b', 'c'];
    const OWNERS = ['x', 'y', 'z'];

    function randomRequest(random: Prng): NodeRequest {
      const verb = random.pick(VERBS);
      const shortly = verb === 'release' && random.chance(0.7);
      // A renewal returns 0 if it finds no fence, and the repair of another node then uses this token.
      const minToken = verb === 'repair' && random.chance(0.3) ? 0 : random.pick([LOW, HIGH]) + random.below(20);
      const ttlMs = shortly ? 0 : TTL_MS + random.below(3) * ELAPSED_MS;
      const [key, owner, newOwner] = [random.pick(KEYS), random.pick(OWNERS), random.pick(OWNERS)];
      const plain = { ...request(verb, key, owner, { ttlMs, minToken, work: random.pick(WORK) }), newOwner };
      const names = random.pick([['v'], ['w'], WORK]);
      if (verb === 'acquire' && random.chance(0.3)) return { ...plain, unlessMarked: names };
      const marks = names.map((name) => ({ name, rememberForMs: TTL_MS }));
      return verb === 'release' && random.chance(0.5) ? { ...plain, marks } : plain;
    }

    /** Remaining times decrease while the test runs. Everything else must be equal. */
    function expectSame(real: NodeReply, model: NodeReply): void {
      expectSameTime(remainingMs(real), remainingMs(model));
      expect(timeless(real)).toEqual(timeless(model));
    }

    function remainingMs(reply: NodeReply): number {
      if (reply.status === 'quarantined') return reply.remainingMs;
      return (reply.status === 'yes' ? reply.state : reply.holder)?.remainingMs ?? NO_KEY;
    }

    function timeless(reply: NodeReply): unknown {
      if (reply.status === 'quarantined') return reply.status;
      const details = reply.status === 'yes' ? [reply.state?.owner] : [reply.holder?.owner, reply.marks];
      return [reply.status, reply.token, reply.lastDone, ...details];
    }

    function expectSameTime(realMs: number, modelMs: number): void {
      expect(realMs).toBeLessThanOrEqual(modelMs);
      expect(realMs).toBeGreaterThan(modelMs === NO_KEY ? NO_KEY - 1 : modelMs - ELAPSED_MS);
    }

    async function expectSameState(model: ModelNode): Promise<void> {
      for (const key of KEYS) {
        const [lock, fence] = keyNames(key, 'acquire');
        const [holder, lockMs, token, fenceMs] = await Promise.all([
          ...[client.get(lock), client.pttl(lock), client.get(fence), client.pttl(fence)],
        ] as const);
        expect({ key, holder, token: Number(token ?? 0) }).toEqual({
          ...{ key, holder: model.holder(key) ?? null },
          token: model.fence(key),
        });
        expectSameTime(Number(lockMs), model.remaining(key));
        expectSameTime(Number(fenceMs), model.fenceRemaining(key));
        const marks = await client.mget(WORK.map((work) => keyNames(key, 'markDone', work)[4]!));
        expect(marks.map((mark) => mark !== null)).toEqual(WORK.map((work) => model.isDone(key, work)));
      }
    }

    async function forget(model: ModelNode, random: Prng): Promise<void> {
      const key = random.pick(KEYS);
      const [lock, fence] = keyNames(key, 'acquire');
      if (random.chance(0.6)) {
        model.expireLock(key);
        await client.del(lock);
      } else if (random.chance(0.7)) {
        model.expireFence(key);
        await client.del(fence);
      } else {
        model.forgetAll();
        await client.flushall();
      }
    }

    async function compare(seed: number, rounds: number, most: number, quarantineMs: number): Promise<void> {
      const random = new Prng(seed);
      const node = await connect(quarantineMs);
      const model = new ModelNode({ retentionMs: RETENTION_MS, quarantineMs }, () => STARTED_AT);
      await client.flushall();
      for (let round = 0; round < rounds; round++) {
        if (random.chance(0.2)) await forget(model, random);
        // A quarantine that is just over.
        if (quarantineMs > 0 && random.chance(0.2)) {
          model.endQuarantine();
          await client.set(markerName(), Date.now() - quarantineMs);
        }
        const requests = Array.from({ length: 1 + random.below(most) }, () => randomRequest(random));
        const real = await Promise.all(requests.map((each) => askNode(node, each, SLOW)));
        const expected = requests.map((each) => model.serve(each));
        requests.forEach((_, index) => expectSame(real[index]!, expected[index]!));
        if (round % 5 === 0) await expectSameState(model);
      }
    }

    it.each([1, 2])('for single requests (seed %i)', (seed) => compare(seed, 1000, 1, 0));
    it.each([3, 4])('for batches (seed %i)', (seed) => compare(seed, 200, 24, 0));
    it.each([5, 6])('with a quarantine (seed %i)', (seed) => compare(seed, 400, 4, QUARANTINE_MS));
  });

  it('keep all digits of tokens above 2^50', async () => {
    const node = await connect();
    const token = 2 ** 52 + 123_456_789;
    expect(await ask(node, 'acquire', 'a', 'x', { minToken: token })).toEqual({ status: 'yes', token: token });
    await ask(node, 'release', 'a', 'x', { ttlMs: 0 });
    expect(await ask(node, 'acquire', 'a', 'y')).toEqual({ status: 'yes', token: token + 1 });
    expect(await ask(node, 'raiseFence', 'a', 'y', { minToken: token + 2 })).toMatchObject({ status: 'yes' });
    expect(await client.get('lock:{a}:fence')).toBe('4503599750827287');
    expect(await ask(node, 'inspect', 'a', '')).toMatchObject({ status: 'yes', token: token + 2 });
  });

  it('return higher tokens after the fence has expired, also to a client whose clock is behind', async () => {
    const node = await connect(0, 100);
    const tokens: number[] = [];
    for (const [owner, lagMs] of Object.entries({ exact: 0, late: ELAPSED_MS, later: TTL_MS, again: 0 })) {
      const token = (Date.now() - lagMs) * 1000;
      const reply = await ask(node, 'acquire', 'a', owner, { ttlMs: 100, minToken: token });
      tokens.push(reply.status === 'yes' ? reply.token : 0);
      await ask(node, 'release', 'a', owner, { ttlMs: 0 });
      await eventually(async () => expect(await client.exists('lock:{a}:fence')).toBe(0));
    }
    expect(tokens).toEqual([...new Set(tokens)].sort((one, other) => one - other));
  });

  it('keep a token that is ahead of the server clock until the clock has passed it', async () => {
    const node = await connect(0, 100);
    const token = (Date.now() + TTL_MS) * 1000;
    const left = (): Promise<number> => client.pttl('lock:{a}:fence');
    await ask(node, 'acquire', 'a', 'x', { ttlMs: ELAPSED_MS, minToken: token });
    for (const verb of ['renew', 'raiseFence'] as const) {
      await ask(node, verb, 'a', 'x', { ttlMs: 100, minToken: token });
      expect(await left()).toBeGreaterThan(TTL_MS - ELAPSED_MS);
    }
    await askNode(node, { ...request('queue', 'a', 'y'), queuePlace: { secret: '' } }, SLOW);
    await ask(node, 'release', 'a', 'x', { ttlMs: 0 });
    expect(await left()).toBeGreaterThan(TTL_MS - ELAPSED_MS);
    await client.del('lock:{a}');
    expect(await ask(node, 'repair', 'a', 'z', { minToken: token + 1 })).toMatchObject({ status: 'yes' });
    expect(await left()).toBeGreaterThan(TTL_MS - ELAPSED_MS);
  });

  it('fail only the request on a key of the wrong type, not the others of the same batch', async () => {
    const node = await connect();
    await client.lpush('lock:{list}', 'not a lock');
    const outcomes = await Promise.allSettled([
      ask(node, 'acquire', 'before', 'x', { minToken: 7 }),
      ask(node, 'renew', 'list', 'x'),
      ask(node, 'acquire', 'after', 'x', { minToken: 8 }),
    ]);
    expect(outcomes.map(({ status }) => status)).toEqual(['fulfilled', 'rejected', 'fulfilled']);
    expect(String((outcomes[1] as PromiseRejectedResult).reason)).toContain('WRONGTYPE');
    expect(await client.mget('lock:{before}', 'lock:{after}')).toEqual(['x', 'x']);
    expect(await client.type('lock:{list}')).toBe('list');
  });

  it.each(['{', '}', '{}', 'a{b}c', '{a}{b}', '%7B', '100%', 'plain', '}{'])(
    'use names in one slot for the key %j',
    (key) => {
      const [lock] = keyNames(key, 'acquire');
      const slots = keyNames(key, 'markDone', key).map(slotOf);
      expect(new Set(slots).size).toBe(1);
      // Only what is in the braces counts, and that is the whole key.
      const tag = lock.slice('lock:{'.length, -1);
      expect(slots[0]).toBe(crc16(tag) % SLOTS);
      expect(decodeURIComponent(tag.replace(/%(?!7B|7D|25)/g, '%25'))).toBe(key);
    },
  );

  it('let each fence of a batch expire after its own token', async () => {
    const node = await connect();
    node.cork();
    const replies = Promise.all([
      ask(node, 'acquire', 'a', 'x', { minToken: LOW }),
      ask(node, 'acquire', 'b', 'y', { minToken: HIGH }),
    ]);
    node.uncork();
    expect(await replies).toMatchObject([{ token: LOW }, { token: HIGH }]);
    expect(await client.pttl('lock:{a}:fence')).toBeLessThan(RETENTION_MS);
    expect(await client.pttl('lock:{b}:fence')).toBeGreaterThan(2 * RETENTION_MS);
  });

  it('are tested with the same slots as in Redis', () => {
    expect(crc16('123456789')).toBe(0x31c3); // the check value of the specification
  });

  it('use different names for different keys', () => {
    const keys = ['{', '%7B', '%257B', '}', '%7D', '%', '%25', 'a:fence', 'a', 'a}:fence', ':done', ''];
    const works = [...keys, 'fence', 'done', 'free', 'a}:a', ':a'];
    const names = keys.flatMap((key) => works.flatMap((work) => keyNames(key, 'markDone', work)));
    expect(new Set([...names, markerName()]).size).toBe(keys.length * (4 + works.length) + 1);
    // The names of locks end with a brace, and `list` finds them by it.
    expect(new Set(names.filter((name) => name.endsWith('}'))).size).toBe(keys.length);
  });

  it('are loaded again when the server has lost them, without an error for the caller', async () => {
    const node = await connect();
    expect(await ask(node, 'acquire', 'a', 'x')).toEqual({ status: 'yes', token: LOW });
    await client.script('FLUSH');
    const [renewed, other] = await Promise.all([ask(node, 'renew', 'a', 'x'), ask(node, 'acquire', 'b', 'x')]);
    expect([renewed, other]).toEqual([
      { status: 'yes', token: LOW },
      { status: 'yes', token: LOW },
    ]);
    await client.script('FLUSH');
    expect(await ask(node, 'release', 'a', 'x', { ttlMs: 0 })).toMatchObject({ status: 'yes' });
  });

  it.each([
    `'..redis.call('FLUSHALL')..'`,
    `"); redis.call('FLUSHALL') --`,
    `]] redis.call('SET', 'stolen', 1) --[[`,
    'line\nredis.call("FLUSHALL")\r\n*1\r\n$8\r\nFLUSHALL\r\n',
    '\0\u0001%s%d$1${x}',
    'naïve 🔒 ключ',
  ])('treat keys and owners as plain text: %j', async (text) => {
    const node = await connect();
    await client.set('witness', 'here');
    expect(await ask(node, 'acquire', text, text)).toEqual({ status: 'yes', token: LOW });
    expect(await ask(node, 'raiseFence', text, text, { minToken: LOW + 1 })).toMatchObject({ status: 'yes' });
    expect(await ask(node, 'renew', text, text)).toEqual({ status: 'yes', token: LOW + 1 });
    expect(await ask(node, 'inspect', text, '')).toMatchObject({ status: 'yes', state: { owner: text } });
    expect((await client.keys('*')).sort()).toEqual([...keyNames(text, 'acquire'), 'witness'].sort());
    expect(await ask(node, 'markDone', text, text, { work: text })).toEqual({ status: 'yes', token: 0 });
    expect(await ask(node, 'isDone', text, '', { work: text })).toMatchObject({ status: 'yes', token: 0 });
    expect(await ask(node, 'inspect', text, '')).toMatchObject({ lastDone: text });
    const [lock, fence, , lastDone, mark] = keyNames(text, 'markDone', text);
    expect((await client.keys('*')).sort()).toEqual([lock, fence, lastDone, mark, 'witness'].sort());
    await client.del(lastDone!, mark!);
    expect(await ask(node, 'release', text, text, { ttlMs: 0 })).toMatchObject({ status: 'yes' });
    expect((await client.keys('*')).sort()).toEqual([keyNames(text, 'acquire')[1], 'witness'].sort());
  });

  it('mark work as done during the quarantine, but do not answer that it is not done', async () => {
    const node = await connect(QUARANTINE_MS);
    await client.flushall();
    await ask(node, 'repair', 'a', 'x');
    expect((await ask(node, 'isDone', 'a', '')).status).toBe('quarantined');
    expect((await ask(node, 'markDone', 'a', 'x')).status).toBe('yes');
    expect((await ask(node, 'isDone', 'a', '')).status).toBe('yes');
    await client.set(markerName(), Date.now() - QUARANTINE_MS);
    expect((await ask(node, 'isDone', 'a', '', { work: 'other' })).status).toBe('no');
  });

  it('refuse to renew, change or release a lock that was released and stays taken', async () => {
    const node = await connect();
    await ask(node, 'acquire', 'a', 'x');
    expect(await ask(node, 'release', 'a', 'x', { ttlMs: TTL_MS })).toMatchObject({ status: 'yes' });
    for (const verb of ['renew', 'raiseFence', 'release'] as const) {
      expect(await ask(node, verb, 'a', 'x', { minToken: 99 })).toMatchObject({ status: 'no' });
    }
    for (const verb of ['acquire', 'repair'] as const) {
      for (const owner of ['x', 'y']) expect(await ask(node, verb, 'a', owner)).toMatchObject({ status: 'no' });
    }
    expect(await client.pttl('lock:{a}')).toBeGreaterThan(TTL_MS - ELAPSED_MS);
  });

  it('publish a release only if a caller waits for the key', async () => {
    const node = await connect();
    const subscriber = client.duplicate();
    const channels: string[] = [];
    subscriber.on('message', (channel: string) => channels.push(channel));
    await subscriber.subscribe('lock:{a}:free', 'lock:{end}:free');
    await ask(node, 'acquire', 'a', 'x');
    await ask(node, 'release', 'a', 'y', { ttlMs: 0 });
    await ask(node, 'renew', 'a', 'x');
    await askNode(node, request('queue', 'a', 'z'), SLOW);
    expect(channels).toEqual([]);
    await ask(node, 'release', 'a', 'x', { ttlMs: 0 });
    // The notification removes the queue.
    expect(await client.exists('lock:{a}', 'lock:{a}:free')).toBe(0);
    await ask(node, 'acquire', 'a', 'y');
    await ask(node, 'release', 'a', 'y', { ttlMs: 0 });
    const ended = new Promise<void>((resolve) => {
      subscriber.on('message', (channel: string) => channel === 'lock:{end}:free' && resolve());
    });
    await client.publish('lock:{end}:free', '');
    await ended;
    expect(channels).toEqual(['lock:{a}:free', 'lock:{end}:free']);
    subscriber.disconnect();
  });

  it('set the marker on an empty node, and grant nothing until the quarantine is over', async () => {
    const node = await connect(QUARANTINE_MS);
    await client.flushall();
    const first = await ask(node, 'acquire', 'a', 'x');
    const remainingMs = first.status === 'quarantined' ? first.remainingMs : 0;
    expect(remainingMs).toBeLessThanOrEqual(QUARANTINE_MS);
    expect(remainingMs).toBeGreaterThan(QUARANTINE_MS - ELAPSED_MS);
    const marker = await client.get(markerName());
    expect(Math.abs(Number(marker) - Date.now())).toBeLessThan(ELAPSED_MS);
    expect(await client.pttl(markerName())).toBe(-1);
    expect(await client.exists('lock:{a}', 'lock:{a}:fence')).toBe(0);
    expect((await ask(node, 'acquire', 'a', 'x')).status).toBe('quarantined');
    expect(await client.get(markerName())).toBe(marker);
    await client.set(markerName(), Date.now() - QUARANTINE_MS);
    expect((await ask(node, 'acquire', 'a', 'x')).status).toBe('yes');
  });

  it('renew, restore and release locks during the quarantine, and refuse others with the holder', async () => {
    const node = await connect(QUARANTINE_MS);
    await client.flushall();
    expect(await ask(node, 'repair', 'a', 'x', { minToken: 7 })).toMatchObject({ status: 'yes' });
    expect(await ask(node, 'renew', 'a', 'x')).toEqual({ status: 'yes', token: 7 });
    const refused = await ask(node, 'acquire', 'a', 'y');
    expect(refused).toMatchObject({ status: 'no', holder: { owner: 'x' } });
    expect(refused.status === 'no' && refused.holder?.remainingMs).toBeGreaterThan(TTL_MS - ELAPSED_MS);
    expect(await ask(node, 'release', 'a', 'x', { ttlMs: 0 })).toMatchObject({ status: 'yes' });
    expect((await ask(node, 'acquire', 'a', 'y')).status).toBe('quarantined');
  });

  it('read the clock once for a lock on a server that has had a quarantine', async () => {
    const node = await connect(QUARANTINE_MS);
    await client.set(markerName(), Date.now() - QUARANTINE_MS);
    // The first request can make the node compare the server again.
    await ask(node, 'acquire', 'a', 'x');
    await client.config('RESETSTAT');
    expect((await ask(node, 'acquire', 'b', 'x')).status).toBe('yes');
    expect(await client.info('commandstats')).toContain('cmdstat_time:calls=1,');
  });

  it('extend no quarantine when the server clock was set back', async () => {
    const node = await connect(QUARANTINE_MS);
    await client.set(markerName(), Date.now() + 10 * QUARANTINE_MS);
    expect(await ask(node, 'acquire', 'a', 'x')).toEqual({ status: 'quarantined', remainingMs: QUARANTINE_MS });
  });

  it('set no marker without a quarantine', async () => {
    const node = await connect(0);
    await ask(node, 'acquire', 'a', 'x');
    expect(await client.exists(markerName())).toBe(0);
  });
});

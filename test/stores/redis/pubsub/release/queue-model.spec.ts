import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { Redis } from 'ioredis';
import { systemRuntime } from '../../../../../lib/common/runtime.js';
import { releaseChannel, pushKeyNames, handOffChannel } from '../../../../../lib/stores/redis/node/key-names.js';
import type { NodeReply, NodeRequest, NodeVerb } from '../../../../../lib/stores/redis/node/lock-node.js';
import { READER_SECRET } from '../../../../../lib/stores/redis/node/lua.js';
import { READERS } from '../../../../../lib/stores/redis/node/reader-lua.js';
import { RedisNode } from '../../../../../lib/stores/redis/node/redis-node.js';
import type { Arrival } from '../../../../../lib/stores/support/arrival.js';
import { RedisServer, stopAll } from '../../../../support/servers/redis-server.js';
import { Prng } from '../../../../verification/simulation/prng.js';
import { ModelNode } from '../../../../verification/simulation/tokens/model-node.js';
import { ask } from '../../../../unit/stores/redis/promised.js';

/** Long enough that nothing expires while a test runs. */
const TTL_MS = 3_600_000;
/** Shorter than a hand-off. */
const SHORT_MS = 1500;
const ROUNDS = 900;
const SLOW = 30_000;
const STARTED_AT = Date.now();
/** Ahead of the server's clock, which the model doesn't know, so that a hand-off continues from the fence. */
const PROPOSAL = (STARTED_AT + TTL_MS) * 1000;
const KEYS = ['a', 'b'];
/** Owners have the same length, so that none is a part of another. No process is subscribed for those of r. */
const OWNERS = ['p/1', 'p/2', 'q/3', 'q/4', 'r/5', 'r/6'];
const CHANNELS = [
  ...KEYS.map((key) => releaseChannel(key)),
  ...['p', 'q'].map((process) => handOffChannel('', process)),
];
const VERBS: readonly NodeVerb[] = ['queue', 'queue', 'queue', 'release', 'release', 'acquire', 'leave', 'undo'];
const READER_VERBS: readonly NodeVerb[] = [
  'share',
  'share',
  'share',
  'unshare',
  'unshare',
  'renewShared',
  'announceWriter',
  'withdrawWriter',
];

let server: RedisServer;
let client: Redis;
let subscriber: Redis;
let node: RedisNode;

beforeAll(async () => {
  server = await RedisServer.start();
  client = new Redis(server.port, '127.0.0.1');
  subscriber = client.duplicate();
  const settings = { name: 'n', own: true, retentionMs: TTL_MS, quarantineMs: 0, log: () => undefined };
  node = new RedisNode(new Redis(server.port, '127.0.0.1'), settings, systemRuntime.timers);
  await node.whenReady(SLOW);
});
afterAll(async () => {
  await node?.close();
  client?.disconnect();
  subscriber?.disconnect();
  await stopAll(server);
});

function namesOf(key: string): [lock: string, fence: string, queue: string, writer: string, readers: string] {
  const names: string[] = [];
  pushKeyNames(names, key, 'share');
  return names as [string, string, string, string, string];
}

/** Returns the readers in the text that the scripts write, which is only valid for a shared lock. */
function parseReaders(holder: string | null | undefined, text: string | null | undefined): string[] {
  return holder === READERS ? [...text!.matchAll(/\n(\S+) \d+/g)].map(([, owner]) => owner!) : [];
}

/** Only the clock of the server advances, so all arrivals and deadlines differ by more than a test takes. */
function randomArrival(random: Prng, round: number): Arrival {
  const waitedMs = ((round * 389) % ROUNDS) * TTL_MS;
  return { waitedMs, waitMs: random.pick([1, 2]) * ROUNDS * TTL_MS, isRepeat: random.chance(0.5) };
}

/** Removes the times of a stamp, and the hash that covers them. */
function withoutTimes(text: string): string {
  return text.replaceAll(/@\d+\+\d+(  \S+$)?/g, '@');
}

/** Most releases come from the holder. */
function randomRequest(random: Prng, model: ModelNode, round: number): NodeRequest {
  const verb = random.pick(random.chance(0.4) ? READER_VERBS : VERBS);
  const kept = verb === 'release' && random.chance(0.1);
  const ms = verb === 'release' && !kept ? 0 : verb === 'queue' && random.chance(0.5) ? SHORT_MS : TTL_MS;
  const queueing =
    (verb === 'queue' || verb === 'share') && random.chance(0.8)
      ? {
          queuePlace: {
            atFront: random.chance(0.2),
            arrival: random.chance(0.8) ? randomArrival(random, round) : undefined,
            previousOwner: random.chance(0.4) ? random.pick(OWNERS) : undefined,
            secret: verb === 'share' ? `${READER_SECRET}3` : random.pick(['one', 'two-2', '']),
          },
        }
      : {};
  const key = random.pick(KEYS);
  const holders = verb === 'release' ? [model.holder(key)] : verb === 'unshare' ? model.readers(key) : [];
  const holder = random.chance(0.7) ? holders[0] : undefined;
  return { verb, key, owner: holder ?? random.pick(OWNERS), ttlMs: ms, minToken: PROPOSAL, ...queueing };
}

/** Removes the remaining time, because only the clock of the server advances. */
function timeless(reply: NodeReply): unknown {
  return reply.status === 'no' ? { ...reply, holder: reply.holder?.owner } : reply;
}

describe('The scripts with a queue on a real server', () => {
  it.each([1, 2, 3])('behave like the model of the simulation (seed %i)', async (seed) => {
    await client.flushall();
    const random = new Prng(seed);
    const model = new ModelNode({ retentionMs: TTL_MS, quarantineMs: 0 }, () => STARTED_AT);
    const [published, expected]: [string[], string[]] = [[], []];
    model.subscribe((channel, message) => CHANNELS.includes(channel) && expected.push(`${channel}: ${message}`) > 0);
    subscriber.removeAllListeners('message');
    subscriber.on('message', (channel: string, message: string) => published.push(`${channel}: ${message}`));
    await subscriber.subscribe(...CHANNELS);

    for (let round = 0; round < ROUNDS; round++) {
      const request = randomRequest(random, model, round);
      const names = namesOf(request.key);
      if (random.chance(0.1)) {
        model.expireLock(request.key);
        await client.del(names[0]);
      }
      if (random.chance(0.1)) {
        model.expireFence(request.key);
        await client.del(names[1]);
      }
      const real = await ask(node, request, SLOW);
      const sent = { round, ...request };
      expect({ sent, reply: timeless(real) }).toEqual({ sent, reply: timeless(model.serve(request)) });
      const [holder, fence, queue, , readers] = await client.mget(...names);
      // Extend short times, because only the clock of the server advances.
      if (holder !== null) await client.pexpire(names[0], TTL_MS);
      if (queue !== null) await client.pexpire(names[2], TTL_MS);
      const endsAt = STARTED_AT + TTL_MS;
      await client.pexpireat(names[3], endsAt);
      const writers = await client.get(`${names[3]}s`);
      if (writers !== null) await client.set(`${names[3]}s`, writers.replace(/ \d+/g, ` ${endsAt}`), 'PXAT', endsAt);
      const modelQueue = model.queue(request.key);
      expect({
        sent,
        holder,
        readers: parseReaders(holder, readers),
        fence: Number(fence),
        queue: queue && withoutTimes(queue),
      }).toEqual({
        sent,
        holder: model.holder(request.key) ?? null,
        readers: model.readers(request.key),
        fence: model.fence(request.key),
        queue: modelQueue === undefined ? null : withoutTimes(modelQueue),
      });
    }
    await subscriber.ping();
    expect(published.map(withoutTimes)).toEqual(expected.map(withoutTimes));
    for (const rare of [/turn:.*: \S+  \S+$/, /:free: /]) {
      expect(expected.filter((each) => rare.test(each)).length).toBeGreaterThan(5);
    }
  });
});

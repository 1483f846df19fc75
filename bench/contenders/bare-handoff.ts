import { randomUUID } from 'node:crypto';
import type { Redis } from 'ioredis';
import { loadScripts } from './bare-redis.js';
import { connectAll, disconnectAll } from './connections.js';
import { TTL_MS, type OpenClient } from './contender.js';

const ACQUIRE_OR_QUEUE = `
if redis.call('EXISTS', KEYS[1]) == 0 then redis.call('SET', KEYS[1], ARGV[1], 'PX', ARGV[2]) return 1 end
redis.call('RPUSH', KEYS[2], ARGV[1])
return 0`;
/** An owner consists of the channel of its process, a colon and a number. */
const HAND_OFF = `
if redis.call('GET', KEYS[1]) ~= ARGV[1] then return 0 end
local next = redis.call('LPOP', KEYS[2])
if not next then redis.call('DEL', KEYS[1]) return 1 end
redis.call('SET', KEYS[1], next, 'PX', ARGV[2])
redis.call('PUBLISH', string.match(next, '^[^:]+'), next)
return 1`;

/**
 * A queue on the server: the release gives the key to the next waiter. Nothing hands a lock on in order with fewer
 * commands. Doesn't handle dead waiters, waiters that give up, and lost messages, and has no fencing tokens.
 */
export const openServerQueue: OpenClient = async ({ urls }) => {
  const { client, subscriber, close } = await connectPair(urls);
  const [acquireOrQueue, handOff] = await loadScripts(client, ACQUIRE_OR_QUEUE, HAND_OFF);
  const channel = randomUUID();
  const waiters = new Map<string, () => void>();
  await subscriber.subscribe(channel);
  subscriber.on('message', (_channel: string, owner: string) => {
    const resume = waiters.get(owner)!;
    waiters.delete(owner);
    resume();
  });
  let owners = 0;
  return {
    name: 'minimal queue',
    role: 'limit',
    async lock(key, work) {
      const owner = `${channel}:${++owners}`;
      const granted = new Promise<void>((resolve) => waiters.set(owner, resolve));
      if (await client.evalsha(acquireOrQueue!, 2, key, `${key}:queue`, owner, TTL_MS)) waiters.delete(owner);
      else await granted;
      await work?.();
      await client.evalsha(handOff!, 2, key, `${key}:queue`, owner, TTL_MS);
    },
    close,
  };
};

async function connectPair([url = '']: readonly string[]) {
  const clients = await connectAll([url, url]);
  const [client, subscriber] = clients as [Redis, Redis];
  return { client, subscriber, close: () => disconnectAll(clients) };
}

import { afterAll, beforeAll, beforeEach, describe, expect, it } from '@jest/globals';
import { Redis } from 'ioredis';
import type { NodeVerb } from '../../../../lib/stores/redis/node/lock-node.js';
import { LockScripts } from '../../../../lib/stores/redis/node/lock-scripts.js';
import { onTestFinished } from '../../../support/on-test-finished.js';
import { RedisServer, stopAll } from '../../../support/servers/redis-server.js';
import { Prng } from '../../../verification/simulation/prng.js';

/** The unit of all times, so that nothing expires by itself while a test runs. */
const HOUR_MS = 3_600_000;
const STARTED_AT = Date.now();
const LOCK = 'lock:{a}';
const scripts = new LockScripts(0, HOUR_MS);

let server: RedisServer;
let client: Redis;
/** The time that the scripts see, in hours after the start. */
let hour: number;

beforeAll(async () => {
  server = await RedisServer.start();
  client = new Redis(server.port, '127.0.0.1');
});
beforeEach(async () => {
  hour = 1;
  await client.flushall();
});
afterAll(async () => {
  client?.disconnect();
  await stopAll(server);
});

/** Runs a script with the clock of the test. */
function run(verb: NodeVerb, owner: string, hours = 1): Promise<unknown> {
  const request = { verb, key: 'a', owner, ttlMs: hours * HOUR_MS, minToken: 1 };
  const { text, keyCount, args } = scripts.buildCall(request);
  const now = (STARTED_AT + hour * HOUR_MS) * 1000;
  return client.eval(text.replace(/^local now/, `local now = ${now}`), keyCount, ...args);
}

const succeeds = async (...args: Parameters<typeof run>): Promise<boolean> => typeof (await run(...args)) === 'number';

async function endOf(name: string): Promise<number> {
  return Math.round((await client.pttl(name)) / HOUR_MS);
}

/** Advances the clock of the test, and deletes the keys that would expire. */
async function passHour(): Promise<void> {
  hour++;
  const names = await client.keys('*');
  await Promise.all(names.map(async (name) => (await endOf(name)) <= hour && client.del(name)));
}

async function countReaders(): Promise<number | undefined> {
  const [, state] = (await run('inspect', '')) as [number, number[]];
  return state[5];
}

/** With names of this length, the scripts put most of 100 readers into groups. */
const readerName = (index: number): string => `catalog-7c9f-x2x9k-1-0123456789ab/${index}`;

describe('The scripts for readers', () => {
  it('keep the key for the living readers, and forget those that have crashed', async () => {
    const random = new Prng(1);
    const ends = new Map<string, number>();
    /** Sends the request for each of the owners, with different ttls. */
    const holdAll = (verb: NodeVerb, owners: string[]): Promise<boolean[]> =>
      Promise.all(
        owners.map((owner) => {
          const hours = 1 + random.below(4);
          ends.set(owner, hour + hours);
          return succeeds(verb, owner, hours);
        }),
      );
    for (let round = 0; round < 6; round++) {
      const newcomers = Array.from({ length: 100 }, (_, index) => readerName(100 * round + index));
      expect(await holdAll('share', newcomers)).not.toContain(false);
      await passHour();
      const crashed = [...ends.keys()].filter((owner) => ends.get(owner)! <= hour);
      for (const owner of crashed) ends.delete(owner);
      expect(await Promise.all(crashed.map((owner) => succeeds('renewShared', owner)))).not.toContain(true);
      expect(await holdAll('renewShared', [...ends.keys()])).not.toContain(false);
      expect([await countReaders(), await endOf(LOCK)]).toEqual([ends.size, Math.max(...ends.values())]);
      // Only groups can grow without a limit.
      const stored = (await client.mget(await client.keys(`${LOCK}:readers:*`))).join();
      expect(crashed.filter((owner) => stored.includes(`${owner} `))).toEqual([]);
    }
  });

  it('do not take a reader for another one whose name begins with its own', async () => {
    await run('share', 'p/12');
    expect(await succeeds('unshare', 'p/1')).toBe(false);
    await run('share', 'p/1');
    await run('unshare', 'p/12');
    expect(await succeeds('acquire', 'q/1')).toBe(false);
  });

  it('release a reader while the memory is full', async () => {
    for (const owner of ['p/1', 'p/2']) await run('share', owner);
    await client.config('SET', 'maxmemory', '1');
    onTestFinished(() => client.config('SET', 'maxmemory', '0'));
    expect(await succeeds('unshare', 'p/1')).toBe(true);
  });
});

describe('The scripts for waiting writers', () => {
  it('leave nothing behind of a writer that has crashed', async () => {
    await run('announceWriter', 'p/1');
    await passHour();
    expect(await client.keys('*')).toEqual([]);
  });

  it('forget a writer that has crashed while others go on waiting', async () => {
    await run('announceWriter', 'crashed/1');
    // The keys stay, as they do if another writer repeats its attempts.
    hour++;
    await run('announceWriter', 'p/1');
    expect(await client.get(`${LOCK}:writers`)).not.toContain('crashed');
  });
});

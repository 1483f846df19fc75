import { afterAll, beforeAll, beforeEach, describe, expect, it } from '@jest/globals';
import { Redis } from 'ioredis';
import { setTimeout as sleep } from 'node:timers/promises';
import { connectRedis } from '../../../lib/stores/redis/connect-redis.js';
import { LockScripts } from '../../../lib/stores/redis/node/lock-scripts.js';
import { eventually } from '../../support/eventually.js';
import { LEAST_RULES } from '../../support/servers/least-user.js';
import { RedisServer } from '../../support/servers/redis-server.js';
import { Prng } from '../../verification/simulation/prng.js';

type Store = Awaited<ReturnType<typeof connectRedis>>;

const HOUR_MS = 3_600_000;

let server: RedisServer;
let admin: Redis;
let store: Store;
let other: Store;

beforeAll(async () => {
  server = await RedisServer.start();
  admin = new Redis(server.port, '127.0.0.1');
  await admin.call('ACL', 'SETUSER', 'least', 'on', '>secret', ...LEAST_RULES);
  const options = { nodes: [server.url], ttlMs: 30_000, nodeTimeout: '20s', quarantine: 0 };
  store = await connectRedis({ ...options, nodes: [`redis://least:secret@127.0.0.1:${server.port}`] });
  other = await connectRedis(options);
}, 180_000);
beforeEach(async () => void (await admin.flushall()));
afterAll(async () => {
  await Promise.all([store, other].map(async (each) => each?.close?.()));
  admin?.disconnect();
  await server?.stop();
});

async function addReaders(count: number, name: string, ttlMs = HOUR_MS): Promise<string[]> {
  const owners = Array.from({ length: count }, (_, index) => `catalog-7c9f-x2x9k-1-0123456789ab/${name}-${index}`);
  const results = await Promise.all(owners.map((owner) => store.shared!.acquire('k', owner, ttlMs)));
  expect(results.every(({ acquired }) => acquired)).toBe(true);
  return owners;
}

const releaseAll = (owners: string[]) => Promise.all(owners.map((owner) => store.shared!.release('k', owner)));

describe('Many readers of one key on Redis', () => {
  it('need as many commands each as few do, on short strings, and leave nothing behind', async () => {
    const commandsEach: number[] = [];
    for (const count of [300, 3000]) {
      await admin.config('RESETSTAT');
      const owners = await addReaders(count, 'a');
      expect(await store.inspect!('k')).toMatchObject({ readers: count });
      const texts = await admin.mget(await admin.keys('lock:{k}*'));
      expect(Math.max(...texts.map((text) => text!.length))).toBeLessThan(2000);
      expect(await releaseAll(owners)).not.toContain(false);
      expect(await admin.keys('lock:{k}*')).toEqual([]);
      commandsEach.push(Number(/total_commands_processed:(\d+)/.exec(await admin.info('stats'))![1]) / count);
    }
    expect(commandsEach[1]! / commandsEach[0]!).toBeLessThan(1.3);
  });

  it('hold it exactly until the last end, beside the readers and writers of another instance', async () => {
    const random = new Prng(1);
    const hoursOf = new Map((await addReaders(150, 'a')).map((owner) => [owner, 1]));
    for (let round = 0; hoursOf.size > 0; round++) {
      const verb = random.pick([round < 400 ? 'acquire' : 'release', 'renew', 'release'] as const);
      const last = [...hoursOf].sort(([, a], [, b]) => b - a).map(([name]) => name);
      const known = random.chance(0.3) ? last[0]! : random.pick(last);
      const owner = verb === 'acquire' ? `${random.pick(['other', 'own'])}/${round}` : known;
      const hours = random.pick([...Array(50).keys()]) + 1;
      const result = await (owner.startsWith('other') ? other : store).shared![verb]('k', owner, hours * HOUR_MS);
      expect(typeof result === 'boolean' ? result : result.acquired).toBe(true);
      if (verb === 'release') hoursOf.delete(owner);
      else hoursOf.set(owner, hours);
      const { readers = 0, remainingMs = 0 } = await store.inspect!('k');
      expect([readers, Math.round(remainingMs / HOUR_MS)]).toEqual([hoursOf.size, Math.max(0, ...hoursOf.values())]);
      const writer = await random.pick([store, other]).acquire('k', 'writer/1', HOUR_MS);
      expect(writer.acquired).toBe(hoursOf.size === 0);
    }
  });

  it('free it with the last release if the others have expired', async () => {
    const living = await addReaders(200, 'living');
    const expired = await addReaders(200, 'crashed', HOUR_MS);
    // Not through the store, whose timeout follows the ttl.
    const scripts = new LockScripts(0, HOUR_MS);
    for (const owner of expired) {
      const call = scripts.buildCall({ verb: 'renewShared', key: 'k', owner, ttlMs: 20, minToken: 0 });
      expect(await admin.eval(call.text, call.keyCount, ...call.args)).toBe(0);
    }
    await sleep(30);
    expect(await releaseAll(expired)).not.toContain(true);
    expect(await releaseAll(living)).not.toContain(false);
    expect(await admin.keys('lock:{k}*')).toEqual([]);
  });

  it('stay released after a release by force, when new readers fill the same groups', async () => {
    const forced = await addReaders(300, 'forced');
    expect(await other.forceRelease!('k')).toBe(true);
    const later = await addReaders(300, 'later');
    expect(await Promise.all(forced.map((owner) => store.shared!.renew('k', owner, HOUR_MS)))).not.toContain(true);
    await releaseAll(later);
    expect(await store.inspect!('k')).toMatchObject({ locked: false });
  });

  it.each(['this', 'another'])(
    'are kept away for a waiting writer of %s instance when a second one gives up',
    async (instance) => {
      const patient = instance === 'this' ? store : other;
      await addReaders(1, 'a');
      // Repeated if the machine is so slow that the announcement expires.
      await eventually(async () => {
        await admin.del('lock:{k}:writer', 'lock:{k}:writers');
        await patient.acquire('k', 'patient/1', HOUR_MS, {});
        await patient.inspect!('k');
        await store.acquire('k', 'impatient/1', HOUR_MS, {});
        store.shared!.withdrawWriter!('k', 'impatient/1');
        for (const { shared } of [store, other]) {
          expect(await shared!.acquire('k', 'reader/1', HOUR_MS)).toMatchObject({ acquired: false });
        }
      });
    },
  );
});

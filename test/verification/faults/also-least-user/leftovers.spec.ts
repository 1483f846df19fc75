import { describe, expect, it } from '@jest/globals';
import { Redis } from 'ioredis';
import { LockBusyError, LockUnavailableError } from '../../../../lib/common/errors.js';
import { FENCE_RETENTION_MS } from '../../../../lib/stores/redis/node/lua.js';
import { eventually } from '../../../support/eventually.js';
import type { RedisServer } from '../../../support/servers/redis-server.js';
import type { TcpProxy } from '../../../support/proxies/tcp-proxy.js';
import { on } from '../../../support/clients/on-redis.js';
import {
  fenceName,
  fences,
  setUpRedisNodes,
  lockName,
  owners,
  pttls,
  renewed,
  urls,
} from '../../../support/servers/redis-fixture.js';

const { lab, servers } = setUpRedisNodes();
const NONE = [null, null, null];
const MARKER = 'lock:marker';
const PERMANENT = [MARKER, 'lock:origin', 'lock:roster', 'lock:protocol'];

/** Locks the key on one node only, like a partial attempt of another process. */
const occupy = (server: RedisServer, key: string): Promise<unknown> =>
  on(server, (redis) => redis.set(lockName(key), 'another owner', 'PX', 600_000));

async function setFence(server: RedisServer, key: string, fence: number): Promise<void> {
  await on(server, (redis) => redis.set(fenceName(key), String(fence), 'PX', 600_000));
}

describe('A refused attempt', () => {
  it('leaves no lock on nodes that granted it', async () => {
    const manager = await lab.createManager({ nodes: urls(servers) });
    const key = lab.key();
    await Promise.all([occupy(servers[0], key), occupy(servers[1], key)]);
    await expect(manager.acquire(key, { ttl: '10m' })).rejects.toBeInstanceOf(LockBusyError);
    await eventually(async () => expect(await owners(servers, key)).toEqual(['another owner', 'another owner', null]));
    expect(await fences([servers[2]], key)).toEqual([expect.any(Number)]); // it had been granted there
  });

  it('leaves no lock if five managers compete, and there is at most one winner', async () => {
    const contenders = await Promise.all(
      Array.from({ length: 5 }, async () => {
        const proxies = await lab.proxy(...servers);
        for (const proxy of proxies) proxy.delayRequests(0, 8);
        return lab.createManager({ nodes: urls(proxies) });
      }),
    );
    for (let round = 0; round < 12; round++) {
      const key = lab.key('split');
      const outcomes = await Promise.all(contenders.map((manager) => manager.tryAcquire(key, { ttl: '10m' })));
      const winners = outcomes.filter((lock) => lock !== null);
      expect(winners.length).toBeLessThanOrEqual(1);
      if (winners[0]) {
        // Other managers may have been granted the lock by a minority. After they released it, only the winner is left.
        await eventually(async () => {
          const left = (await owners(servers, key)).filter((owner) => owner !== null);
          expect(left.length).toBeGreaterThanOrEqual(2);
          expect(new Set(left).size).toBe(1);
        });
        expect(await winners[0].release()).toBe(true);
      }
      await eventually(async () => expect(await owners(servers, key)).toEqual(NONE));
    }
  });

  it('leaves no lock if the grants arrive too late', async () => {
    const proxies = await lab.proxy(...servers);
    // Far below the delay, so that all grants are late.
    const manager = await lab.createManager({ nodes: urls(proxies), nodeTimeout: '100ms' });
    for (const proxy of proxies) proxy.delay(1000);
    const key = lab.key();
    const error = await manager.acquire(key, { ttl: '10m' }).catch((reason: unknown) => reason);
    expect(error).toBeInstanceOf(LockUnavailableError);
    const granted = [expect.any(Number), expect.any(Number), expect.any(Number)];
    await eventually(async () => expect(await fences(servers, key)).toEqual(granted));
    await eventually(async () => expect(await owners(servers, key)).toEqual(NONE));
  });
});

describe('A late grant', () => {
  it('of an attempt that no longer waits for the node is released there', async () => {
    const [a, b, c] = servers;
    const [proxy] = await lab.proxy(c);
    const manager = await lab.createManager({ nodes: [a.url, b.url, ...urls([proxy!])] });
    const key = lab.key();
    await Promise.all([occupy(a, key), occupy(b, key)]);
    proxy!.blackhole({ lane: 'requests' });
    const asked = proxy!.received(lockName(key));
    await expect(manager.acquire(key, { ttl: '10m' })).rejects.toBeInstanceOf(LockBusyError);
    await asked;
    expect(await owners([c], key)).toEqual([null]);
    await proxy!.pass();
    await eventually(async () => {
      expect(await fences([c], key)).toEqual([expect.any(Number)]); // it was granted
      expect(await owners([c], key)).toEqual([null]);
    });
  });
});

describe('A request that is lost with its connection', () => {
  /** Runs an attempt whose request and release are both lost. */
  const loseAttempt = async (proxy: TcpProxy, attempt: () => Promise<unknown>, key: string): Promise<void> => {
    proxy.blackhole({ lane: 'requests', drop: true });
    const asked = proxy.received(lockName(key));
    const failed = attempt().catch((reason: unknown) => reason);
    await asked;
    proxy.cut();
    expect(await failed).toBeInstanceOf(LockUnavailableError);
    await proxy.pass();
  };

  it('is not repeated by connections of the module', async () => {
    const [server] = servers;
    const [proxy] = (await lab.proxy(server)) as [TcpProxy];
    const manager = await lab.createManager({ nodes: urls([proxy]) });
    const key = lab.key();
    await loseAttempt(proxy, async () => manager.acquire(key, { ttl: '10m' }), key);
    await eventually(async () => void (await (await manager.acquire(lab.key())).release()));
    expect(await fences([server], key)).toEqual([null]);
  });

  it('leaves no lock if a client of the application repeats it', async () => {
    const [server] = servers;
    const [proxy] = (await lab.proxy(server)) as [TcpProxy];
    const client = lab.closeAfterTest(new Redis(proxy.port, '127.0.0.1', { retryStrategy: () => 20 }));
    client.on('error', () => undefined);
    // The attempt must fail before the client gives up its request, which it does after 20 tries.
    const manager = await lab.createManager({ nodes: [client], nodeTimeout: '300ms' });
    const key = lab.key();
    await loseAttempt(proxy, async () => manager.acquire(key, { ttl: '10m' }), key);
    await eventually(async () => expect(await fences([server], key)).toEqual([expect.any(Number)])); // the repeated request arrived
    await eventually(async () => expect(await owners([server], key)).toEqual([null]));
    await using lock = await manager.acquire(key);
    expect(lock.held).toBe(true);
  });
});

describe('`minHold` on real nodes', () => {
  it.each([1, 3])('keeps the key locked on %i nodes after its release', async (count) => {
    const nodes = servers.slice(0, count);
    const manager = await lab.createManager({ nodes: urls(nodes) });
    const other = await lab.createManager({ nodes: urls(nodes) });
    const key = lab.key();
    const askedAt = performance.now();
    const lock = await manager.acquire(key, { minHold: '1500ms', ttl: '60s' });
    expect(await lock.release()).toBe(true);
    await eventually(async () => {
      for (const owner of await owners(nodes, key)) expect(owner).toMatch(/^released\//);
    });
    for (const pttl of await pttls(nodes, key)) expect(pttl).toBeLessThanOrEqual(1500);
    await expect(other.acquire(key)).rejects.toMatchObject({ code: 'LOCK_BUSY', retryAfterMs: expect.any(Number) });
    await using next = await other.acquire(key, { wait: '60s' });
    expect(performance.now() - askedAt).toBeGreaterThanOrEqual(1490);
    expect(next.fencingToken).toBeGreaterThan(lock.fencingToken);
  });
});

describe('A lock on several keys', () => {
  it.each([1, 3])('has one token on %i nodes, which a majority stores for each key', async (count) => {
    const nodes = servers.slice(0, count);
    const manager = await lab.createManager({ nodes: urls(nodes) });
    const quorum = Math.floor(count / 2) + 1;
    const keys = [lab.key(), lab.key(), lab.key()].sort();
    // The fence of one key is higher than the time of all clocks.
    const ahead = (Date.now() + 3_600_000) * 1000;
    await Promise.all(nodes.map((node) => setFence(node, keys[1]!, ahead)));

    const lock = await manager.acquire(keys);
    expect(lock.fencingToken).toBeGreaterThan(ahead);
    for (const key of keys) {
      const agreeing = (await fences(nodes, key)).filter((fence) => fence === lock.fencingToken);
      expect(agreeing.length).toBeGreaterThanOrEqual(quorum);
    }
    expect(await lock.release()).toBe(true);
    for (const key of keys) {
      await eventually(async () => expect(new Set(await owners(nodes, key))).toEqual(new Set([null])));
      await using next = await manager.acquire(key);
      expect(next.fencingToken).toBeGreaterThan(lock.fencingToken);
    }
  });

  it.each([1, 3])('is granted on %i nodes only if all keys are free', async (count) => {
    const nodes = servers.slice(0, count);
    const manager = await lab.createManager({ nodes: urls(nodes) });
    const [one, two, three] = [lab.key(), lab.key(), lab.key()] as const;
    await using _ = await manager.acquire(two);
    await expect(manager.acquire([one, two, three])).rejects.toMatchObject({ code: 'LOCK_BUSY', key: two });
    for (const key of [one, three]) {
      await eventually(async () => expect(new Set(await owners(nodes, key))).toEqual(new Set([null])));
    }
  });
});

describe('The data on the nodes', () => {
  it('has a ttl, except for the marker, and fences outlive their locks', async () => {
    const nodes = { nodes: urls(servers), quarantine: '500ms' as const };
    const manager = await lab.createManager(nodes);
    const other = await lab.createManager({ nodes: nodes.nodes });
    const [repaired, ahead, kept, several, left] = ['a', 'b', 'c', 'd', 'e'].map((name) => lab.key(name)) as [
      string,
      string,
      string,
      string,
      string,
    ];
    // Write keys in all possible ways: grant, renewal, commit, higher fence, repair, `minHold`, refusal and release.
    await setFence(servers[0], ahead, Date.now() * 1000 + 1e12);
    const committed = await other.acquire(ahead);
    expect((await fences(servers, ahead)).filter((fence) => fence === committed.fencingToken).length).toBeGreaterThan(
      1,
    );
    await using _several = await other.acquire([several, lab.key()]);
    const lock = await other.acquire(repaired, { ttl: '3s' });
    await renewed(lock);
    await on(servers[1], (redis) => redis.del(lockName(repaired), fenceName(repaired)));
    await eventually(async () => expect(await owners(servers, repaired)).not.toContain(null));
    await (await other.acquire(kept, { minHold: '60s' })).release();
    await (await other.acquire(left)).release();
    await expect(other.acquire(kept)).rejects.toBeInstanceOf(LockBusyError);
    await eventually(async () => void (await (await manager.acquire(lab.key())).release()));

    for (const server of servers) {
      await on(server, async (redis) => {
        const names = await redis.keys('*');
        expect(names).toEqual(
          expect.arrayContaining([MARKER, lockName(repaired), fenceName(repaired), fenceName(left)]),
        );
        expect(names).not.toContain(lockName(left));
        for (const name of names) {
          const pttl = await redis.pttl(name);
          if (PERMANENT.includes(name)) expect(pttl).toBe(-1);
          else if (name.endsWith(':fence')) expect(pttl).toBeGreaterThan(FENCE_RETENTION_MS / 2);
          else expect(pttl).not.toBe(-1);
        }
        expect(await redis.pttl(fenceName(left))).toBeGreaterThan(FENCE_RETENTION_MS / 2);
        expect(await redis.pttl(fenceName(repaired))).toBeGreaterThan(FENCE_RETENTION_MS / 2);
        expect(Number(await redis.get(MARKER))).toBeLessThanOrEqual(Date.now());
      });
    }
    expect(lock.held).toBe(true);
    await lock.release();
    await committed.release();
  });

  it('has the escaped key in braces, so that no key collides with the marker', async () => {
    const manager = await lab.createManager({ nodes: [servers[0].url] });
    await using lock = await manager.acquire(['marker', 'a{b}%']);
    expect(lock.held).toBe(true);
    const names = await on(servers[0], (redis) => redis.keys('lock:{*}'));
    expect(names).toEqual(expect.arrayContaining(['lock:{marker}', 'lock:{a%7Bb%7D%25}']));
  });
});

describe('A release', () => {
  it('also deletes the lock on nodes that a renewal repaired', async () => {
    const manager = await lab.createManager({ nodes: urls(servers) });
    const key = lab.key();
    const [, dead] = servers;
    const lock = await manager.acquire(key, { ttl: '3s' });
    await dead.kill();
    await renewed(lock);
    await renewed(lock); // while one node is down
    await dead.restart();
    await eventually(async () => expect(await owners(servers, key)).not.toContain(null), { timeoutMs: 20_000 });
    expect(await lock.release()).toBe(true);
    await eventually(async () => expect(await owners(servers, key)).toEqual(NONE));
  });

  it('is not undone by the late reply of a node that lacked the lock during a renewal', async () => {
    const [a, b, c] = servers;
    const [proxy] = (await lab.proxy(c)) as [TcpProxy];
    // The renewal must still wait for the third node when its reply arrives.
    const manager = await lab.createManager({ nodes: [a.url, b.url, ...urls([proxy])], nodeTimeout: '10s' });
    const key = lab.key();
    const lock = await manager.acquire(key, { ttl: '10m' });
    await eventually(async () => expect(await owners(servers, key)).not.toContain(null));
    await on(c, (redis) => redis.del(lockName(key)));
    proxy.blackhole({ lane: 'replies' });
    await lock.renew(); // two of three nodes renew, and the reply of the third is delayed
    expect(await lock.release()).toBe(true);
    await proxy.pass();
    // With one node down, each lock needs a reply over the delayed connection. So the late reply and a possible repair have been processed after two locks.
    await a.kill();
    await (await manager.acquire(lab.key())).release();
    await (await manager.acquire(lab.key())).release();
    expect(await owners([b, c], key)).toEqual([null, null]);
  });
});

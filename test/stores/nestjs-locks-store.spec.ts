import { afterAll, afterEach, beforeAll, describe, expect, it } from '@jest/globals';
import { Inject, Injectable, Module, type BeforeApplicationShutdown } from '@nestjs/common';
import { Test } from '@nestjs/testing';
import { LockBusyError, LockOptionsError, MemoryStore, type LockStore } from 'nestjs-fenced-lock';
import { NestjsLocksStoreModule } from 'nestjs-fenced-lock/nestjs-locks';
import { NestjsLocksStore } from '../../lib/nestjs-locks/nestjs-locks.store.js';
import { systemRuntime } from '../../lib/common/runtime.js';
import { withMethods } from '../support/locks/manual-locks.js';
import { eventually } from '../support/eventually.js';
import { on } from '../support/clients/on-redis.js';
import { RedisFixture, urls } from '../support/servers/redis-fixture.js';
import type { RedisServer } from '../support/servers/redis-server.js';

const TTL_MS = 60_000;

const lab = new RedisFixture();
let servers: RedisServer[];
const ends: (() => Promise<unknown>)[] = [];

beforeAll(async () => {
  servers = await lab.start(3);
});
afterEach(async () => {
  await Promise.all(ends.splice(0).map((end) => end()));
  await lab.reset();
});
afterAll(() => lab.end());

/** What an application imports from `@nestjs/locks`, which is not published. */
@Injectable()
class LocksStorage {
  source: NestjsLocksStore | undefined;

  registerSource(source: NestjsLocksStore): void {
    this.source = source;
  }
}

/** Releases its lock when `@nestjs/locks` does. */
@Injectable()
class Locks implements BeforeApplicationShutdown {
  released: boolean | undefined;

  constructor(@Inject(LocksStorage) readonly storage: LocksStorage) {}

  async beforeApplicationShutdown(): Promise<void> {
    this.released = await this.storage.source!.release('held until the shutdown', 'owner');
  }
}

@Module({ providers: [LocksStorage, Locks], exports: [LocksStorage] })
class LocksModule {}

async function start(nodes: readonly RedisServer[]) {
  const options = { nodes: urls(nodes), quarantine: 0, nodeTimeout: '1s' } as const;
  const module = await Test.createTestingModule({
    imports: [
      LocksModule,
      NestjsLocksStoreModule.forRootAsync({
        storage: LocksStorage,
        imports: [LocksModule],
        useFactory: () => options,
      }),
    ],
  }).compile();
  const app = await module.init();
  const locks = app.get(Locks, { strict: false });
  return { app, locks, store: locks.storage.source! };
}

async function openStore(nodes: readonly RedisServer[]): Promise<NestjsLocksStore> {
  const { app, store } = await start(nodes);
  ends.push(() => app.close());
  return store;
}

async function acquire(store: NestjsLocksStore, key: string, owner: string, ttl = TTL_MS): Promise<number> {
  const result = await store.acquire(key, owner, ttl);
  if (!result.acquired) throw new Error(`${key} is taken`);
  return result.fencingToken;
}

describe.each([1, 3])('The store for @nestjs/locks, with %i Redis nodes,', (count) => {
  const open = (): Promise<NestjsLocksStore> => openStore(servers.slice(0, count));

  it('gives a key to one owner at a time, with rising tokens', async () => {
    const store = await open();
    const key = lab.key();
    const first = await acquire(store, key, 'a');
    for (const owner of ['a', 'b']) expect(await store.acquire(key, owner, TTL_MS)).toEqual({ acquired: false });
    expect(await store.renew(key, 'b', TTL_MS)).toBe(false);
    expect(await store.release(key, 'b')).toBe(false);
    expect(await store.renew(key, 'a', TTL_MS)).toBe(true);
    expect(await store.release(key, 'a')).toBe(true);
    expect(await store.release(key, 'a')).toBe(false);
    expect(await acquire(store, key, 'b')).toBeGreaterThan(first);
  });

  it('frees a key after its ttl, also after a shorter renewal', async () => {
    const store = await open();
    const [expiring, shortened] = [lab.key(), lab.key()];
    const token = await acquire(store, expiring, 'a', 300);
    await acquire(store, shortened, 'a');
    expect(await store.renew(shortened, 'a', 300)).toBe(true);
    await eventually(async () => expect(await acquire(store, expiring, 'b')).toBeGreaterThan(token));
    expect(await store.renew(expiring, 'a', TTL_MS)).toBe(false);
    expect(await store.release(expiring, 'a')).toBe(false);
    await eventually(() => acquire(store, shortened, 'b'));
  });

  it('lets exactly one of several instances win', async () => {
    const stores = await Promise.all(Array.from({ length: 4 }, open));
    for (let round = 0; round < 30; round++) {
      const key = lab.key();
      const results = await Promise.all(stores.map((store, index) => store.acquire(key, `${index}`, TTL_MS)));
      expect({ round, winners: results.filter(({ acquired }) => acquired).length }).toEqual({ round, winners: 1 });
    }
  });

  it('accepts keys of 500 characters and a ttl of 30 days', async () => {
    const store = await open();
    const key = lab.key().padEnd(500, 'x');
    await acquire(store, key, 'a', 30 * 86_400_000);
    expect(await store.renew(key, 'a', 30 * 86_400_000)).toBe(true);
    expect(await store.release(key, 'a')).toBe(true);
  });

  it('excludes the locks of DistributedLockModule, which know the process that holds the key', async () => {
    const store = await open();
    const locks = await lab.createManager({ nodes: urls(servers.slice(0, count)) });
    const key = lab.key();
    await acquire(store, key, 'a');
    const error = await locks.acquire(key).catch((reason: unknown) => reason);
    expect(error).toBeInstanceOf(LockBusyError);
    expect((error as LockBusyError).holder).toMatchObject({ pid: process.pid });
    await store.release(key, 'a');
    const lock = await locks.acquire(key);
    expect(await store.acquire(key, 'a', TTL_MS)).toEqual({ acquired: false });
    await lock.release();
  });
});

describe('NestjsLocksStore', () => {
  it('repeats an attempt after a split vote, with a new owner, which it then renews and releases', async () => {
    const owners: string[] = [];
    const memory = new MemoryStore();
    const attempt: LockStore['acquire'] = async (key, owner, ttlMs) => {
      owners.push(owner);
      return owners.length < 3 ? { acquired: false, splitVote: true } : memory.acquire(key, owner, ttlMs);
    };
    const store = new NestjsLocksStore(withMethods(memory, { acquire: attempt }), systemRuntime);
    await acquire(store, 'a', 'owner');
    expect(new Set(owners).size).toBe(3);
    expect((await memory.inspect('a')).owner).toBe(owners[2]);
    expect(await store.renew('a', 'owner', TTL_MS)).toBe(true);
    expect(await store.release('a', 'owner')).toBe(true);
  });
});

describe('NestjsLocksStoreModule', () => {
  it('closes the store after @nestjs/locks has released its locks', async () => {
    const { app, locks, store } = await start(servers);
    await acquire(store, 'held until the shutdown', 'owner');
    await app.close();
    expect(locks.released).toBe(true);
    await expect(store.acquire('a', 'owner', TTL_MS)).rejects.toThrow(/unavailable|closed|not connected/);
  });

  it('refuses invalid options', async () => {
    expect(() => NestjsLocksStoreModule.forRoot({ nodes: [] } as never)).toThrow(/LocksStorage of @nestjs\/locks/);
    const open = (options: object): Promise<unknown> =>
      Test.createTestingModule({
        imports: [
          NestjsLocksStoreModule.forRootAsync({
            ...{ storage: LocksStorage, imports: [LocksModule], useFactory: () => options as never },
          }),
        ],
      }).compile();
    await expect(open({ nodes: [] })).rejects.toThrow(LockOptionsError);
    await expect(open({ store: {} })).rejects.toThrow(/PostgreSQL is not supported, because/);
  });

  it('closes its connections if another store is registered already', async () => {
    @Injectable()
    class TakenStorage {
      registerSource(): void {
        throw new Error('another store is registered');
      }
    }
    @Module({ providers: [TakenStorage], exports: [TakenStorage] })
    class TakenModule {}
    const [server] = servers as [RedisServer];
    const countClients = (): Promise<number> =>
      on(server, async (redis) => ((await redis.client('LIST')) as string).trim().split('\n').length);
    const before = await countClients();
    const options = { storage: TakenStorage, imports: [TakenModule], useFactory: () => ({ nodes: [server.url] }) };
    const module = Test.createTestingModule({ imports: [NestjsLocksStoreModule.forRootAsync(options)] });
    await expect(module.compile()).rejects.toThrow('another store is registered');
    await eventually(async () => expect(await countClients()).toBe(before));
  });
});

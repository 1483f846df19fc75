import { expect } from '@jest/globals';
import { randomUUID } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import type { LockUnavailableError } from '../../../../lib/common/errors.js';
import { LockManager } from '../../../../lib/manager/lock-manager.js';
import { connectRedis } from '../../../../lib/stores/redis/connect-redis.js';
import type { RedisStoreOptions } from '../../../../lib/stores/redis/open-redlock.js';
import type { RedisNodeEntry } from '../../../../lib/stores/redis/redis-client.js';
import type { RedlockStore } from '../../../../lib/stores/redis/redlock.store.js';
import { SHORTEST_PAUSE_MS } from '../../../../lib/stores/redis/roll-call/roster-lua.js';
import { on } from '../../../support/clients/on-redis.js';
import { eventually } from '../../../support/eventually.js';
import { onTestFinished } from '../../../support/on-test-finished.js';
import { TcpProxy } from '../../../support/proxies/tcp-proxy.js';
import { RedisServer, type RedisServerOptions } from '../../../support/servers/redis-server.js';

/** Only a roll call ends a pause during a test. */
export const TTL_MS = 600_000;

export interface Instance {
  readonly store: RedlockStore;
  readonly locks: LockManager;
  readonly log: readonly string[];
  /** Asks for a key as soon as the server answers. Default: a new key. */
  ask(key?: string): Promise<'granted' | 'busy' | 'paused'>;
}

export async function startRedis(options?: RedisServerOptions): Promise<RedisServer> {
  const server = await RedisServer.start(options);
  onTestFinished(() => server.stop());
  return server;
}

export async function startProxy(server: RedisServer): Promise<TcpProxy> {
  const proxy = await TcpProxy.start(server.port);
  onTestFinished(() => proxy.close());
  return proxy;
}

/** Resolves when the instance listens, however slow the machine is. */
export async function open(
  node: RedisNodeEntry,
  options: Partial<RedisStoreOptions> = {},
  connect = connectRedis,
): Promise<Instance> {
  const log: string[] = [];
  const { ttlMs = TTL_MS } = options;
  const store = await connect({ nodes: [node], ttlMs, nodeTimeout: '10s', log: (line) => log.push(line), ...options });
  onTestFinished(() => store.close());
  const locks = new LockManager(store, { defaults: { ttl: `${ttlMs}ms` } });
  const ask = (key: string): ReturnType<Instance['ask']> =>
    store.acquire(key, randomUUID(), 1000).then(
      ({ acquired }) => (acquired ? 'granted' : 'busy'),
      (error: LockUnavailableError) => (error.causes[0]?.untilMs ? 'paused' : Promise.reject(error)),
    );
  return { store, locks, log, ask: (key = randomUUID()) => eventually(() => ask(key)) };
}

/** Lets the instances read the messages about each other. */
export const settle = (): Promise<void> => sleep(300);

export const save = (server: RedisServer): Promise<unknown> => on(server, (redis) => redis.save());

export async function expectEarlyEnd(instance: Instance): Promise<void> {
  await eventually(async () => expect(await instance.ask()).toBe('granted'));
}

export async function expectFullPause(instance: Instance): Promise<void> {
  await eventually(async () => expect(await instance.ask()).toBe('paused'));
  await sleep(SHORTEST_PAUSE_MS + 1000);
  expect(await instance.ask()).toBe('paused');
}

/** Returns for how long each entry of the roster lasts, in ms. */
export async function readEntries(server: RedisServer): Promise<number[]> {
  const text = await on(server, (redis) => redis.get('lock:roster'));
  const { entries } = JSON.parse(text!) as { entries: Record<string, number> };
  return Object.values(entries).map((untilMs) => untilMs - Date.now());
}

/**
 * The other lock packages.
 *
 * To add one:
 * 1. Run `npm install <package>` in bench/.
 * 2. Define it here with `ioredisPeer`, or with `peer` if it doesn't use ioredis, and add it to `PEERS`.
 */
import { spawn } from 'node:child_process';
import { existsSync, readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { fileURLToPath, pathToFileURL } from 'node:url';
import type { Redis } from 'ioredis';
import { connectAll, connectWithDefaults, disconnectAll } from './connections.js';
import { POLL_MS, TTL_MS, type ClientOptions, type Contender, type LockClient } from './contender.js';

/** Loads packages of bench/package.json. They have no types, so that the benchmark compiles without them. */
export const require = createRequire(new URL('../package.json', import.meta.url));

type Lock = LockClient['lock'];

/** For packages that need a maximum number of attempts even if they wait without a limit. */
const MAX_ATTEMPTS = 1_000_000;

/** Returns the package's options for an interval, or none if it should keep its default. */
function polling<T extends object>({ pollMs = POLL_MS }: ClientOptions, options: (ms: number) => T): Partial<T> {
  return pollMs === 'default' ? {} : options(pollMs);
}

const redlock4 = ioredisPeer('redlock', 'redlock 4.2.0', (clients, options) => {
  const Redlock = require('redlock');
  const redlock = new Redlock(clients, redlockOptions(options));
  return async (key, work) => {
    const lock = await redlock.lock(key, TTL_MS);
    await work?.();
    await lock.unlock();
  };
});

const redlock5 = ioredisPeer('redlock5', 'redlock 5.0.0-beta.2', (clients, options) => {
  const { default: Redlock } = require('redlock5');
  return lockWithRedlock5(new Redlock(clients, redlockOptions(options)));
});

/** A fork of redlock 5. */
const sesamecareRedlock = ioredisPeer(
  '@sesamecare-oss/redlock',
  '@sesamecare-oss/redlock 1.4.0',
  (clients, options) => {
    const { Redlock } = require('@sesamecare-oss/redlock');
    return lockWithRedlock5(new Redlock(clients, redlockOptions(options)));
  },
);

export function redlockOptions(options: ClientOptions): object {
  return {
    retryCount: options.waits ? -1 : 0,
    ...polling(options, (ms) => ({ retryDelay: ms, retryJitter: ms / 2 })),
  };
}

function lockWithRedlock5(redlock: any): Lock {
  return async (key, work) => {
    const lock = await redlock.acquire([key], TTL_MS);
    await work?.();
    await lock.release();
  };
}

/** Its mutex refreshes itself by default. */
export const redisSemaphore = ioredisPeer('redis-semaphore', 'redis-semaphore 6.0.0', (clients, options) => {
  const { Mutex, RedlockMutex } = require('redis-semaphore');
  const mutexOptions = {
    lockTimeout: TTL_MS,
    ...polling(options, (ms) => ({ retryInterval: ms })),
    acquireTimeout: options.waits ? 60_000 : 1000,
    acquireAttemptsLimit: options.waits ? MAX_ATTEMPTS : 1,
  };
  return async (key, work) => {
    const mutex =
      clients.length === 1 ? new Mutex(clients[0], key, mutexOptions) : new RedlockMutex(clients, key, mutexOptions);
    await mutex.acquire();
    await work?.();
    await mutex.release();
  };
});

const redlockUniversal = ioredisPeer('redlock-universal', 'redlock-universal 0.8.5', (clients, options) => {
  const { createLock, createRedlock, IoredisAdapter } = require('redlock-universal');
  const adapters = clients.map((client) => new IoredisAdapter(client));
  const lockOptions = {
    ttl: TTL_MS,
    retryAttempts: options.waits ? MAX_ATTEMPTS : 0,
    ...polling(options, (ms) => ({ retryDelay: ms })),
  };
  return async (key, work) => {
    const lock =
      adapters.length === 1
        ? createLock({ adapter: adapters[0], key, ...lockOptions })
        : createRedlock({ adapters, key, ...lockOptions });
    const handle = await lock.acquire();
    await work?.();
    await lock.release(handle);
  };
});

const verrou = ioredisPeer('@verrou/core', '@verrou/core 0.5.2', async (clients, options) => {
  if (clients.length > 1) throw new Error('it locks on one Redis only');
  const { LockFactory } = await importEsModule('@verrou/core');
  const { RedisStore } = await importEsModule('@verrou/core/drivers/redis');
  const locks = new LockFactory(new RedisStore({ connection: clients[0] }), {
    retry: { attempts: options.waits ? MAX_ATTEMPTS : 1, ...polling(options, (ms) => ({ delay: ms })) },
  });
  return async (key, work) => {
    const lock = locks.createLock(key, TTL_MS);
    if (!(await lock.acquire())) throw new Error(`${key} is taken`);
    await work?.();
    await lock.release();
  };
});

/** Uses node-redis, which the package requires. */
const redisKit = peer('@redis-kit/lock', '@redis-kit/lock 0.1.0-3', async (options) => {
  const { Redlock } = require('@redis-kit/lock');
  const { createClient } = require('redis');
  const clients = options.urls.map((url) => createClient({ url }).on('error', () => undefined));
  await Promise.all(clients.map((client) => client.connect()));
  const locks = new Redlock(clients, {
    ...polling(options, (ms) => ({ retryDelayMs: ms, retryJitterMs: ms / 2 })),
    maxRetryAttempts: options.waits ? MAX_ATTEMPTS : 0,
  });
  return {
    async lock(key, work) {
      const lock = await locks.acquire(key, TTL_MS);
      if (!lock) throw new Error(`${key} is taken`);
      await work?.();
      await lock.release();
    },
    close: async () => {
      await Promise.all(clients.map((client) => client.close()));
    },
  };
});

/** Runs in its own Nest application, with the version of Nest that the package installs. */
const murlock = peer('murlock', 'murlock 4.4.0', async (options) => {
  const { urls, waits } = options;
  if (urls.length > 1) throw new Error('it locks on one Redis only');
  const requireOfMurlock = createRequire(require.resolve('murlock'));
  requireOfMurlock('reflect-metadata');
  const { NestFactory } = requireOfMurlock('@nestjs/core');
  const { MurLockModule, MurLockService } = require('murlock');
  const module = MurLockModule.forRoot({
    redisOptions: { url: urls[0] },
    // The package has no default. This is the value in its README.
    wait: 1000,
    ...polling(options, (ms) => ({ wait: ms })),
    maxAttempts: waits ? MAX_ATTEMPTS : 1,
    // 'none' would log everything.
    logLevel: 'error',
    blocking: waits,
  });
  const app = await NestFactory.createApplicationContext(module, { logger: false });
  const service = app.get(MurLockService);
  const noWork = async (): Promise<void> => undefined;
  return {
    lock: (key, work = noWork) => service.runWithLock(key, TTL_MS, work),
    close: () => app.close(),
  };
});

export const PEERS: readonly Contender[] = [
  redlock4,
  redlock5,
  sesamecareRedlock,
  redisSemaphore,
  redlockUniversal,
  verrou,
  redisKit,
  murlock,
];

/** For scenarios that would take too long with all packages. */
export const MAIN_PEERS: readonly Contender[] = [redlock5, redisSemaphore];

/** The other packages that are fastest with concurrent locks. */
export const FASTEST_PEERS: readonly Contender[] = [verrou, redisKit];

/** `id` is the name in the dependencies of bench/package.json. */
export function peer(
  id: string,
  name: string,
  open: (options: ClientOptions) => Promise<Pick<LockClient, 'lock' | 'close'>>,
): Contender {
  return {
    id,
    peerName: name,
    open: async (options) => {
      assertInstalled(id);
      return { name, role: 'peer', ...(await open(options)) };
    },
  };
}

/** Creates a peer that locks with ioredis clients. */
export function ioredisPeer(
  id: string,
  name: string,
  createLock: (clients: readonly Redis[], options: ClientOptions) => Promise<Lock> | Lock,
): Contender {
  return peer(id, name, async (options) => {
    const clients = await (options.defaultClientOptions ? connectWithDefaults : connectAll)(options.urls);
    return { lock: await createLock(clients, options), close: () => disconnectAll(clients) };
  });
}

/** Imports a package that can't be loaded with `require`. */
export async function importEsModule(id: string): Promise<any> {
  return import(pathToFileURL(require.resolve(id)).href);
}

export function assertInstalled(id: string): void {
  if (!isInstalled(id)) throw new Error('not installed');
}

/** Rows name the version of bench/package.json, so another version doesn't count. */
function isInstalled(id: string): boolean {
  const manifest = new URL(`../node_modules/${id}/package.json`, import.meta.url);
  if (!existsSync(manifest)) return false;
  const pinned = require('./package-lock.json').packages[`node_modules/${id}`];
  // The version of redlock 5 starts with a `v`.
  return JSON.parse(readFileSync(manifest, 'utf8')).version.replace(/^v/, '') === pinned.version;
}

/**
 * Installs the packages of bench/package-lock.json if one is missing or has another version. If that fails, it logs a
 * message and resolves.
 */
export async function installPeers(log: (line: string) => void): Promise<void> {
  if (PEERS.every(({ id }) => isInstalled(id))) return;
  log('Installing the other lock packages into bench/node_modules …');
  const npmArguments = ['ci', '--no-audit', '--no-fund', '--ignore-scripts', '--loglevel=error'];
  const code = await new Promise((resolve) => {
    const npm = spawn('npm', npmArguments, {
      cwd: fileURLToPath(new URL('..', import.meta.url)),
      stdio: ['ignore', 'ignore', 'inherit'],
    });
    npm.on('error', resolve);
    npm.on('close', resolve);
  });
  if (code !== 0) log(`The other packages could not be installed (${String(code)}). The benchmark runs without them.`);
}

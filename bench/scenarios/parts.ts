import { Redis } from 'ioredis';
import { now } from '../../lib/common/deadline.js';
import { systemRuntime } from '../../lib/common/runtime.js';
import { LockManager } from '../../lib/locks/lock-manager.js';
import { Owners } from '../../lib/stores/owner.js';
import { connectRedis } from '../../lib/stores/redis/connect-redis.js';
import { FENCE_RETENTION_MS } from '../../lib/stores/redis/node/lua.js';
import { LockScripts } from '../../lib/stores/redis/node/lock-scripts.js';
import { loadScripts, openBareRedis } from '../contenders/bare-redis.js';
import { lockOwnKeys, TTL_MS, type LockClient } from '../contenders/contender.js';
import { openDecorated, openWithLock } from '../contenders/fenced-lock.js';
import { measure, median, sampler } from '../measure.js';
import { scaleOperations, scaleRounds, type ScenarioSettings } from '../scenario.js';
import type { Table } from '../table.js';

const TOKENS_PER_MS = 1000;
const OPERATIONS = 200;

/** Measures what each layer of the package adds to the time for a free lock. Each row contains the one above it. */
export async function measureParts(settings: ScenarioSettings): Promise<Table> {
  const options = { urls: settings.urls, waits: false };
  const [url] = settings.urls as [string];
  const clients = [
    await openBareRedis(options),
    await openOneScript(url),
    await openLockScripts(url),
    await openStore(url),
    await openManager(url),
    await openWithLock(options),
    await openDecorated(options),
  ] as const;
  try {
    const [first, ...others] = clients.map((client) => ({
      name: client.name,
      role: client.role,
      takeSample: sampler(
        { operations: scaleOperations(OPERATIONS, settings), concurrency: 1 },
        lockOwnKeys(client, 1000),
      ),
    }));
    const table = await measure(
      {
        title: 'Parts of a lock, 1 node',
        operation: 'acquiring and releasing a lock that no other client uses',
        remark:
          'Each row contains the previous one. *Added µs* is the difference between them. *µs in Redis* is how long the server works on the commands, according to `INFO commandstats`.',
        benchmarks: [first!, ...others],
        rounds: 150,
        ratioOf: 'total time',
        columns: ['ratio', 'ratioQuartiles', 'medianUs', 'addedUs', 'cpuUs'],
        addedTo: 'previous row',
      },
      settings,
    );
    const serverUs = await measureServerTimes(url, clients, settings);
    return {
      ...table,
      columns: [...table.columns, { key: 'serverUs', head: 'µs in Redis', digits: 1 }],
      rows: table.rows.map((row, index) => ({ ...row, figures: { ...row.figures, serverUs: serverUs[index]! } })),
    };
  } finally {
    await Promise.all(clients.map((client) => client.close()));
  }
}

/** Returns for each client how long the server works on the commands of one lock, in µs. */
async function measureServerTimes(
  url: string,
  clients: readonly LockClient[],
  settings: ScenarioSettings,
): Promise<number[]> {
  const redis = new Redis(url);
  const operations = scaleOperations(OPERATIONS, settings);
  const samples = clients.map((): number[] => []);
  for (let round = 0; round < scaleRounds(30, settings); round++) {
    for (const [index, client] of clients.entries()) {
      await redis.config('RESETSTAT');
      for (let count = 0; count < operations; count++) await client.lock('measured');
      const statistics = await redis.info('commandstats');
      const usOf = (command: string): number =>
        Number(new RegExp(`cmdstat_${command}:.*?usec=(\\d+)`).exec(statistics)?.[1]);
      // The time of a script includes its commands. Only the first client also sends SET itself.
      samples[index]!.push((usOf('evalsha') + (index === 0 ? usOf('set') : 0)) / operations);
    }
  }
  redis.disconnect();
  return samples.map(median);
}

type Request = (key: string, owner: string) => Promise<unknown>;

function lockClient(name: string, acquire: Request, release: Request, close: () => Promise<void>): LockClient {
  const owners = new Owners(systemRuntime.random);
  return {
    name,
    role: 'ours',
    async lock(key, work) {
      const owner = owners.next(now(systemRuntime.clock));
      await acquire(key, owner);
      await work?.();
      await release(key, owner);
    },
    close,
  };
}

/** The same commands as the first row, but both in scripts. A lock that decides more than `SET NX` needs that. */
async function openOneScript(url: string): Promise<LockClient> {
  const client = new Redis(url);
  const [acquire, release] = (await loadScripts(
    client,
    `return redis.call('SET', KEYS[1], ARGV[1], 'NX', 'PX', ARGV[2]) and 1 or 0`,
    `return redis.call('GET', KEYS[1]) == ARGV[1] and redis.call('DEL', KEYS[1]) or 0`,
  )) as [string, string];
  return lockClient(
    'both commands in scripts',
    (key, owner) => client.evalsha(acquire, 1, key, owner, TTL_MS),
    (key, owner) => client.evalsha(release, 1, key, owner),
    async () => client.disconnect(),
  );
}

async function openLockScripts(url: string): Promise<LockClient> {
  const client = new Redis(url);
  const scripts = new LockScripts(0, FENCE_RETENTION_MS);
  await loadScripts(client, ...scripts.texts);
  let token = Date.now() * TOKENS_PER_MS;
  const send = (verb: 'acquire' | 'release', key: string, owner: string): Promise<unknown> => {
    const isAcquire = verb === 'acquire';
    const request = { verb, key, owner, ttlMs: isAcquire ? TTL_MS : 0, minToken: isAcquire ? ++token : 0 };
    const { sha, keyCount, args } = scripts.buildCall(request);
    return client.evalsha(sha, keyCount, ...args);
  };
  return lockClient(
    'scripts with fencing token and queue',
    (key, owner) => send('acquire', key, owner),
    (key, owner) => send('release', key, owner),
    async () => client.disconnect(),
  );
}

const storeOptions = (url: string) => ({ nodes: [url], ttlMs: TTL_MS, quarantine: 0, nodeTimeout: '1s' }) as const;

async function openStore(url: string): Promise<LockClient> {
  const store = await connectRedis(storeOptions(url));
  return lockClient(
    'RedlockStore: timeouts, batches, majority',
    (key, owner) => store.acquire(key, owner, TTL_MS),
    (key, owner) => store.release(key, owner),
    () => store.close(),
  );
}

async function openManager(url: string): Promise<LockClient> {
  const manager = new LockManager(await connectRedis(storeOptions(url)));
  return {
    name: 'LockManager: lease, renewal, events',
    role: 'ours',
    async lock(key, work) {
      const lock = await manager.acquire(key);
      await work?.();
      await lock.release();
    },
    close: () => manager.shutdown(0),
  };
}

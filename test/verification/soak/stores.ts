import { Redis } from 'ioredis';
import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import pg from 'pg';
import { on } from '../../support/clients/on-redis.js';
import { PostgresServer } from '../../support/servers/postgres-server.js';
import { startRedisNodes, stopAll, type RedisServer } from '../../support/servers/redis-server.js';
import type { Prng } from '../simulation/prng.js';
import type { StoreSettings } from './contender.js';

export interface Fault {
  readonly name: string;

  readonly minMs: number;
  begin(): Promise<void>;
  end(): Promise<void>;
}

/** Causes random faults, one after the other. */
export class RandomFaults {
  readonly count = new Map<string, number>();
  #ended = false;

  constructor(
    private readonly faults: readonly Fault[],
    private readonly random: Prng,
    private readonly ttlMs: number,
  ) {}

  async run(): Promise<void> {
    while (!this.#ended) {
      const fault = this.random.pick(this.faults);
      this.count.set(fault.name, (this.count.get(fault.name) ?? 0) + 1);
      await fault.begin();
      await sleep(fault.minMs + this.random.between(0, 1.5 * this.ttlMs));
      await fault.end();
      // Some faults start during the quarantine of a node that restarted without data.
      await sleep(this.random.between(0, 2 * this.ttlMs));
    }
  }

  end(): void {
    this.#ended = true;
  }
}

export const STORES = ['memory', 'one Redis', 'three nodes', 'Postgres', 'fallback', 'one Redis and fallback'] as const;
export type StoreName = (typeof STORES)[number];

/** The servers of one store, with their possible faults. */
export interface TestedStore {
  readonly settings: StoreSettings;
  /** The memory store works only within one process. */
  readonly processes: number;
  readonly managers: number;
  readonly faults: readonly Fault[];
  /** Whether a ttl above the quarantine is safe under these faults. */
  readonly allowsLongTtl?: true;
  /** Returns the locks that are left on the servers. */
  leftovers(): Promise<string[]>;
  stop(): Promise<void>;
}

type Server = RedisServer | PostgresServer;

/** Long enough that every process notices the outage before the server restarts. Leases don't cover a server that ends the sessions of paused processes. */
const MIN_DOWN_MS = 1000;

export async function startStore(name: StoreName): Promise<TestedStore> {
  const many = { processes: 3, managers: 1 };
  if (name === 'memory') {
    return {
      settings: {},
      processes: 1,
      managers: 3,
      faults: [],
      leftovers: async () => [],
      stop: async () => undefined,
    };
  }
  if (name === 'Postgres') {
    const server = await PostgresServer.start();
    const faults = [freeze('Postgres', [server]), restart('Postgres', [server])];
    const leftovers = (): Promise<string[]> => leftoversOnPostgres(server);
    return { settings: { postgres: server.url }, ...many, faults, leftovers, stop: () => server.stop() };
  }
  const nodes = await startRedisNodes(name.startsWith('one Redis') ? 1 : 3);
  const each = nodes.flatMap((node, index) => [freeze(`node ${index}`, [node]), restart(`node ${index}`, [node])]);
  const all = freeze('all nodes', nodes);
  const settings = { nodes: nodes.map(({ url }) => url) };
  const onNodes = async (): Promise<string[]> => (await Promise.all(nodes.map(leftoversOnRedis))).flat();
  if (!name.endsWith('fallback')) {
    return { settings, ...many, faults: [...each, all], leftovers: onNodes, stop: () => stopAll(nodes) };
  }
  const server = await PostgresServer.start();
  const isSingle = nodes.length === 1;
  return {
    settings: { ...settings, postgres: server.url },
    ...many,
    ...(isSingle ? { allowsLongTtl: true } : {}),
    // Some outages are long enough for a failover.
    faults: [
      ...each,
      all,
      longer(all),
      longer(restart('all nodes', nodes)),
      ...(isSingle ? nodes.flatMap(quickRestarts) : []),
      freeze('Postgres', [server]),
      restart('Postgres', [server]),
    ],
    leftovers: async () => [...(await onNodes()), ...(await leftoversOnPostgres(server))],
    stop: async () => {
      await Promise.all([stopAll(nodes), server.stop()]);
    },
  };
}

function freeze(what: string, servers: readonly Server[]): Fault {
  return {
    name: `freeze ${what}`,
    minMs: 0,
    begin: async () => servers.forEach((server) => server.freeze()),
    end: async () => servers.forEach((server) => server.thaw()),
  };
}

/** Redis restarts without data, Postgres with its committed data. */
function restart(what: string, servers: readonly Server[]): Fault {
  return {
    name: `restart ${what}`,
    minMs: MIN_DOWN_MS,
    begin: async () => void (await Promise.all(servers.map((server) => server.kill()))),
    end: async () => void (await Promise.all(servers.map((server) => server.restart()))),
  };
}

/** The node is back before a failover begins, as under a supervisor. */
function quickRestarts(node: RedisServer): Fault[] {
  const withoutData: Fault = {
    name: 'restart at once',
    minMs: 0,
    begin: () => node.restart(),
    end: async () => undefined,
  };
  const withOldData: Fault = {
    name: 'restart at once from a snapshot',
    minMs: 0,
    begin: async () => void (await on(node, (redis) => redis.save())),
    end: async () => {
      await node.restart();
      await rm(join(node.folder, 'dump.rdb'));
    },
  };
  return [withoutData, withOldData];
}

function longer(fault: Fault): Fault {
  return { ...fault, name: `${fault.name} for long`, minMs: 4000 };
}

/** Returns locks that were not released, and keys without a ttl. */
async function leftoversOnRedis({ port }: RedisServer): Promise<string[]> {
  const client = new Redis(port, '127.0.0.1');
  try {
    // With a fallback, each server keeps the id of its data for good.
    const keys = (await client.keys('lock:{*')).filter((key) => key !== 'lock:{%probe}:data');
    const left = await Promise.all(
      keys.map(async (key) => {
        if (/\}$/.test(key)) return [`${key} on ${port}`];
        return (await client.pttl(key)) === -1 ? [`${key} on ${port} without a ttl`] : [];
      }),
    );
    return left.flat();
  } finally {
    client.disconnect();
  }
}

async function leftoversOnPostgres({ url }: PostgresServer): Promise<string[]> {
  const client = new pg.Client({ connectionString: url });
  await client.connect();
  try {
    const { rows } = await client.query(`SELECT count(*)::int AS n FROM pg_locks WHERE locktype = 'advisory'`);
    const { n } = rows[0] as { n: number };
    return n > 0 ? [`${n} advisory locks`] : [];
  } finally {
    await client.end();
  }
}

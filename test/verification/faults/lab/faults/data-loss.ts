import assert from 'node:assert/strict';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { findFaketime, findRedisServer } from '../../../../../scripts/find-servers.mjs';
import { eventually } from '../../../../support/eventually.js';
import { RedisServer } from '../../../../support/servers/redis-server.js';
import { TcpProxy } from '../../../../support/proxies/tcp-proxy.js';
import { on } from '../../../../support/clients/on-redis.js';
import type { Experiment } from '../experiment.js';
import { runFault, usesRedis, usesSeveralNodes, type Fault } from '../fault.js';

/** A Redis whose wall clock can be set. */
export class RedisWithFakeClock {
  private constructor(
    readonly server: RedisServer,
    private readonly folder: string,
  ) {}

  static async start(): Promise<RedisWithFakeClock> {
    const library = findFaketime();
    if (!library) throw new Error('libfaketime was not found. Run `apt-get install libfaketime`, or set FAKETIME_LIB');
    const folder = await mkdtemp(join(tmpdir(), 'faketime-'));
    await writeFile(join(folder, 'offset'), '+0');
    const wrapper = join(folder, 'redis-server');
    // jemalloc reads the time before libfaketime is initialized. So this uses the allocator of glibc.
    const settings = [
      `LD_PRELOAD=libc_malloc_debug.so.0:${library}`,
      `FAKETIME_TIMESTAMP_FILE=${join(folder, 'offset')}`,
      'FAKETIME_CACHE_DURATION=1',
      'FAKETIME_DONT_FAKE_MONOTONIC=1',
    ];
    await writeFile(wrapper, `#!/bin/sh\nexec env ${settings.join(' ')} ${findRedisServer()} "$@"\n`, { mode: 0o755 });
    const before = process.env['REDIS_SERVER_BIN'];
    process.env['REDIS_SERVER_BIN'] = wrapper;
    try {
      return new RedisWithFakeClock(await RedisServer.start(), folder);
    } finally {
      if (before === undefined) delete process.env['REDIS_SERVER_BIN'];
      else process.env['REDIS_SERVER_BIN'] = before;
    }
  }

  /** Takes effect within a second. */
  async setClockAhead(seconds: number): Promise<void> {
    await writeFile(join(this.folder, 'offset'), `+${seconds}`);
  }

  async stop(): Promise<void> {
    await this.server.stop();
    await rm(this.folder, { recursive: true, force: true });
  }
}

/** A holder that was not notified writes this long after the fault. */
const WRITE_DELAY_MS = 1200;
/** By default, a primary waits for more replicas before it sends its data. */
const WITHOUT_SYNC_DELAY = ['--repl-diskless-sync-delay', '0'];

/** Faults after which Redis nodes lack locks. After a restart of the only node, a holder may reclaim its lock. */
export const DATA_LOSS_FAULTS: readonly Fault[] = [
  {
    id: 'flushall',
    title: 'FLUSHALL on all nodes while a lock is held',
    description: 'the data is lost, but all connections stay open',
    appliesTo: usesRedis,
    limits: ({ backend }) => (backend === 'both' ? [] : ['renewal']),
    run: (experiment) =>
      runFault(experiment, {
        begin: async () =>
          void (await Promise.all(experiment.servers.map((server) => on(server, (redis) => redis.flushall())))),
        lastsMs: WRITE_DELAY_MS,
      }),
  },
  {
    id: 'nodes-without-data',
    title: 'two nodes restart without data, one after the other',
    description: 'while a lock is held, and before a renewal repairs the first node. So a majority lacks the lock',
    appliesTo: usesSeveralNodes,
    limits: ({ backend, nodes }) => (nodes > 3 || backend === 'both' ? ['no overlap'] : ['renewal']),
    run: (experiment) =>
      runFault(experiment, {
        begin: async () => {
          for (const server of experiment.servers.slice(0, 2)) await server.restart();
        },
        lastsMs: WRITE_DELAY_MS,
      }),
  },
  {
    id: 'restart-empty',
    title: 'the only node restarts at once, without data',
    description: 'as a Redis without persistence does',
    appliesTo: ({ backend }) => backend === 'single redis',
    limits: () => ['no overlap'],
    run: (experiment) =>
      runFault(experiment, { begin: () => experiment.servers[0]!.restart(), lastsMs: WRITE_DELAY_MS }),
  },
  {
    id: 'restart-snapshot',
    title: 'the only node crashes, and loads a snapshot from before the lock',
    description: 'as a Redis with its default settings does',
    appliesTo: ({ backend }) => backend === 'single redis',
    limits: () => ['no overlap'],
    run: restartFromSnapshot,
  },
  {
    id: 'failover',
    title: 'the only node fails over to a replica that lacks the last writes',
    description: 'as with Sentinel and managed Redis, because replication is asynchronous',
    appliesTo: ({ backend }) => backend === 'single redis',
    limits: () => ['no overlap'],
    run: failOver,
  },
  {
    id: 'server-clock',
    title: "one node's clock jumps an hour ahead",
    description: 'Redis uses its wall clock for expiry, so the lock expires there immediately',
    appliesTo: usesRedis,
    // No limits: a holder whose bare majority includes this node loses it before a renewal repairs the other nodes.
    limits: () => [],
    run: async (experiment) => {
      const jumping = await RedisWithFakeClock.start();
      experiment.servers[0] = jumping.server;
      try {
        await runFault(experiment, {
          begin: () => jumping.setClockAhead(3600),
          // The clock changes within a second, and the next renewal detects the loss.
          lastsMs: 3000,
        });
      } finally {
        await jumping.stop();
      }
    },
  },
];

async function restartFromSnapshot(experiment: Experiment): Promise<void> {
  const server = experiment.servers[0]!;
  await experiment.startWorkers();
  await experiment.recordBaseline();
  await on(server, (redis) => redis.save());
  try {
    await experiment.holdLock();
    experiment.faultStarted();
    await server.restart();
  } finally {
    // The next experiment must restart without data.
    await rm(join(server.folder, 'dump.rdb'));
  }
  experiment.faultEnded();
  await sleep(WRITE_DELAY_MS);
  experiment.holder.send({ do: 'write' });
  await experiment.recover();
}

/** The replica is disconnected before the first lock. Then the primary dies, and its successor has the data of the replica. */
async function failOver(experiment: Experiment): Promise<void> {
  const [primary] = experiment.servers;
  await on(primary!, (redis) => redis.config('SET', WITHOUT_SYNC_DELAY[0]!.slice(2), WITHOUT_SYNC_DELAY[1]!));
  const line = await TcpProxy.start(primary!.port);
  const replica = await RedisServer.start({
    args: [...WITHOUT_SYNC_DELAY, '--replicaof', '127.0.0.1', String(line.port)],
  });
  try {
    await experiment.startWorkers();
    await eventually(async () => assert.match(await replicationOf(replica), /master_link_status:up/));
    line.blackhole();
    await experiment.recordBaseline();
    await experiment.holdLock();
    experiment.faultStarted();
    await primary!.kill();
    await on(replica, (redis) => redis.replicaof('NO', 'ONE'));
    // The successor has the address of the old primary, like with a DNS name or a virtual IP.
    await primary!.restart();
    await on(primary!, (redis) => redis.replicaof('127.0.0.1', replica.port));
    await eventually(async () => assert.match(await replicationOf(primary!), /master_link_status:up/));
    await on(primary!, (redis) => redis.replicaof('NO', 'ONE'));
    experiment.faultEnded();
    await sleep(WRITE_DELAY_MS);
    experiment.holder.send({ do: 'write' });
    await experiment.recover();
  } finally {
    await line.close();
    await replica.stop();
  }
}

function replicationOf(server: RedisServer): Promise<string> {
  return on(server, (redis) => redis.info('replication'));
}

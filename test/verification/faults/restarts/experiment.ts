import { Injectable, type INestApplicationContext } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { Cron, ScheduleModule, SchedulerRegistry } from '@nestjs/schedule';
import { CronTime } from 'cron';
import { randomUUID } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import type { DistributedLockModuleOptions, Lock, LockManager } from '../../../../lib/index.js';
import { VERSIONS, type VersionName } from '../../../integration/upgrade/versions.js';
import { on } from '../../../support/clients/on-redis.js';
import { eventually } from '../../../support/eventually.js';
import { TcpProxy } from '../../../support/proxies/tcp-proxy.js';
import { RedisSentinel } from '../../../support/servers/redis-sentinel.js';
import { RedisServer } from '../../../support/servers/redis-server.js';

type Node = NonNullable<DistributedLockModuleOptions['nodes']>[number];

/** Running servers. `fail` resolves when Redis is back. */
interface Setup {
  nodeOf(instance: number): Node;
  fail(): Promise<void>;
  stop(): Promise<unknown>;
}

export interface Experiment {
  readonly fault: string;
  /** The version of the first instance, which holds a lock. */
  readonly holder: VersionName;
  /** Whether each instance can report, so that the pause must end early. */
  readonly endsEarly: boolean;
  start(): Promise<Setup>;
}

export interface Result {
  /** From the return of Redis until each instance of this version had got a new lock. */
  readonly pauseMs: number;
  readonly isLockKept: boolean;
  readonly hasTwoHolders: boolean;
  /** How often the run that was going on has started. */
  readonly runs: number;
  readonly isRunCompleted: boolean;
}

const INSTANCES = 3;
const OUTAGE_MS = 1000;
const ASK_EVERY_MS = 20;
/** The default `quarantine`, and a margin. */
const LONGEST_PAUSE_MS = 50_000;
/** An instance that finds a run without its lock repeats it within this time. */
const REPEAT_MS = 3000;
const HALF_A_DAY_MS = 43_200_000;

async function oneServer(saves: boolean): Promise<Setup> {
  const server = await RedisServer.start();
  if (saves) await on(server, (redis) => redis.set('other data', '').then(() => redis.save()));
  const fail = (): Promise<void> =>
    server
      .kill()
      .then(() => sleep(OUTAGE_MS))
      .then(() => server.restart());
  return { nodeOf: () => server.url, fail, stop: () => server.stop() };
}

async function sentinel(fault: 'kill' | 'freeze'): Promise<Setup> {
  const group = await RedisSentinel.start();
  const fail = async (): Promise<void> => {
    const primary = await group.primary();
    await group.waitForReplication();
    await primary[fault]();
    await group.waitForNewPrimary(primary);
  };
  return { nodeOf: () => group.options, fail, stop: () => group.stop() };
}

/** The holder gets no sign of the failure, and can't reach the new server, which the others find at once. */
async function silentForHolder(): Promise<Setup> {
  const server = await RedisServer.start();
  const proxy = await TcpProxy.start(server.port);
  const fail = (): Promise<void> => {
    proxy.blackhole();
    return server.restart();
  };
  const stop = (): Promise<void> => proxy.close().then(() => server.stop());
  return { nodeOf: (instance) => (instance === 0 ? proxy.url() : server.url), fail, stop };
}

const SILENT = 'the server is replaced, and the holder gets no answer';
export const EXPERIMENTS: readonly Experiment[] = [
  { fault: 'a restart without data', holder: 'new', endsEarly: true, start: () => oneServer(false) },
  { fault: 'a restart without data', holder: 'old', endsEarly: true, start: () => oneServer(false) },
  { fault: 'a restart from a snapshot', holder: 'new', endsEarly: true, start: () => oneServer(true) },
  { fault: 'Sentinel replaces a killed primary', holder: 'new', endsEarly: true, start: () => sentinel('kill') },
  { fault: 'Sentinel replaces a silent primary', holder: 'new', endsEarly: true, start: () => sentinel('freeze') },
  { fault: SILENT, holder: 'new', endsEarly: false, start: silentForHolder },
  { fault: SILENT, holder: 'old', endsEarly: false, start: silentForHolder },
];

/** Three instances with default options ask for keys all the time. The first one holds a lock, and one of them runs a job. */
export async function runExperiment(experiment: Experiment): Promise<Result> {
  const setup = await experiment.start();
  const apps: INestApplicationContext[] = [];
  const job = { runs: 0, end: Promise.withResolvers<void>() };
  const stopAsking = new AbortController();
  try {
    const start = async (index: number): Promise<LockManager> => {
      const version = index === 0 ? experiment.holder : 'new';
      const app = await startApplication(version, setup.nodeOf(index), () => (job.runs++, job.end.promise));
      apps.push(app);
      return app.get(VERSIONS[version].LockManager);
    };
    // The holder comes last, so the others must learn of it while they run.
    const others = await Promise.all(Array.from({ length: INSTANCES - 1 }, (_, index) => start(index + 1)));
    const holder = await start(0);
    const lock = await holder.acquire('report', { wait: '10s' });
    scheduleBilling(apps);
    await eventually(() => job.runs > 0 || Promise.reject(new Error('The job has not started')));

    const askers = (experiment.endsEarly ? [holder, ...others] : others).map((locks) => new Asker(locks, lock));
    const asking = askers.map((asker) => asker.run(stopAsking.signal));
    await sleep(500);
    await setup.fail();
    const backAt = performance.now();
    const findGrants = (): number[] => askers.map(({ grants }) => grants.find(({ askedAt }) => askedAt > backAt)!.at);
    const pauseMs = Math.max(...(await eventually(findGrants, { timeoutMs: LONGEST_PAUSE_MS }))) - backAt;
    await sleep(REPEAT_MS);
    stopAsking.abort();
    await Promise.all(asking);

    const isLockKept = lock.held && (await lock.release());
    job.end.resolve();
    await sleep(REPEAT_MS);
    const [status] = await others[0]!.jobs();
    const isRunCompleted = status?.lastSuccess !== undefined && status.incomplete === undefined;
    const hasTwoHolders = askers.some((asker) => asker.hasSeenTwoHolders);
    return { pauseMs, isLockKept, hasTwoHolders, runs: job.runs, isRunCompleted };
  } finally {
    stopAsking.abort();
    job.end.resolve();
    await Promise.allSettled(apps.map((app) => app.close()));
    await setup.stop();
  }
}

/** Asks for new keys, and for that of a held lock. */
class Asker {
  readonly grants: { readonly askedAt: number; readonly at: number }[] = [];
  hasSeenTwoHolders = false;

  constructor(
    private readonly locks: LockManager,
    private readonly held: Lock,
  ) {}

  async run(signal: AbortSignal): Promise<void> {
    const { locks, held } = this;
    while (!signal.aborted) {
      const askedAt = performance.now();
      await Promise.allSettled([
        locks.withLock(randomUUID(), { wait: 0 }, () => this.grants.push({ askedAt, at: performance.now() })),
        locks.withLock(held.key, { wait: 0 }, () => (this.hasSeenTwoHolders ||= held.held)),
      ]);
      await sleep(ASK_EVERY_MS);
    }
  }
}

function dailyIn(ms: number): string {
  const dueAt = new Date(Date.now() + ms);
  return `${dueAt.getUTCSeconds()} ${dueAt.getUTCMinutes()} ${dueAt.getUTCHours()} * * *`;
}

/** A time that is chosen before the start can pass during it, and a new job doesn't catch up on that. */
function scheduleBilling(apps: readonly INestApplicationContext[]): void {
  const daily = dailyIn(2000);
  for (const app of apps) app.get(SchedulerRegistry).getCronJob('billing').setTime(new CronTime(daily, 'UTC'));
}

function startApplication(
  version: VersionName,
  node: Node,
  work: () => Promise<void>,
): Promise<INestApplicationContext> {
  const { DistributedLockModule, WithLock } = VERSIONS[version];

  @Injectable()
  class Billing {
    @Cron(dailyIn(HALF_A_DAY_MS), { name: 'billing', timeZone: 'UTC' })
    @WithLock('billing', { catchUp: '1h' })
    async bill(): Promise<void> {
      await work();
    }
  }

  const imports = [ScheduleModule.forRoot(), DistributedLockModule.forRoot({ nodes: [node] })];
  return NestFactory.createApplicationContext(
    { module: class AppModule {}, imports, providers: [Billing] },
    { logger: false },
  );
}

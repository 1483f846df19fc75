/** Runs the instances of one build, and answers each `SampleOrder` with a `Sample`. Argument: BuildSettings as JSON. */
import 'reflect-metadata';
import { randomUUID } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { Redis } from 'ioredis';
import type { DistributedLockModuleOptions, LockManager } from 'nestjs-fenced-lock';
import pg from 'pg';
import type { TcpProxy } from '../../test/support/proxies/tcp-proxy.js';
import { pickCart } from '../cart.js';
import { redisOptions, startApplication, type Build } from '../contenders/fenced-lock.js';
import { behindDelay } from '../network.js';
import { DueJobs } from './due-jobs.js';
import type { Sample } from './figures.js';
import { LOADS, ROUND_TRIPS_MS, WORK_MS, type Callers, type Load, type Store } from './loads.js';

export interface BuildSettings {
  /** The URL of the main entry point. */
  readonly entry: string;
  readonly store: Store;
  readonly nodeUrls: readonly string[];
  readonly postgresUrl: string | undefined;
}

export interface SampleOrder {
  readonly load: Load;
  readonly durationMs: number;
}

interface Instance {
  readonly manager: LockManager;
  readonly options: DistributedLockModuleOptions;
  readonly hangingProxy: TcpProxy | undefined;
}

const INSTANCES = Math.max(...LOADS.map((load) => load.instances.length));
/** Opens the connections for notifications, and lets Node compile the code. */
const WARM_UP: SampleOrder = {
  load: {
    name: 'warm-up',
    instances: Array.from({ length: INSTANCES }, () => ({ count: 20 })),
    keys: 10,
    options: { wait: '10s' },
  },
  durationMs: 1000,
};
const HEALTH_CHECK_MS = 50;

const { entry, store, nodeUrls, postgresUrl } = JSON.parse(process.argv[2]!) as BuildSettings;
const build = (await import(entry)) as Build;
let requests = 0;

/** Counts in the clients, because a hung node counts nothing, and no build has to support it. */
function countRequests(prototype: object, method: string): void {
  const send = Reflect.get(prototype, method) as (...args: unknown[]) => unknown;
  Reflect.set(prototype, method, function (this: unknown, ...args: unknown[]): unknown {
    requests++;
    return send.apply(this, args);
  });
}

async function startInstance(roundTripMs: number): Promise<Instance> {
  const nodes = await Promise.all(nodeUrls.map((url) => behindDelay(url, roundTripMs)));
  let options: DistributedLockModuleOptions = redisOptions({ urls: nodes.map(({ url }) => url) });
  if (postgresUrl !== undefined) {
    const file = new URL('stores/postgres/index.js', entry);
    const { postgres } = (await import(file.href)) as typeof import('nestjs-fenced-lock/postgres');
    const source = postgres((await behindDelay(postgresUrl, roundTripMs)).url);
    options = nodes.length > 0 ? { ...options, fallback: source } : { store: source };
  }
  const { manager } = await startApplication(options, build);
  return { manager, options, hangingProxy: store.hasHungNode && nodes.at(-1)!.proxy };
}

function nextKeys({ keys }: Load, prefix: string, caller: number): string | string[] {
  if (keys === 'new') return randomUUID();
  return keys === 'cart' ? pickCart(prefix) : `${prefix}:${caller % keys}`;
}

async function runLoad({ load, durationMs }: SampleOrder): Promise<Sample> {
  const prefix = randomUUID();
  const grants = load.instances.map(() => 0);
  let failedCalls = 0;
  let isOver = false;
  const runCaller = async (instance: number, caller: number, { pauseMs }: Callers): Promise<void> => {
    while (!isOver) {
      try {
        await instances[instance]!.manager.withLock(nextKeys(load, prefix, caller), load.options, async () => {
          grants[instance]!++;
          await sleep(WORK_MS);
        });
      } catch (error) {
        if (!(error instanceof build.LockError) || error instanceof build.LockOptionsError) throw error;
        failedCalls++;
        // A call that fails without a request would otherwise block the event loop.
        await sleep(1);
      }
      if (pauseMs !== undefined && !isOver) await sleep(pauseMs * (0.5 + Math.random()));
    }
  };
  requests = 0;
  const startedAt = performance.now();
  const running = load.instances.flatMap((callers, instance) =>
    Array.from({ length: callers.count }, (_, caller) => runCaller(instance, caller, callers)),
  );
  await sleep(durationMs);
  isOver = true;
  const sample = { grants: [...grants], failedCalls, requests, durationMs: performance.now() - startedAt };
  await Promise.all(running);
  return sample;
}

async function runJobs(jobs: DueJobs): Promise<Sample> {
  requests = 0;
  const { completed, failed, durationMs } = await jobs.untilEnded();
  return { grants: [completed], failedCalls: failed, requests, durationMs };
}

async function takeSample(order: SampleOrder): Promise<Sample> {
  const { areJobs, instances: callers } = order.load;
  const jobs = areJobs && (await DueJobs.startUntilDue(build, instances[0]!.options, callers[0]!.count));
  for (const { hangingProxy } of instances) hangingProxy?.blackhole({ lane: 'requests' });
  const sample = await (jobs ? runJobs(jobs) : runLoad(order));
  for (const { hangingProxy } of instances) hangingProxy?.delayRequests(0);
  await jobs?.close();
  await untilHealthy();
  return sample;
}

async function untilHealthy(): Promise<void> {
  for (const { manager } of instances) {
    while ((await manager.health()).nodes.some(({ state }) => state !== 'up')) await sleep(HEALTH_CHECK_MS);
  }
}

countRequests(Redis.prototype, 'sendCommand');
countRequests(pg.Client.prototype, 'query');
const instances: Instance[] = [];
for (let index = 0; index < INSTANCES; index++) {
  instances.push(await startInstance(ROUND_TRIPS_MS[index % ROUND_TRIPS_MS.length]!));
}
await untilHealthy();
await runLoad(WARM_UP);
process.on('message', (order: SampleOrder) => void takeSample(order).then((sample) => process.send!(sample)));
process.send!('ready');

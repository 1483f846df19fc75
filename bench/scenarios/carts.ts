import { setTimeout as sleep } from 'node:timers/promises';
import type { DistributedLockModuleOptions } from 'nestjs-fenced-lock';
import { ARTICLES, CART_SIZE, pickCart } from '../cart.js';
import { connectAll, disconnectAll } from '../contenders/connections.js';
import { runContenders, TTL_MS } from '../contenders/contender.js';
import { postgres, redisOptions, startApplication } from '../contenders/fenced-lock.js';
import { require } from '../contenders/peers.js';
import { behindDelay } from '../network.js';
import { scaleOperations, type ScenarioSettings } from '../scenario.js';
import type { Row, Table } from '../table.js';

const ORDERS = 40;
const WORK_MS = 5;
const WAIT_MS = 10_000;
const ROUND_TRIP_MS = 10;
const REDLOCK = 'redlock 5.0.0-beta.2';
/** The default of redlock. */
const RETRY_DELAY_MS = 200;

interface Instance {
  readonly lock: (keys: string[], work: () => Promise<void>) => Promise<void>;
  readonly close: () => unknown;
}

interface Contender {
  readonly name: string;
  readonly peerName?: string;
  readonly open: () => Promise<Instance>;
}

/** Orders whose lists of keys overlap. */
export async function lockCarts(settings: ScenarioSettings): Promise<Table> {
  const redis = await behindDelay(settings.urls[0]!, ROUND_TRIP_MS);
  const database = await behindDelay(settings.serverUrl, ROUND_TRIP_MS);
  const onRedis = redisOptions({ urls: [redis.url] });
  const onPostgres = { store: postgres(database.url) };
  const contenders: Contender[] = [
    { name: 'one Redis: lists', open: () => openLists(onRedis) },
    { name: 'one Redis: nested locks', open: () => openNested(onRedis) },
    { name: `one Redis: lists of ${REDLOCK}`, peerName: REDLOCK, open: () => openRedlock(redis.url) },
    { name: 'PostgreSQL: lists', open: () => openLists(onPostgres) },
    { name: 'PostgreSQL: nested locks', open: () => openNested(onPostgres) },
  ];
  const carts = Array.from({ length: scaleOperations(ORDERS, settings) }, () => pickCart('article'));
  const { results, leftOut } = await runContenders(contenders, (contender) => measureRow(contender, carts));
  return {
    title: 'Carts with several keys',
    about:
      `Two instances in one process get ${ORDERS} orders at once. Each locks ${CART_SIZE} of ${ARTICLES} articles, works for ${WORK_MS} ms, and may wait for ${WAIT_MS / 1000} s. ` +
      `A round trip takes ${ROUND_TRIP_MS} ms. Nested locks take the keys in sorted order, and redlock polls at its default interval.`,
    columns: [
      { key: 'totalMs', head: 'total time, ms', digits: 0 },
      { key: 'longestWaitMs', head: 'longest wait, ms', digits: 0 },
      { key: 'failed', head: 'failed calls', digits: 0 },
    ],
    rows: results,
    leftOut,
    chart: { column: 'totalMs', better: 'lower' },
  };
}

async function measureRow({ name, peerName, open }: Contender, carts: readonly string[][]): Promise<Row> {
  const instances = [await open(), await open()];
  try {
    // The first round opens the connections for notifications, and lets Node compile the code.
    await placeOrders(instances, carts);
    return { name, role: peerName ? 'peer' : 'ours', figures: await placeOrders(instances, carts) };
  } finally {
    for (const { close } of instances) await close();
  }
}

async function placeOrders(instances: readonly Instance[], carts: readonly string[][]): Promise<Row['figures']> {
  const startedAt = performance.now();
  let longestWaitMs = 0;
  let failed = 0;
  const work = async (): Promise<void> => {
    longestWaitMs = performance.now() - startedAt;
    await sleep(WORK_MS);
  };
  const onFailure = (): void => {
    longestWaitMs = performance.now() - startedAt;
    failed++;
  };
  await Promise.all(carts.map((keys, index) => instances[index % instances.length]!.lock(keys, work).catch(onFailure)));
  return { totalMs: performance.now() - startedAt, longestWaitMs, failed };
}

async function openLists(options: DistributedLockModuleOptions): Promise<Instance> {
  const { manager, close } = await startApplication(options);
  return { lock: (keys, work) => manager.withLock(keys, { wait: `${WAIT_MS}ms` }, work), close };
}

async function openNested(options: DistributedLockModuleOptions): Promise<Instance> {
  const { lock, close } = await openLists(options);
  const lockEach: Instance['lock'] = ([first, ...rest], work) =>
    first === undefined ? work() : lock([first], () => lockEach(rest, work));
  return { lock: (keys, work) => lockEach(keys.toSorted(), work), close };
}

async function openRedlock(url: string): Promise<Instance> {
  const { default: Redlock } = require('redlock5');
  const clients = await connectAll([url]);
  const redlock = new Redlock(clients, { retryCount: WAIT_MS / RETRY_DELAY_MS });
  return {
    async lock(keys, work) {
      const lock = await redlock.acquire(keys, TTL_MS);
      await work();
      await lock.release();
    },
    close: () => disconnectAll(clients),
  };
}

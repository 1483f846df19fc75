import { Redis } from 'ioredis';
import { setTimeout as sleep } from 'node:timers/promises';
import { TcpProxy } from '../../test/support/proxies/tcp-proxy.js';
import { postgres, redisOptions, startApplication, type Application } from '../contenders/fenced-lock.js';
import { scaleOperations, type ScenarioSettings } from '../scenario.js';
import type { Row, Table } from '../table.js';

type Locks = Application['manager'];

const SHARED = { mode: 'shared' } as const;
const LATENCY_MS = 10;
const IN_FLIGHT = 64;

export async function lockInParallel(settings: ScenarioSettings): Promise<Table> {
  const scale = (count: number): number => scaleOperations(count, settings);
  const url = settings.urls[0]!;
  const admin = new Redis(url);
  const proxy = await TcpProxy.start(Number(new URL(url).port));
  const near = await startApplication(redisOptions(settings));
  const far = await startApplication(redisOptions({ urls: [`redis://127.0.0.1:${proxy.port}`] }));
  const database = await startApplication({ store: postgres(settings.serverUrl) });
  proxy.delay(LATENCY_MS);
  try {
    const readers = (count: number): Promise<number> => costOfReaders(near.manager, admin, scale(count));
    const rate = (inFlight: number, count: number): Promise<number> =>
      locksPerMs(database.manager, inFlight, scale(count));
    await rate(IN_FLIGHT, 5000); // compiles the code
    const costs = {
      'Time in Redis, 3,000 readers against 300': (await readers(3000)) / (await readers(300)),
      'Round trips for a refusal': await roundTripsOfRefusal(far.manager, scale(100), scale(20)),
      'Readers refused after a writer gave up': await refusalsAfterWriter(near.manager),
    };
    const gains = {
      'Slots in use, of 100': await slotsInUse(far.manager, scale(100), scale(200)),
      'PostgreSQL, locks a second, 64 in flight against 1': (await rate(IN_FLIGHT, 10_000)) / (await rate(1, 2000)),
    };
    return {
      title: 'Readers, slots and parallel calls',
      about: `Readers take one key one after the other, and release it together. For slots, Redis is ${LATENCY_MS} ms away, and 300 calls of 200 ms wait. Round trips are the time of a refusal with 100 taken slots against that of a plain lock, rounded.`,
      columns: [
        { key: 'cost', head: 'cost', digits: 1 },
        { key: 'gain', head: 'gain', digits: 1 },
      ],
      rows: [
        ...Object.entries(costs).map(([name, cost]): Row => ({ name, role: 'ours', figures: { cost } })),
        ...Object.entries(gains).map(([name, gain]): Row => ({ name, role: 'ours', figures: { gain } })),
      ],
      chart: { column: 'cost', better: 'lower' },
    };
  } finally {
    await Promise.all([near, far, database].map(({ close }) => close()));
    admin.disconnect();
    await proxy.close();
  }
}

/** Returns the CPU time of Redis. */
async function costOfReaders(locks: Locks, admin: Redis, count: number): Promise<number> {
  const cpu = async (): Promise<number> =>
    [...(await admin.info('cpu')).matchAll(/used_cpu_(?:sys|user):([\d.]+)/g)].reduce(
      (sum, [, s]) => sum + Number(s),
      0,
    );
  const before = await cpu();
  const held = [];
  while (held.length < count) held.push(await locks.acquire('catalog', SHARED));
  await Promise.all(held.map((lock) => lock.release()));
  return (await cpu()) - before;
}

/** Doesn't count the first calls, which find all slots free. */
async function slotsInUse(locks: Locks, slots: number, workMs: number): Promise<number> {
  let [started, running, most] = [0, 0, 0];
  const work = async (): Promise<void> => {
    running++;
    if (++started > slots) most = Math.max(most, running);
    await sleep(workMs);
    running--;
  };
  await Promise.all(Array.from({ length: 3 * slots }, () => locks.withLock('api', { slots, wait: '1m' }, work)));
  return most;
}

async function roundTripsOfRefusal(locks: Locks, slots: number, samples: number): Promise<number> {
  const held = await Promise.all(Array.from({ length: slots }, () => locks.acquire('full', { slots, wait: '1m' })));
  const shortestMs = async (options: { slots?: number }): Promise<number> => {
    const times: number[] = [];
    while (times.length < samples) {
      const startedAt = performance.now();
      if (await locks.tryAcquire('full', options)) throw new Error('a taken slot was granted');
      times.push(performance.now() - startedAt);
    }
    return Math.min(...times);
  };
  const ratio = (await shortestMs({ slots })) / (await shortestMs({}));
  await Promise.all(held.map((lock) => lock.release()));
  return Math.round(ratio);
}

async function refusalsAfterWriter(locks: Locks): Promise<number> {
  const first = await locks.acquire('prices', SHARED);
  if (await locks.tryAcquire('prices', { wait: '50ms' })) throw new Error('a writer got the key of a reader');
  for (let refusals = 0; ; refusals++) {
    const next = await locks.tryAcquire('prices', SHARED);
    if (!next) continue;
    await Promise.all([first.release(), next.release()]);
    return refusals;
  }
}

async function locksPerMs(locks: Locks, inFlight: number, count: number): Promise<number> {
  let left = count;
  const startedAt = performance.now();
  const repeat = async (_: unknown, caller: number): Promise<void> => {
    while (left-- > 0) await (await locks.acquire(`order:${caller}`)).release();
  };
  await Promise.all(Array.from({ length: inFlight }, repeat));
  return count / (performance.now() - startedAt);
}

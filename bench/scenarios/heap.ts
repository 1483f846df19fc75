import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import type { DistributedLockModuleOptions, Lock } from 'nestjs-fenced-lock';
import { postgres, startApplication } from '../contenders/fenced-lock.js';
import { scaleOperations, type ScenarioSettings } from '../scenario.js';
import type { Row, Table } from '../table.js';

const LOCKS = 10_000;
const BATCH_SIZE = 100;
const MB = 2 ** 20;

setFlagsFromString('--expose-gc');
const collectGarbage = runInNewContext('gc') as () => void;

export async function measureHeap(settings: ScenarioSettings): Promise<Table> {
  const count = scaleOperations(LOCKS, settings);
  return {
    title: `Heap for ${count.toLocaleString('en-US')} held locks`,
    about: 'Growth between two full garbage collections, after a warm-up.',
    columns: [{ key: 'heapMb', head: 'MB', digits: 1 }],
    rows: [
      await measureStore('Redis', { nodes: [...settings.urls] }, count),
      await measureStore('PostgreSQL', { store: postgres(settings.serverUrl) }, count),
    ],
    chart: { column: 'heapMb', better: 'lower' },
  };
}

async function measureStore(name: string, options: DistributedLockModuleOptions, count: number): Promise<Row> {
  const { manager, close } = await startApplication(options);
  const locks: Lock[] = [];
  const hold = async (total: number): Promise<void> => {
    while (locks.length < total) {
      const keys = Array.from({ length: BATCH_SIZE }, (_, index) => `held:${locks.length + index}`);
      locks.push(...(await Promise.all(keys.map((key) => manager.acquire(key)))));
    }
  };
  const releaseAll = async (): Promise<void> => {
    while (locks.length > 0) await Promise.all(locks.splice(0, BATCH_SIZE).map((lock) => lock.release()));
  };
  try {
    // Compiled code is on the heap, too.
    await hold(count / 5);
    await releaseAll();
    const before = usedHeap();
    await hold(count);
    return { name, role: 'ours', figures: { heapMb: (usedHeap() - before) / MB } };
  } finally {
    await releaseAll();
    await close();
  }
}

function usedHeap(): number {
  collectGarbage();
  return process.memoryUsage().heapUsed;
}

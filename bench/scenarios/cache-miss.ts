import { machineTime } from '../../test/support/processes/machine-time.js';
import { CACHE_CONTENDERS } from '../contenders.js';
import { median } from '../measure.js';
import { behindDelay } from '../network.js';
import { scaleContenders, scaleOperations, scaleRounds, type ScenarioSettings } from '../scenario.js';
import type { Row, Table } from '../table.js';
import { WorkerGroup, type OpenContender } from '../worker-group.js';
import { ROUND_TRIP_MS } from './behind-network.js';
import { START_DELAY_MS } from './handoff.js';

const PROCESSES = 2;
const CALLERS = 50;
const WORK_MS = 50;
const ROUNDS = 3;

/** All callers miss one cache entry together, and one of them computes it. */
export async function missCacheTogether(settings: ScenarioSettings): Promise<Table> {
  const { url, proxy } = await behindDelay(settings.urls[0]!, ROUND_TRIP_MS);
  let group: WorkerGroup | undefined;
  try {
    group = await WorkerGroup.start(PROCESSES, scaleContenders(CACHE_CONTENDERS, settings), {
      urls: [url],
      waits: true,
    });
    const timesMs = new Map(group.contenders.map((contender) => [contender, [] as number[]]));
    // The first burst opens connections and loads scripts.
    for (const contender of group.contenders) await timeBurst(group, contender, 2);
    for (let round = 0; round < scaleRounds(ROUNDS, settings); round++) {
      for (const [contender, times] of timesMs)
        times.push(await timeBurst(group, contender, scaleOperations(CALLERS / PROCESSES, settings)));
    }
    return createTable(timesMs, group.leftOut);
  } finally {
    await group?.stop();
    await proxy.close();
  }
}

/** Returns the time until the last caller has the entry, in ms. */
async function timeBurst(group: WorkerGroup, contender: OpenContender, callers: number): Promise<number> {
  const startsAt = machineTime() + START_DELAY_MS;
  const key = `bench:cache:${contender.id}:${startsAt}`;
  const fills = await group.run('missCache', contender, { key, callers, startsAt, workMs: WORK_MS });
  const computations = fills.reduce((sum, fill) => sum + fill.computations, 0);
  if (computations !== 1) throw new Error(`${contender.name} has computed the entry ${computations} times`);
  return Math.max(...fills.map(({ endedAt }) => endedAt)) - startsAt;
}

function createTable(timesMs: ReadonlyMap<OpenContender, readonly number[]>, leftOut: readonly string[]): Table {
  const [baselineMs] = timesMs.values().map((times) => median(times));
  const rows = Array.from(timesMs, ([{ name, role }, times]): Row => {
    const lastMs = median(times);
    return { name, role, figures: { lastMs, ratio: lastMs / baselineMs! } };
  });
  return {
    title: `${CALLERS} callers miss a cache`,
    about:
      `They are in ${PROCESSES} processes, and one computes the entry in ${WORK_MS} ms. A round trip to the cache or the lock takes ${ROUND_TRIP_MS} ms. ` +
      'Without `reuse`, each caller looks again under the lock. Other packages poll, at their default interval unless stated.',
    columns: [
      { key: 'lastMs', head: 'until the last caller has it, ms', digits: 0 },
      { key: 'ratio', head: 'time ratio', digits: 1 },
    ],
    rows,
    chart: { column: 'lastMs', better: 'lower' },
    leftOut,
  };
}

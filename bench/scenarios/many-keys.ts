import { POLLING_CONTENDERS } from '../contenders.js';
import { median, quantile } from '../measure.js';
import { CITED_RUNS, combineRuns } from '../repeated-runs.js';
import type { ScenarioSettings } from '../scenario.js';
import type { Table } from '../table.js';
import type { Grant } from '../worker-group.js';
import { LONG_WAIT, measureBehindNetwork, SAMPLE_MS, smallestShareOf, type NetworkLoad } from './behind-network.js';
import { CALLERS, PROCESSES, summarize } from './handoff.js';

/** Each key has one caller in each process. */
const KEYS = CALLERS / PROCESSES;
/** Many keys need most of the CPU of a small machine until Node has compiled the code. */
const WARM_UP_MS = 15_000;
/** Calls often find their key taken, but each store can serve them all. */
const ARRIVALS_PER_SECOND = 240;
/** The runs share their processes, because the warm-up takes longer than all of them. */
const WARM_KEYS: Omit<NetworkLoad, 'toFigures'> = { keys: KEYS, warmUpMs: () => WARM_UP_MS, runs: CITED_RUNS };

/** Many accounts or orders, each of which a few callers want at the same time. */
export async function competeForManyKeys(settings: ScenarioSettings): Promise<Table> {
  const runs = await measureBehindNetwork(settings, {
    ...WARM_KEYS,
    toFigures: (name, { grants, waitsMs }, durationMs) => ({
      perSecond: (grants.length * 1000) / durationMs,
      handOffs: handOffsPerSecond(name, grants, durationMs),
      smallestShare: smallestShareOf(grants),
      longWaitMs: quantile(waitsMs, 0.99),
    }),
  });
  const layout: Omit<Table, 'rows'> = {
    title: 'Many keys with a few waiters each',
    about:
      `The same callers and network, for ${SAMPLE_MS / 1000} s. Each of ${KEYS} keys has one caller in each of the ${PROCESSES} processes. ` +
      'Grants also include those to a caller that takes its key again while the others wait. ' +
      `Each row warms up for ${WARM_UP_MS / 1000} s, and then has all its runs in the same processes.`,
    columns: [
      { key: 'perSecond', head: 'grants/s', digits: 0 },
      { key: 'handOffs', head: 'hand-offs/s', digits: 0 },
      { key: 'smallestShare', head: 'smallest share of a process, %', digits: 0 },
      LONG_WAIT,
    ],
    chart: { column: 'perSecond', better: 'higher' },
  };
  return combineRuns(runs.map((run) => ({ ...layout, ...run })));
}

/** Like requests, the calls arrive whether or not earlier ones have ended. */
export async function arriveAtRandom(settings: ScenarioSettings): Promise<Table> {
  const runs = await measureBehindNetwork(settings, {
    ...WARM_KEYS,
    arrivalsPerSecond: ARRIVALS_PER_SECOND,
    contenders: POLLING_CONTENDERS.filter(({ peerName }) => !peerName || peerName.startsWith('redis-semaphore')),
    toFigures: (name, { grants, waitsMs }, durationMs) => ({
      perSecond: (grants.length * 1000) / durationMs,
      handOffs: handOffsPerSecond(name, grants, durationMs),
      medianWaitMs: median(waitsMs),
      longWaitMs: quantile(waitsMs, 0.99),
    }),
  });
  const layout: Omit<Table, 'rows'> = {
    title: 'Calls that arrive at random',
    about:
      `The same keys, network and warm-up, with the faster of the two other packages. ${ARRIVALS_PER_SECOND} calls a second arrive at random times and for random keys, as requests do. ` +
      'A wait lasts from the arrival to the grant, so it includes at least one round trip.',
    columns: [
      { key: 'perSecond', head: 'grants/s', digits: 0 },
      { key: 'medianWaitMs', head: 'median wait, ms', digits: 0 },
      LONG_WAIT,
    ],
    chart: { column: LONG_WAIT.key, better: 'lower' },
  };
  return combineRuns(runs.map((run) => ({ ...layout, ...run })));
}

/** @throws if two callers have held a key at once */
function handOffsPerSecond(name: string, grants: readonly Grant[], durationMs: number): number {
  let handOffs = 0;
  for (let key = 0; key < KEYS; key++) {
    const grantsOfKey = grants.filter(({ caller }) => caller % KEYS === key);
    handOffs += summarize(name, grantsOfKey, durationMs).perSecond;
  }
  return handOffs;
}

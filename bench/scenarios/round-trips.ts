import type { TcpProxy } from '../../test/support/proxies/tcp-proxy.js';
import { postgres } from '../contenders/fenced-lock.js';
import { median } from '../measure.js';
import { behindDelay } from '../network.js';
import { scaleRounds, type ScenarioSettings } from '../scenario.js';
import type { Figure, Row, Table } from '../table.js';
import { ROUND_TRIP_MS } from './behind-network.js';
import { startCalls } from './round-trips/calls.js';
import type { Application, Interface, Surroundings } from './round-trips/interface.js';
import { PLAIN_COMMANDS, startPlainCommands } from './round-trips/plain-commands.js';
import { startCronJob, startLoop } from './round-trips/scheduled.js';

/** All other delays of a call are shorter than this, so its time shows the number of its round trips. */
const COUNTING_ROUND_TRIP_MS = 60;
const COUNTING_SAMPLES = 3;
const CALL_SAMPLES = 41;
/** Each one waits for the next scheduled time. */
const RUN_SAMPLES = 7;

const STORES = [
  { key: 'one', name: 'one Redis', nodes: 1 },
  { key: 'three', name: 'three nodes', nodes: 3 },
  { key: 'postgres', name: 'PostgreSQL', nodes: 0 },
] as const;

type Store = (typeof STORES)[number];
/** By the name of the row. */
type Figures = Map<string, Record<string, Figure>>;

export async function countRoundTrips(settings: ScenarioSettings): Promise<Table> {
  const figures: Figures = new Map();
  for (const store of settings.operations < 1 ? STORES.slice(0, 1) : STORES)
    await measureStore(store, settings, figures);
  const toRow = ([name, ofRow]: [string, Row['figures']]): Row => ({
    name,
    role: name === PLAIN_COMMANDS ? 'limit' : 'ours',
    figures: ofRow,
  });
  return {
    title: 'Round trips of each interface',
    about:
      `One call at a time, on a free key and without work. Times are medians behind a network with a round trip of ${ROUND_TRIP_MS} ms. ` +
      `Round trips are counted from the shortest time behind one of ${COUNTING_ROUND_TRIP_MS} ms. ` +
      'Clients and the Redis of BullMQ are not behind the network. `fencedTransaction` always uses PostgreSQL, and its row has no lock. ' +
      'A run must get its key, read its record and store its start.',
    columns: [
      { key: 'least', head: 'fewest possible', digits: 0 },
      ...STORES.flatMap(({ key, name }) => [
        { key: `${key}Trips`, head: `${name}: round trips`, digits: 0 },
        { key: `${key}Ms`, head: 'ms', digits: 0 },
      ]),
    ],
    rows: [...figures].map(toRow),
    chart: { column: 'oneMs', better: 'lower' },
  };
}

async function measureStore(store: Store, settings: ScenarioSettings, figures: Figures): Promise<void> {
  const database = await behindDelay(settings.serverUrl, ROUND_TRIP_MS);
  const nodes = await Promise.all(settings.urls.slice(0, store.nodes).map((url) => behindDelay(url, ROUND_TRIP_MS)));
  const proxies = [database, ...nodes].map(({ proxy }) => proxy);
  const urls = nodes.map(({ url }) => url);
  const surroundings: Surroundings = {
    store: urls.length > 0 ? { nodes: urls, quarantine: 0 } : { store: postgres({ connection: database.url }) },
    databaseUrl: database.url,
    queueUrl: settings.urls[0]!,
  };
  const measureAll = async (application: Application, samples: number): Promise<void> => {
    for (const each of application.interfaces) {
      const { trips, ms } = await measure(each, proxies, scaleRounds(samples, settings));
      const earlier = figures.get(each.name) ?? { least: each.least };
      figures.set(each.name, { ...earlier, [`${store.key}Trips`]: trips, [`${store.key}Ms`]: ms });
    }
    await application.close();
  };
  try {
    if (urls.length > 0) await measureAll(await startPlainCommands(urls), CALL_SAMPLES);
    await measureAll(await startCalls(surroundings), CALL_SAMPLES);
    await measureAll(await startCronJob(surroundings), RUN_SAMPLES);
    await measureAll(await startLoop(surroundings), RUN_SAMPLES);
  } finally {
    await Promise.all(proxies.map((proxy) => proxy.close()));
  }
}

async function measure(
  subject: Interface,
  proxies: readonly TcpProxy[],
  samples: number,
): Promise<{ readonly trips: number; readonly ms: number }> {
  const sample = async (roundTripMs: number, count: number): Promise<number[]> => {
    for (const proxy of proxies) proxy.delay(roundTripMs);
    const times: number[] = [];
    while (times.length < count) times.push(await subject.measure());
    return times;
  };
  const ms = median(await sample(ROUND_TRIP_MS, samples));
  const shortestMs = Math.min(...(await sample(COUNTING_ROUND_TRIP_MS, Math.min(COUNTING_SAMPLES, samples))));
  // A timer of the network can fire a little early.
  return { trips: Math.floor(shortestMs / COUNTING_ROUND_TRIP_MS + 0.1), ms };
}

import { TcpProxy } from '../../test/support/tcp-proxy.js';
import { ON_POSTGRES, POLLING_CONTENDERS } from '../contenders.js';
import type { Contender } from '../contenders/contender.js';
import { scaleContenders, type ScenarioSettings } from '../scenario.js';
import type { Row, Table } from '../table.js';
import { WorkerGroup } from '../worker-group.js';
import { CALLERS, compete, PROCESSES, summarize } from './handoff.js';

const ROUND_TRIP_MS = 10;
const DISTANT_ROUND_TRIP_MS = 12;
const WARM_UP_MS = 1000;
const SAMPLE_MS = 4000;

interface Setup {
  readonly name: string;
  readonly urls: readonly string[];
  readonly contenders: readonly Contender[];
}

/** Like the scenario `handoff`, on each kind of store, with a network between the processes and the servers. */
export async function competeBehindDelay(settings: ScenarioSettings): Promise<Table> {
  const onRedis = scaleContenders(POLLING_CONTENDERS, settings);
  const setups: Setup[] = [
    { name: 'one Redis', urls: settings.urls.slice(0, 1), contenders: onRedis },
    { name: 'three nodes', urls: settings.urls, contenders: onRedis },
    { name: 'PostgreSQL', urls: [settings.serverUrl], contenders: [ON_POSTGRES] },
  ];
  const results = [];
  for (const setup of setups) results.push(await measure(setup, settings));
  return {
    title: 'One key behind a network',
    about:
      `The same callers, for ${SAMPLE_MS / 1000} s. A round trip takes ${ROUND_TRIP_MS} ms, and ${DISTANT_ROUND_TRIP_MS} ms for one process. ` +
      `An equal share of the grants is ${100 / PROCESSES} %.`,
    columns: [
      { key: 'perSecond', head: 'hand-offs/s', digits: 0 },
      { key: 'smallestShare', head: 'smallest share of a process, %', digits: 0 },
    ],
    rows: results.flatMap(({ rows }) => rows),
    chart: { column: 'perSecond', better: 'higher' },
    leftOut: [...new Set(results.flatMap(({ leftOut }) => leftOut))],
  };
}

async function measure(
  { name, urls, contenders }: Setup,
  { operations }: ScenarioSettings,
): Promise<{ readonly rows: readonly Row[]; readonly leftOut: readonly string[] }> {
  const proxies: TcpProxy[] = [];
  const behindDelay = async (url: string, roundTripMs: number): Promise<string> => {
    const address = new URL(url);
    const proxy = await TcpProxy.start(Number(address.port));
    proxies.push(proxy);
    proxy.delay(roundTripMs);
    address.port = new URL(proxy.url()).port;
    return address.href;
  };
  let group: WorkerGroup | undefined;
  try {
    const nearUrls = await Promise.all(urls.map((url) => behindDelay(url, ROUND_TRIP_MS)));
    const distantUrls = await Promise.all(urls.map((url) => behindDelay(url, DISTANT_ROUND_TRIP_MS)));
    const options = { urls: nearUrls, waits: true };
    group = await WorkerGroup.start(PROCESSES, contenders, options, { ...options, urls: distantUrls });
    const rows: Row[] = [];
    for (const contender of group.contenders) {
      // Peers poll. Compared with the time for that, the speed of their code doesn't matter.
      if (contender.role !== 'peer') await compete(group, contender, WARM_UP_MS * operations);
      const sampleMs = SAMPLE_MS * operations;
      const grants = await compete(group, contender, sampleMs);
      const { perSecond } = summarize(contender.name, grants, sampleMs);
      const grantsOf = (index: number): number =>
        grants.filter(({ caller }) => Math.floor((caller * PROCESSES) / CALLERS) === index).length;
      const fewest = Math.min(...Array.from({ length: PROCESSES }, (_, index) => grantsOf(index)));
      const smallestShare = (100 * fewest) / Math.max(1, grants.length);
      rows.push({ name: `${name}: ${contender.name}`, role: contender.role, figures: { perSecond, smallestShare } });
    }
    return { rows, leftOut: group.leftOut };
  } finally {
    await group?.stop();
    await Promise.all(proxies.map((proxy) => proxy.close()));
  }
}

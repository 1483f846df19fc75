import type { TcpProxy } from '../../test/support/proxies/tcp-proxy.js';
import { ON_POSTGRES, POLLING_CONTENDERS } from '../contenders.js';
import type { Contender } from '../contenders/contender.js';
import { behindDelay } from '../network.js';
import { scaleContenders, type ScenarioSettings } from '../scenario.js';
import type { Row, Table } from '../table.js';
import { WorkerGroup, type Competition, type Grant } from '../worker-group.js';
import { CALLERS, compete, PROCESSES } from './handoff.js';

export const ROUND_TRIP_MS = 10;
export const DISTANT_ROUND_TRIP_MS = 12;
const WARM_UP_MS = 1000;
export const SAMPLE_MS = 4000;

export interface Setup {
  readonly name: string;
  readonly urls: readonly string[];
  readonly contenders: readonly Contender[];
  /** Over how many processes the callers are spread. Default: PROCESSES. */
  readonly processes?: number;
}

type ToFigures = (name: string, competition: Competition, durationMs: number, processes: number) => Row['figures'];
type Results = Required<Pick<Table, 'rows' | 'leftOut'>>;

/** Lets callers compete for this number of keys, on each kind of store, with a network before the servers. */
export async function measureBehindNetwork(
  settings: ScenarioSettings,
  keys: number,
  toFigures: ToFigures,
  furtherSetups: readonly Setup[] = [],
): Promise<Results> {
  const onRedis = scaleContenders(POLLING_CONTENDERS, settings);
  const setups: Setup[] = [
    { name: 'one Redis', urls: settings.urls.slice(0, 1), contenders: onRedis },
    { name: 'three nodes', urls: settings.urls, contenders: onRedis },
    { name: 'PostgreSQL', urls: [settings.serverUrl], contenders: [ON_POSTGRES] },
    ...furtherSetups,
  ];
  const results = [];
  for (const setup of setups) results.push(await measure(setup, settings, keys, toFigures));
  return {
    rows: results.flatMap(({ rows }) => rows),
    leftOut: [...new Set(results.flatMap(({ leftOut }) => leftOut))],
  };
}

/** Returns the share of the process with the fewest grants, in %. */
export function smallestShareOf(grants: readonly Grant[], processes = PROCESSES): number {
  const grantsOf = (index: number): number =>
    grants.filter(({ caller }) => Math.floor((caller * processes) / CALLERS) === index).length;
  const fewest = Math.min(...Array.from({ length: processes }, (_, index) => grantsOf(index)));
  return (100 * fewest) / Math.max(1, grants.length);
}

async function measure(
  { name, urls, contenders, processes = PROCESSES }: Setup,
  { operations }: ScenarioSettings,
  keys: number,
  toFigures: ToFigures,
): Promise<Results> {
  const proxies: TcpProxy[] = [];
  const delayed = async (serverUrl: string, roundTripMs: number): Promise<string> => {
    const { url, proxy } = await behindDelay(serverUrl, roundTripMs);
    proxies.push(proxy);
    return url;
  };
  let group: WorkerGroup | undefined;
  try {
    const nearUrls = await Promise.all(urls.map((url) => delayed(url, ROUND_TRIP_MS)));
    const distantUrls = await Promise.all(urls.map((url) => delayed(url, DISTANT_ROUND_TRIP_MS)));
    const options = { urls: nearUrls, waits: true };
    group = await WorkerGroup.start(processes, contenders, options, { ...options, urls: distantUrls });
    const rows: Row[] = [];
    for (const contender of group.contenders) {
      // Peers poll. Compared with the time for that, the speed of their code doesn't matter.
      if (contender.role !== 'peer') await compete(group, contender, WARM_UP_MS * operations, { keys });
      const sampleMs = SAMPLE_MS * operations;
      const competition = await compete(group, contender, sampleMs, { keys });
      const figures = toFigures(contender.name, competition, sampleMs, processes);
      rows.push({ name: `${name}: ${contender.name}`, role: contender.role, figures });
    }
    return { rows, leftOut: group.leftOut };
  } finally {
    await group?.stop();
    await Promise.all(proxies.map((proxy) => proxy.close()));
  }
}

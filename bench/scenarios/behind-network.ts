import type { TcpProxy } from '../../test/support/proxies/tcp-proxy.js';
import { ON_POSTGRES, POLLING_CONTENDERS } from '../contenders.js';
import type { Contender } from '../contenders/contender.js';
import { behindDelay } from '../network.js';
import { scaleContenders, scaleRounds, type ScenarioSettings } from '../scenario.js';
import type { Column, Role, Row, Table } from '../table.js';
import { WorkerGroup, type Competition, type Grant } from '../worker-group.js';
import { CALLERS, compete, PROCESSES } from './handoff.js';

export const ROUND_TRIP_MS = 10;
export const DISTANT_ROUND_TRIP_MS = 12;
export const SAMPLE_MS = 4000;
export const LONG_WAIT: Column = { key: 'longWaitMs', head: '99th percentile of the wait, ms', digits: 0 };

export interface Setup {
  readonly name: string;
  readonly urls: readonly string[];
  readonly contenders: readonly Contender[];
  /** Over how many processes the callers are spread. Default: PROCESSES. */
  readonly processes?: number;
}

type ToFigures = (name: string, competition: Competition, durationMs: number, processes: number) => Row['figures'];
type Results = Required<Pick<Table, 'rows' | 'leftOut'>>;

export interface NetworkLoad {
  readonly keys: number;
  /** The calls of all processes that arrive at random. Default: each caller locks its key again and again. */
  readonly arrivalsPerSecond?: number;
  readonly warmUpMs: (role: Role) => number;
  /** How often each row is measured after its warm-up. Default: once. */
  readonly runs?: number;
  /** The contenders on Redis. Default: POLLING_CONTENDERS. */
  readonly contenders?: readonly Contender[];
  readonly furtherSetups?: readonly Setup[];
  readonly toFigures: ToFigures;
}

/** Lets callers compete on each kind of store, with a network before the servers. Returns the results of each run. */
export async function measureBehindNetwork(settings: ScenarioSettings, load: NetworkLoad): Promise<Results[]> {
  const { contenders = POLLING_CONTENDERS, furtherSetups = [] } = load;
  const onRedis = scaleContenders(contenders, settings);
  const setups: Setup[] = [
    { name: 'one Redis', urls: settings.urls.slice(0, 1), contenders: onRedis },
    { name: 'three nodes', urls: settings.urls, contenders: onRedis },
    { name: 'PostgreSQL', urls: [settings.serverUrl], contenders: [ON_POSTGRES] },
    ...furtherSetups,
  ];
  const runsOfSetups: Results[][] = [];
  for (const setup of setups) runsOfSetups.push(await measure(setup, settings, load));
  return runsOfSetups[0]!.map((_, run) => ({
    rows: runsOfSetups.flatMap((runs) => runs[run]!.rows),
    leftOut: [...new Set(runsOfSetups.flatMap((runs) => runs[run]!.leftOut))],
  }));
}

/** Returns the share of the process with the fewest grants, in %. */
export function smallestShareOf(grants: readonly Grant[], processes = PROCESSES): number {
  const grantsOf = (index: number): number =>
    grants.filter(({ caller }) => Math.floor((caller * processes) / CALLERS) === index).length;
  const fewest = Math.min(...Array.from({ length: processes }, (_, index) => grantsOf(index)));
  return (100 * fewest) / Math.max(1, grants.length);
}

/** Returns the share of the calls that were still waiting when a call got the key that came a round trip later, in %. */
export function overtakenShareOf({ arrivals, waitsMs }: Pick<Competition, 'arrivals' | 'waitsMs'>): number {
  const calls = arrivals.map((askedAt, index) => ({ askedAt, waitedUntil: askedAt + waitsMs[index]! }));
  // The waits of calls without a lock all end together, apart from rounding.
  const isOvertaken = (call: (typeof calls)[number]): boolean =>
    calls.some((other) => other.askedAt > call.askedAt + ROUND_TRIP_MS && other.waitedUntil < call.waitedUntil - 0.001);
  return (100 * calls.filter(isOvertaken).length) / Math.max(1, calls.length);
}

async function measure(
  { name, urls, contenders, processes = PROCESSES }: Setup,
  settings: ScenarioSettings,
  { keys, arrivalsPerSecond = 0, warmUpMs, runs, toFigures }: NetworkLoad,
): Promise<Results[]> {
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
    const rowsOfRuns = Array.from({ length: runs ? scaleRounds(runs, settings) : 1 }, (): Row[] => []);
    const sampleMs = SAMPLE_MS * settings.operations;
    for (const contender of group.contenders) {
      const { role } = contender;
      if (warmUpMs(role) > 0) await compete(group, contender, warmUpMs(role) * settings.operations, { keys });
      for (const rows of rowsOfRuns) {
        const competition = await compete(group, contender, sampleMs, { keys, arrivalsPerSecond });
        const figures = toFigures(contender.name, competition, sampleMs, processes);
        rows.push({ name: `${name}: ${contender.name}`, role, figures });
      }
    }
    const { leftOut } = group;
    return rowsOfRuns.map((rows) => ({ rows, leftOut }));
  } finally {
    await group?.stop();
    await Promise.all(proxies.map((proxy) => proxy.close()));
  }
}

import { ChildProcess } from '../../test/support/processes/child-process.js';
import { startRedisNodes, stopAll } from '../../test/support/servers/redis-server.js';
import { runContenders, type Contender } from '../contenders/contender.js';
import { acquireClient, startApplication } from '../contenders/fenced-lock.js';
import { MAIN_PEERS } from '../contenders/peers.js';
import { scaleContenders, type ScenarioSettings } from '../scenario.js';
import type { Row, Table } from '../table.js';

const WARM_UP_MS = 1000;
const HEALTHY_MS = 1000;
const OUTAGE_MS = 1000;
const SHORTEST_MS = 200;
/** For opening a contender, and for each measured period. */
const TIMEOUT_MS = 60_000;

/** Fresh nodes would grant no locks during their quarantine. All other options have their defaults. */
const OPTIONS = { quarantine: 0 } as const;

export const OUTAGE_CONTENDERS: readonly Contender[] = [
  {
    id: 'fenced-lock',
    async open(options) {
      const application = await startApplication({ nodes: [...options.urls], ...OPTIONS });
      return acquireClient(application, options);
    },
  },
  ...MAIN_PEERS,
];

/** The argument of outage-process.ts. */
export interface OutageOrder {
  readonly contenderId: string;
  readonly urls: readonly string[];
  readonly warmUpMs: number;
  readonly healthyMs: number;
  readonly outageMs: number;
}

/** outage-process.ts first sends `ready` or an error. On the next message from its parent, it measures the outage. */
export type OutageMessage = { readonly error: string } | { readonly ready: true } | OutageResult;

export interface OutageResult {
  readonly name: string;
  readonly healthy: LoadResult;
  readonly outage: LoadResult;
}

/** The result of a load test. */
export interface LoadResult {
  readonly attempts: number;
  readonly granted: number;
  readonly perSecond: number;
}

/**
 * One of three nodes hangs under load. Each contender has its own process and its own servers, because some contenders
 * don't recover.
 */
export async function measureOutage(settings: ScenarioSettings): Promise<Table> {
  const { results, leftOut } = await runContenders(
    scaleContenders(OUTAGE_CONTENDERS, settings),
    (contender) => measureContender(contender, settings),
    { parallel: settings.operations < 1 },
  );
  return {
    title: 'One of three nodes hangs',
    about: `16 callers lock free keys for ${OUTAGE_MS / 1000} s after a SIGSTOP. Clients and timeouts have their defaults.`,
    columns: [
      { key: 'grantedPercent', head: 'completed %' },
      { key: 'perSecond', head: 'locks/s' },
      { key: 'healthyPerSecond', head: 'before' },
    ],
    rows: results,
    chart: { column: 'perSecond', better: 'higher' },
    leftOut,
  };
}

async function measureContender({ id, peerName }: Contender, { operations }: ScenarioSettings): Promise<Row> {
  const servers = await startRedisNodes(3);
  const urls = servers.map(({ url }) => url);
  const scaled = (ms: number): number => Math.max(SHORTEST_MS, ms * operations);
  const order: OutageOrder = {
    contenderId: id,
    urls,
    warmUpMs: scaled(WARM_UP_MS),
    healthyMs: scaled(HEALTHY_MS),
    outageMs: scaled(OUTAGE_MS),
  };
  const file = new URL('./outage-process.ts', import.meta.url);
  const child = await ChildProcess.start(file, { args: [JSON.stringify(order)] });
  try {
    const answer = await child.next<OutageMessage>(undefined, TIMEOUT_MS);
    if ('error' in answer) throw new Error(answer.error);
    servers[2]!.freeze();
    child.send('start');
    return toRow(await child.next<OutageResult>(undefined, TIMEOUT_MS), peerName === undefined ? 'ours' : 'peer');
  } catch (error) {
    // The table shows the reason for peers. The output of a crashed process is too long for that.
    throw peerName === undefined || child.running ? error : new Error('its process crashed');
  } finally {
    // Some contenders can't be closed after the outage.
    await child.kill();
    await stopAll(servers);
  }
}

function toRow({ name, healthy, outage }: OutageResult, role: Row['role']): Row {
  return {
    name,
    role,
    figures: {
      grantedPercent: (outage.granted / outage.attempts) * 100,
      perSecond: outage.perSecond,
      healthyPerSecond: healthy.perSecond,
    },
  };
}

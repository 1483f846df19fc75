import { Agent, request } from 'node:http';
import type { Redis } from 'ioredis';
import { ChildProcess } from '../../test/support/processes/child-process.js';
import { REFUSING_CONTENDERS } from '../contenders.js';
import { connectAll, disconnectAll } from '../contenders/connections.js';
import { HELD_KEY, idOf, runContenders, whileHeld, type LockClient } from '../contenders/contender.js';
import { measure, sampler, type Benchmark, type Sample, type Sampler } from '../measure.js';
import { scaleContenders, scaleOperations, type ScenarioSettings } from '../scenario.js';
import type { Row, Table } from '../table.js';

const ROUNDS = 20;
const REQUESTS = 1000;
const CONNECTIONS = 16;

type Platform = 'Express' | 'Fastify';

/** The argument of routes-process.ts. */
export interface ApplicationSettings {
  readonly platform: Platform;
  readonly contenderId: string;
  readonly urls: readonly string[];
}

interface Application {
  readonly process: ChildProcess;
  readonly port: number;
  readonly agent: Agent;
  /** A client of the same package in this process. */
  readonly holder: LockClient;
}

interface Route {
  readonly name: string;
  readonly status: number;
  readonly pathOf: (index: number) => string;
  /** Whether this process holds the key of the route. */
  readonly isBusy?: boolean;
  /** Whether the other packages have no rows, because they add nothing to the route. */
  readonly omitsPeers?: boolean;
}

/** The route without a lock comes last, because a process has its async context from the first lock on. */
const ROUTES: readonly Route[] = [
  { name: 'locked', status: 201, pathOf: (index) => `/locked/${index}` },
  { name: 'refused', status: 409, pathOf: () => `/locked/${idOf(HELD_KEY)}`, isBusy: true },
  { name: 'no lock', status: 201, pathOf: (index) => `/free/${index}`, omitsPeers: true },
];

/** Each contender has its own application in its own process. This process sends the requests. */
export async function measureRoutes(settings: ScenarioSettings, platform: Platform): Promise<Table> {
  const { urls } = settings;
  await using resources = new AsyncDisposableStack();
  const redis = resources.adopt(await connectAll(urls), disconnectAll)[0]!;
  const contenders = scaleContenders(REFUSING_CONTENDERS, settings);
  const { results: applications, leftOut } = await runContenders(contenders, async (contender) => {
    const holder = resources.adopt(await contender.open({ urls, waits: false }), (client) => client.close());
    const args = [JSON.stringify({ platform, contenderId: contender.id, urls } satisfies ApplicationSettings)];
    const process = await ChildProcess.start(new URL('./routes-process.ts', import.meta.url), { args });
    resources.defer(async () => void (await process.kill()));
    const agent = resources.adopt(new Agent({ keepAlive: true }), (opened) => opened.destroy());
    return { process, port: await process.next<number>(undefined, 120_000), agent, holder };
  });
  const rows: Row[] = [];
  for (const route of ROUTES) {
    const benchmarks = applications
      .filter(({ holder }) => !(route.omitsPeers && holder.role === 'peer'))
      .map((application): Benchmark => {
        const { name, role } = application.holder;
        return { name: `${route.name}: ${name}`, role, takeSample: sampleRoute(route, application, redis, settings) };
      });
    const table = await measure({ title: route.name, benchmarks, rounds: ROUNDS }, settings);
    rows.push(...withCpuRatio(table.rows));
  }
  return {
    title: `Routes on ${platform}`,
    about:
      `Another process sends requests over ${CONNECTIONS} connections. Each locked request has a new key, and a refused one gets status 409. ` +
      'The CPU time is that of the application and Redis together. Each ratio compares with the application that has plain commands instead of the module.',
    columns: [
      { key: 'cpuRatio', head: 'CPU ratio', digits: 2 },
      { key: 'cpuUs', head: 'CPU µs' },
      { key: 'perSecond', head: 'requests/s' },
    ],
    rows,
    chart: { column: 'cpuRatio', better: 'lower' },
    leftOut,
  };
}

function sampleRoute(route: Route, application: Application, redis: Redis, settings: ScenarioSettings): Sampler {
  const workload = { operations: scaleOperations(REQUESTS, settings), concurrency: CONNECTIONS };
  const sendRequests = sampler(workload, (index) => send(application, route.pathOf(index), route.status));
  const takeSample = async (): Promise<Sample> => {
    const before = await readCpuUs(application, redis);
    const { msPerOperation } = await sendRequests();
    return { msPerOperation, cpuUs: ((await readCpuUs(application, redis)) - before) / workload.operations };
  };
  return route.isBusy ? () => whileHeld(application.holder, takeSample) : takeSample;
}

function send({ port, agent }: Application, path: string, status: number): Promise<void> {
  return new Promise((resolve, reject) => {
    const sent = request({ host: '127.0.0.1', port, path, method: 'POST', agent }, (response) => {
      if (response.statusCode !== status) reject(new Error(`${path} has the status ${response.statusCode}`));
      response.resume().on('end', resolve);
    });
    sent.on('error', reject).end();
  });
}

/** Returns the CPU time that the application and Redis have used so far. */
async function readCpuUs({ process }: Application, redis: Redis): Promise<number> {
  process.send('cpu');
  const applicationUs = await process.next<number>();
  const redisTimes = (await redis.info('cpu')).matchAll(/^used_cpu_(?:sys|user):(.+)/gm);
  return redisTimes.reduce((sum, [, seconds]) => sum + Number(seconds) * 1e6, applicationUs);
}

/** The process that sends the requests also needs time, so the CPU time says more than the rate. */
function withCpuRatio(rows: readonly Row[]): Row[] {
  const cpuUsOf = ({ figures }: Row): number => Number(figures['cpuUs']);
  return rows.map((row) => ({ ...row, figures: { ...row.figures, cpuRatio: cpuUsOf(row) / cpuUsOf(rows[0]!) } }));
}

import { Agent, get } from 'node:http';
import { ChildProcess } from '../../test/support/processes/child-process.js';
import { median } from '../measure.js';
import { scaleOperations, scaleRounds, type ScenarioSettings } from '../scenario.js';
import type { Row, Table } from '../table.js';

const ROUNDS = 60;
const REQUESTS = 1000;
const CONNECTIONS = 8;

const VARIANTS = {
  without: 'without the module',
  before: 'before the first lock',
  after: 'after the first lock',
} as const;

export type Variant = keyof typeof VARIANTS;

interface Application {
  readonly name: string;
  readonly process: ChildProcess;
  readonly port: number;
  /** The CPU time of one request in each round, in µs. */
  readonly samples: number[];
}

/** Each variant has its own process, because an async context slows down all promises of a process. */
export async function measureRoutes(settings: ScenarioSettings): Promise<Table> {
  const applications = await Promise.all((Object.keys(VARIANTS) as Variant[]).map(start));
  const agent = new Agent({ keepAlive: true });
  try {
    for (let round = -settings.warmUpRounds; round < scaleRounds(ROUNDS, settings); round++) {
      // At the same time, so that the load of the machine affects all variants alike.
      const count = scaleOperations(REQUESTS / CONNECTIONS, settings);
      const times = await Promise.all(applications.map((application) => measureRound(application, agent, count)));
      if (round >= 0) applications.forEach(({ samples }, index) => samples.push(times[index]!));
    }
  } finally {
    agent.destroy();
    await Promise.all(applications.map(({ process }) => process.kill()));
  }
  return {
    title: 'A route without a lock',
    about:
      'CPU time of an Express application for a route that only returns a small object. From its first lock on, a process has an async context. The ratio is the median of the ratios of all rounds.',
    columns: [
      { key: 'ratio', head: 'CPU ratio', digits: 2 },
      { key: 'cpuUs', head: 'CPU µs' },
    ],
    rows: applications.map((application) => toRow(application, applications[0]!)),
    chart: { column: 'ratio', better: 'lower' },
  };
}

async function start(variant: Variant): Promise<Application> {
  const process = await ChildProcess.start(new URL('./routes-process.ts', import.meta.url), { args: [variant] });
  return { name: VARIANTS[variant], process, port: await process.next<number>(undefined, 120_000), samples: [] };
}

/** @param count the number of requests on each connection */
async function measureRound({ process, port }: Application, agent: Agent, count: number): Promise<number> {
  const readCpu = (): Promise<number> => {
    process.send('cpu');
    return process.next<number>();
  };
  const send = (): Promise<unknown> =>
    new Promise((resolve, reject) => {
      get({ host: '127.0.0.1', port, agent }, (response) => response.resume().on('end', resolve)).on('error', reject);
    });
  const sendAll = async (): Promise<void> => {
    for (let sent = 0; sent < count; sent++) await send();
  };
  const before = await readCpu();
  await Promise.all(Array.from({ length: CONNECTIONS }, sendAll));
  return ((await readCpu()) - before) / (count * CONNECTIONS);
}

function toRow({ name, samples }: Application, baseline: Application): Row {
  const ratio = median(samples.map((sample, round) => sample / baseline.samples[round]!));
  return { name, role: samples === baseline.samples ? 'limit' : 'ours', figures: { ratio, cpuUs: median(samples) } };
}

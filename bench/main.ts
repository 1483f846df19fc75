/**
 * `npm run bench -- [--smoke | --write] [--json] [--only <name>] [--against <build>] [--rounds <factor>]`, or
 * `--render`.
 *
 * - `--write` updates results.json, docs/reports/benchmarks.md and its charts. `--render` only rebuilds them from results.json.
 * - `--smoke` only checks that the scenarios run, and `--json` prints the tables as JSON.
 * - `--rounds 3` triples the number of rounds.
 * - `--against` compares this build with the last release, a git revision or the folder of a built clone. The exit code
 *   is 1 if a cell is marked as worse. `--only` then selects stores and loads. `--only builds` compares the CPU time instead.
 *
 * Starts its own servers on free local ports. Installs the packages that package-lock.json pins, or leaves them out
 * without a network.
 */
import { parseArgs } from 'node:util';
import { ChildProcess } from '../test/support/processes/child-process.js';
import { buildFolder } from '../test/support/releases.js';
import { startEtcd, stopEtcd } from '../test/support/servers/etcd-server.js';
import { KubernetesServer } from '../test/support/servers/kubernetes-server.js';
import { PostgresServer } from '../test/support/servers/postgres-server.js';
import { startRedisNodes, stopAll } from '../test/support/servers/redis-server.js';
import { startZooKeeper, stopZooKeeper } from '../test/support/servers/zookeeper-server.js';
import { compareWithBuild } from './comparison/compare.js';
import { LOADS, STORES } from './comparison/loads.js';
import { installPeers } from './contenders/peers.js';
import { beginMeasurement, describeMeasurements } from './measurement.js';
import { CITED_RUNS, combineRuns } from './repeated-runs.js';
import { readResults, writePage, writeResults } from './report.js';
import { fullScale, SMOKE_SCALE, type Scenario, type ScenarioSettings } from './scenario.js';
import { BUILDS, SCENARIOS } from './scenarios.js';
import { tableText, type Table } from './table.js';

const SCENARIO_TIMEOUT_MS = 3_600_000;

const { values } = parseArgs({
  options: {
    smoke: { type: 'boolean', default: false },
    write: { type: 'boolean', default: false },
    render: { type: 'boolean', default: false },
    json: { type: 'boolean', default: false },
    only: { type: 'string', multiple: true, default: [] },
    against: { type: 'string' },
    rounds: { type: 'string', default: '1' },
  },
});
const { smoke, write, render, json, only, against } = values;
// With --json, stdout contains only the result.
const log = (line: string): void => (json ? console.error(line) : console.log(line));

const otherClone = against === undefined ? undefined : buildFolder(against);
const scenarios = against === undefined ? SCENARIOS : BUILDS;
const selected = against !== undefined && only.length === 0 ? [] : scenarios.filter(isSelected);
const cellNames = against === undefined ? [] : [...STORES, ...LOADS].map(({ name }) => name);
const isKnown = (word: string): boolean =>
  selected.length > 0 ? selected.some(({ name }) => matches(name, word)) : cellNames.includes(word);
const isInvalid = against !== undefined && write;
if (!only.every(isKnown) || isInvalid || !(Number(values.rounds) > 0) || (smoke && write)) {
  console.error(
    'usage: npm run bench -- [--smoke | --write] [--json] [--rounds 1] [--only <name>] [--against <last release, git revision or built clone>] | --render',
  );
  console.error(`names: ${scenarios.map(({ name }) => name).join(' | ')}, or the part before a dash`);
  if (cellNames.length > 0) console.error(`or stores and loads: ${cellNames.join(' | ')}`);
  process.exit(2);
}
if (render) {
  writePage();
  process.exit(0);
}

if (against === undefined) await installPeers(log);
const measurement = beginMeasurement('bench --');
const machine = describeMeasurements([measurement]);
const scale = smoke ? SMOKE_SCALE : fullScale(Number(values.rounds));
const tables: Record<string, Table> = {};
const failed: string[] = [];
log(`${machine}\n`);
const queue = selected.filter(({ skipInSmoke = false }) => !(smoke && skipInSmoke && only.length === 0));
const runQueue = async (): Promise<void> => {
  for (let scenario = queue.shift(); scenario; scenario = queue.shift()) await run(scenario);
};
// Scenarios may run in parallel only if their figures don't count.
await Promise.all(Array.from({ length: smoke ? 2 : 1 }, runQueue));
if (otherClone !== undefined && selected.length === 0) {
  const { table, isWorse } = await compareWithBuild(against!, otherClone, only, scale);
  tables['comparison'] = table;
  log(tableText(table));
  if (isWorse && !smoke) failed.push('comparison');
}
if (failed.length > 0) process.exitCode = 1;
if (json) console.log(JSON.stringify({ machine, smoke, tables, failed }, undefined, 2));

async function run(scenario: Scenario): Promise<void> {
  const start = performance.now();
  try {
    const runs = [await runInProcess(scenario)];
    while (write && scenario.isCited && runs.length < CITED_RUNS) runs.push(await runInProcess(scenario));
    const table = combineRuns(runs);
    tables[scenario.name] = table;
    // Saved after each scenario, because a later one may fail.
    if (write) save(scenario.name, table);
    log(tableText(table));
    log(`(${scenario.name}: ${((performance.now() - start) / 1000).toFixed(1)} s)\n`);
  } catch (error) {
    failed.push(scenario.name);
    console.error(`FAILED: ${scenario.name}: ${error instanceof Error ? error.stack : String(error)}\n`);
  }
}

/** Starts the servers that the scenario needs, runs it in its own process, and stops everything. */
async function runInProcess({ name, nodes = 0, server }: Scenario): Promise<Table> {
  const redis = await startRedisNodes(nodes);
  let otherServer: OtherServer | undefined;
  let child: ChildProcess | undefined;
  try {
    otherServer = server && (await startServer(server));
    const urls = redis.map(({ url }) => url);
    const settings: ScenarioSettings = {
      ...scale,
      urls,
      serverUrl: otherServer?.url ?? '',
      ...(otherServer?.serviceAccount === undefined ? {} : { serviceAccount: otherServer.serviceAccount }),
      ...(otherClone === undefined ? {} : { otherClone }),
    };
    const file = new URL('./scenario-process.ts', import.meta.url);
    child = await ChildProcess.start(file, { args: [name, JSON.stringify(settings)] });
    return await child.next<Table>(undefined, SCENARIO_TIMEOUT_MS);
  } finally {
    await child?.stop();
    await Promise.all([stopAll(redis), otherServer?.stop()]);
  }
}

interface OtherServer {
  readonly url: string;
  readonly serviceAccount?: string;
  stop(): Promise<void>;
}

/** Starts clusters with three servers, as applications have them. All contenders use the first one. */
async function startServer(kind: NonNullable<Scenario['server']>): Promise<OtherServer> {
  // The default lock table is too small for the locks of the scenario `heap`.
  if (kind === 'postgres') return PostgresServer.start({ args: ['-c', 'max_locks_per_transaction=2048'] });
  if (kind === 'kubernetes') return KubernetesServer.start(3);
  if (kind === 'etcd') {
    const servers = await startEtcd(3);
    return { url: servers[0]!.url, stop: () => stopEtcd(servers) };
  }
  const servers = await startZooKeeper(3, { config: { forceSync: 'yes' } });
  return { url: servers[0]!.address, stop: () => stopZooKeeper(servers) };
}

function isSelected({ name }: Scenario): boolean {
  return only.length === 0 || only.some((word) => matches(name, word));
}

function matches(name: string, word: string): boolean {
  return name === word || name.startsWith(`${word}-`);
}

function save(name: string, table: Table): void {
  writeResults({ ...readResults(), [name]: { run: measurement, table } });
  writePage();
}

/**
 * `npm run faults:failover [-- --only <part of a name>] [--mutation <name>]`. The exit code is 1 if a scenario found a violation.
 *
 * Three processes compete for four keys on three Redis nodes and a PostgreSQL, with shortened timeouts, and increment
 * counters with guarded writes. Each scenario kills, freezes or disconnects a store, for all instances or for some.
 * The scenarios detect each mutation except `no-confirmation`, which needs a pause of the right length.
 */
import { parseArgs } from 'node:util';
import { describeMachine } from '../../../../bench/report.js';
import { LabServers } from '../lab-servers.js';
import { runScenario, type ScenarioResult } from './run-scenario.js';
import { DEFAULT_SETTINGS } from './experiment.js';
import { MUTATIONS, type MutationName } from './mutations.js';
import { SCENARIOS } from './scenarios.js';

const { values } = parseArgs({ options: { only: { type: 'string', default: '' }, mutation: { type: 'string' } } });
const mutation = values.mutation as MutationName | undefined;
if (mutation && !(mutation in MUTATIONS))
  throw new Error(`Unknown mutation. Use one of: ${Object.keys(MUTATIONS).join(', ')}`);

const seconds = (ms: number): string => (ms / 1000).toFixed(1);

function row(cells: readonly (string | number)[]): void {
  console.log(`| ${cells.join(' | ')} |`);
}

function show(result: ScenarioResult): void {
  const { name, gapMs, instanceGapMs, recoveryMs, states, holds, lostLocks, overlaps, lostUpdates, fallingTokens } =
    result;
  const changes = states.length > 1 ? states.join(' → ') : 'none';
  row([
    `${result.violations.length === 0 ? '✓' : '✗'} ${name}`,
    seconds(gapMs),
    seconds(instanceGapMs),
    seconds(recoveryMs),
    changes,
    holds,
    lostLocks,
    overlaps,
    lostUpdates,
    fallingTokens,
  ]);
  for (const violation of result.violations.slice(0, 20)) console.log(`  ! ${violation}`);
}

console.log(describeMachine());
console.log(`Default settings: ${JSON.stringify(DEFAULT_SETTINGS)}. Times are in s.\n`);
const columns = ['no grants', 'no grants to one instance', 'recovery', 'states', 'locks', 'lost', 'overlaps'];
row(['scenario', ...columns, 'lost updates', 'falling tokens']);
row(['---', ...Array<string>(columns.length + 2).fill('---')]);
const servers = await LabServers.start(3);
let violations = 0;
try {
  for (const scenario of SCENARIOS.filter(({ name }) => name.includes(values.only))) {
    try {
      const result = await runScenario(servers, scenario, mutation);
      show(result);
      violations += result.violations.length;
    } catch (error) {
      violations++;
      row([`✗ ${scenario.name}`, 'FAILED']);
      console.log(`  ! ${(error as Error).stack}`);
    }
  }
} finally {
  await servers.stop();
}
process.exitCode = violations === 0 ? 0 : 1;

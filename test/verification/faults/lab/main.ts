import { parseArgs } from 'node:util';
import { installPeers } from '../../../../bench/contenders/peers.js';
import { beginMeasurement } from '../../../../bench/measurement.js';
import createRunFolder from '../../../support/jest/run-folder.mjs';
import { measureBlockedLoop } from '../blocked/report.js';
import { LabServers } from '../lab-servers.js';
import { measurePauses } from '../replicas/pauses.js';
import { measureRestarts } from '../restarts/report.js';
import { measureSilentServers } from '../silent/report.js';
import { ADAPTERS, adapterOf, type Adapter } from './adapters.js';
import { type ExperimentResult, runExperiment } from './run-experiment.js';
import type { Fault } from './fault.js';
import { FAULTS, faultOf } from './faults.js';
import { RECOVERY_LIMIT_MS } from './limits.js';
import { writePage } from './page.js';
import { plan, readResults, withRepeat, writeResults, type Result, type Results } from './results.js';

/** Describes an experiment in one line for the terminal. */
export function line({ fault, adapter, findings: f, violations }: ExperimentResult): string {
  const ms = (value: number | null): string => (value === null ? '–' : `${Math.round(value)} ms`);
  const lost = f.lostUpdates ? `${f.lostUpdates.none}/${f.lostUpdates.write}/${f.lostUpdates.claim}` : '–';
  const parts = [
    `lost updates ${lost}`,
    `overlap ${ms(f.overlapMs)}`,
    `notified ${ms(f.notifiedMs)}`,
    `check ${f.lastCheck ?? '–'}`,
    `throughput ${f.relativeThroughput === null ? '–' : `${Math.round(f.relativeThroughput * 100)} %`} of ${f.baselinePerSecond.toFixed(0)}/s`,
    `next lock ${ms(f.nextGrantMs)}`,
    `after the fault ${ms(f.grantAfterFaultMs)}, all workers ${ms(f.recoveryMs)}`,
    `release ${ms(f.releaseMs)}`,
  ];
  return `${violations.length === 0 ? 'ok  ' : 'FAIL'} ${fault} × ${adapter}: ${parts.join('; ')}`;
}

/**
 * `npm run faults [-- --only <fault> --with <library>]`. Both options can be repeated. Without `--with`, this package and its mutations run, and with `--peers` also other packages. `--write` saves
 * the results and renders docs/reports/reliability.md. With `--with`, it replaces only the columns of these libraries. `--resume` continues a stopped run, and `--render` only renders. `--replicas` runs the experiments with replaced primaries instead, `--restarts` those with the roll call, `--silent` those with silent servers, and `--blocked` those with a blocked event loop.
 * The exit code is 1 if this package violates a limit or a mutation is not detected.
 *
 * Each experiment first runs without a fault, which gives the usual throughput. Each worker reaches the servers through
 * its own proxies, which can delay, drop and reset connections. Times in which a process is paused or its event loop is
 * blocked don't count as times with two holders.
 *
 * To add a store:
 * 1. If it has its own servers, start them in `CLUSTERS` in clusters.ts. The faults of clusters then apply to them.
 * 2. Open the store in adapters/ours.ts, and add it to `ADAPTERS` in adapters.ts.
 * 3. Try it with `npm run faults -- --with <id>`.
 * 4. Add its id to `STORES` or `CLUSTERS` in page.ts, and run `npm run faults -- --peers --write --resume`.
 */
const flag = { type: 'boolean', default: false } as const;
const many = { type: 'string', multiple: true, default: [] as string[] } as const;
const { values } = parseArgs({
  options: {
    only: many,
    with: many,
    peers: flag,
    replicas: flag,
    silent: flag,
    blocked: flag,
    restarts: flag,
    write: flag,
    resume: flag,
    render: flag,
    verbose: flag,
  },
});

const isRepeat = values.write && values.with.length > 0;
if (values.write && (values.only.length > 0 || (isRepeat && values.resume))) {
  console.error(
    'Each column of docs/reports/reliability.md is from one complete run. Leave out --only, and with --with also --resume.',
  );
  process.exit(2);
}

/** A mutation does not violate a limit in every experiment. */
const MAX_TRIES = 10;

async function runAndPrint(
  servers: LabServers,
  fault: Fault,
  adapter: Adapter,
): Promise<{ result: Result; violations: readonly string[] }> {
  for (let tries = 1; ; tries++) {
    const start = performance.now();
    const outcome = await runExperiment(servers, fault, adapter);
    const { evidence, violations, ...result } = outcome;
    console.log(`${line(outcome)} (${((performance.now() - start) / 1000).toFixed(1)} s)`);
    for (const violation of violations) console.log(`  ! ${violation}`);
    if (values.verbose) {
      const held = evidence.holds.filter(({ long }) => long);
      console.dir({ findings: outcome.findings, held }, { depth: 8 });
    }
    const { detectedBy } = adapter;
    if (detectedBy !== fault.id || violations.length > 0 || tries === MAX_TRIES) return { result, violations };
    console.log('  not detected, trying again');
  }
}

async function main(): Promise<void> {
  const faults = values.only.length > 0 ? values.only.map(faultOf) : FAULTS;
  const wanted = ADAPTERS.filter(({ role }) => role !== 'peer' || values.peers);
  const adapters = values.with.length > 0 ? values.with.map(adapterOf) : wanted;
  if (adapters.some(({ role }) => role === 'peer')) await installPeers(console.log);
  const newRun: Results = { run: beginMeasurement('faults --'), recoveryLimitMs: RECOVERY_LIMIT_MS, results: [] };
  let kept = values.resume ? readResults() : newRun;
  if (kept.run.version !== newRun.run.version || kept.recoveryLimitMs !== newRun.recoveryLimitMs) {
    console.error('The saved results are of another version or recovery limit. Start a new run without --resume.');
    process.exit(2);
  }
  const isDone = (fault: string, adapter: string): boolean =>
    kept.results.some((result) => result.fault === fault && result.adapter === adapter);
  // With this folder, the workers start from a bundle, which halves the CPU time of each start.
  createRunFolder({ rootDir: process.cwd() });
  const servers = await LabServers.start(5);
  try {
    // A single experiment may also combine a mutation with a fault that is not expected to detect it.
    const cells =
      values.with.length > 0 && values.only.length > 0
        ? faults.flatMap((fault) => adapters.filter(fault.appliesTo).map((adapter) => [fault, adapter] as const))
        : plan(faults, adapters);
    for (const [fault, adapter] of cells.filter(([{ id }, { id: other }]) => !isDone(id, other))) {
      const { violations, result } = await runAndPrint(servers, fault, adapter);
      const isViolated = violations.length > 0;
      if (adapter.detectedBy === fault.id ? !isViolated : adapter.role === 'ours' && isViolated) process.exitCode = 1;
      kept = { ...kept, results: [...kept.results, result] };
      if (values.write && !isRepeat) writeResults(kept);
    }
    if (isRepeat) writeResults(withRepeat(readResults(), kept));
  } finally {
    await servers.stop();
  }
}

if (values.replicas) {
  if (!(await measurePauses(values.write))) process.exitCode = 1;
} else if (values.silent) {
  if (!(await measureSilentServers(values))) process.exitCode = 1;
} else if (values.restarts) {
  if (!(await measureRestarts(values.write))) process.exitCode = 1;
} else if (values.blocked) {
  if (!(await measureBlockedLoop(values))) process.exitCode = 1;
} else {
  if (!values.render) await main();
  if (values.write || values.render) writePage();
}

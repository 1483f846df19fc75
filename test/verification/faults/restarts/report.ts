import { beginMeasurement } from '../../../../bench/measurement.js';
import { markdownTable, writeSection } from '../../../../bench/report-page.js';
import type { VersionName } from '../../../integration/upgrade/versions.js';
import { DEPLOYS, runDeploy } from './deploy-experiment.js';
import { EXPERIMENTS, runExperiment, type Result } from './experiment.js';

const HEAD = ['fault', 'holder', 'no new locks', 'held lock', 'two holders', 'running job'];

/** Runs all experiments with restarts of one Redis, and prints their table. Returns whether no key had two holders. */
export async function measureRestarts(writesPage: boolean): Promise<boolean> {
  const measurement = beginMeasurement('faults --');
  const rows: string[][] = [];
  let isSafe = true;
  const add = (
    fault: string,
    holder: VersionName,
    result: Omit<Result, 'runs' | 'isRunCompleted'>,
    job = '–',
  ): void => {
    const { pauseMs, isLockKept, hasTwoHolders } = result;
    isSafe &&= !hasTwoHolders;
    rows.push([
      fault,
      holder === 'new' ? 'this version' : 'the last release',
      `${(pauseMs / 1000).toFixed(1)} s`,
      isLockKept ? 'continues' : 'expires',
      hasTwoHolders ? '**yes**' : 'no',
      job,
    ]);
    console.log(rows.at(-1)!.join('; '));
  };
  for (const experiment of EXPERIMENTS) {
    const result = await runExperiment(experiment);
    const job = result.runs === 1 && result.isRunCompleted ? 'completes once' : `**started ${result.runs} times**`;
    // Otherwise it depends on the instance that runs it.
    add(experiment.fault, experiment.holder, result, experiment.endsEarly ? job : undefined);
  }
  for (const deploy of DEPLOYS) add(deploy.fault, deploy.from, await runDeploy(deploy));
  if (writesPage) writeSection('reliability', 'restarts', markdownTable(HEAD, rows), [measurement]);
  return isSafe;
}

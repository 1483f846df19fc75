import { beginMeasurement } from '../../../../bench/measurement.js';
import { markdownTable, writeSection } from '../../../../bench/report-page.js';
import { EXPERIMENTS, runExperiment } from './experiment.js';

const HEAD = ['fault', 'holder', 'no new locks', 'held lock', 'two holders', 'running job'];

/** Runs all experiments with restarts of one Redis, and prints their table. Returns whether no key had two holders. */
export async function measureRestarts(writesPage: boolean): Promise<boolean> {
  const measurement = beginMeasurement('faults --');
  const rows: string[][] = [];
  let isSafe = true;
  for (const experiment of EXPERIMENTS) {
    const { pauseMs, isLockKept, hasTwoHolders, runs, isRunCompleted } = await runExperiment(experiment);
    const { fault, holder, endsEarly } = experiment;
    const job = runs === 1 && isRunCompleted ? 'completes once' : `**started ${runs} times**`;
    isSafe &&= !hasTwoHolders;
    rows.push([
      fault,
      holder === 'new' ? 'this version' : 'the last release',
      `${(pauseMs / 1000).toFixed(1)} s`,
      isLockKept ? 'continues' : 'expires',
      hasTwoHolders ? '**yes**' : 'no',
      // Otherwise it depends on the instance that runs it.
      endsEarly ? job : '–',
    ]);
    console.log(rows.at(-1)!.join('; '));
  }
  if (writesPage) writeSection('reliability', 'restarts', markdownTable(HEAD, rows), [measurement]);
  return isSafe;
}

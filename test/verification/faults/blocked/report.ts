import createRunFolder from '../../../support/jest/run-folder.mjs';
import { LONG, runExperiment } from './experiment.js';
import { ALL_SETUPS, SETUPS } from './setups.js';

export interface ReportOptions {
  /** Parts of the names of setups. Empty for all. */
  readonly only: readonly string[];
  readonly verbose: boolean;
}

/** Prints what a blocked event loop does to each setup. Returns whether nothing happens where that is promised. */
export async function measureBlockedLoop({ only, verbose }: ReportOptions): Promise<boolean> {
  createRunFolder({ rootDir: process.cwd() });
  const setups = Object.keys(ALL_SETUPS).filter(
    (name) => only.length === 0 || only.some((part) => name.includes(part)),
  );
  let hasMiss = false;
  console.log('| store | failed calls | lost locks | health not `up` | warnings |\n| --- | --- | --- | --- | --- |');
  for (const [setup, result] of Object.entries(await runExperiment(setups, LONG))) {
    const { calls, failed, lost, notUp, warnings } = result;
    const problems = [failed, lost, notUp, warnings].flat();
    console.log(`| ${setup} | ${failed.length} of ${calls} | ${lost.length} | ${notUp.length} | ${warnings.length} |`);
    if (verbose) for (const line of problems) console.log(`    ${line}`);
    hasMiss ||= setup in SETUPS && problems.length > 0;
  }
  return !hasMiss;
}

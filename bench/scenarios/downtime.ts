import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { nodeArguments } from '../../test/support/processes/child-process.js';
import { withOtherBuild } from '../other-build.js';
import type { ScenarioSettings } from '../scenario.js';
import type { Column, Row, Table } from '../table.js';
import type { Downtime, DowntimeCosts } from './downtime-process.js';

type Load = Omit<Downtime, 'buildUrl'>;

const OWN_BUILD = new URL('../../dist/esm/index.js', import.meta.url).href;
const FEW_JOBS = { jobs: 5, schedules: ['* * * * *'] };
const MANY_JOBS = { jobs: 200, schedules: ['* * * * *', '*/5 * * * *', '0 * * * *', '0 3 * * *'] };
const LOADS: readonly Load[] = [false, true].flatMap((catchesUpAll) =>
  [1, 30].flatMap((days) =>
    [FEW_JOBS, MANY_JOBS, { ...MANY_JOBS, jobs: 2000 }].map((jobs) => ({ ...jobs, days, catchesUpAll })),
  ),
);
/** A release can need many minutes for the larger loads. */
const COMPARED_LOADS: readonly Load[] = [
  { ...FEW_JOBS, days: 1, catchesUpAll: true },
  { ...MANY_JOBS, days: 1, catchesUpAll: false },
];
const COLUMNS: readonly Column[] = [
  { key: 'blockedMs', head: 'longest block, ms', digits: 0 },
  { key: 'cpuMs', head: 'CPU ms', digits: 0 },
  { key: 'jobCpuMs', head: 'for each job', digits: 1 },
  { key: 'listMs', head: 'longest block in `jobs()`, ms', digits: 0 },
];
const TABLE = {
  title: 'A start after a downtime',
  about:
    'The first 3 s of a simulated clock after the application has started, on the memory store, in CPU time of the main thread. ' +
    'The five jobs run each minute. Of the others, a quarter each runs every minute, every five minutes, hourly and daily. ' +
    "With `times: 'all'`, `within` is two minutes, and the figures include the runs that are caught up.",
  chart: { column: 'blockedMs', better: 'lower' },
} as const;

export async function measureDowntimes({ operations }: ScenarioSettings): Promise<Table> {
  const rows: Row[] = [];
  for (const load of operations < 1 ? COMPARED_LOADS.slice(0, 1) : LOADS)
    rows.push({ name: nameOf(load), role: 'ours', figures: await measure(load, OWN_BUILD) });
  return { ...TABLE, columns: COLUMNS, rows };
}

export async function compareDowntimes({ otherClone }: ScenarioSettings): Promise<Table> {
  const rows: Row[] = [];
  for (const load of COMPARED_LOADS) {
    const other = await withOtherBuild(otherClone!, (url) => measure(load, url));
    const own = await measure(load, OWN_BUILD);
    rows.push(
      { name: `${nameOf(load)}: other build`, role: 'peer', figures: { ...other, ratio: 1 } },
      { name: nameOf(load), role: 'ours', figures: { ...own, ratio: own.blockedMs / other.blockedMs } },
    );
  }
  return { ...TABLE, columns: [{ key: 'ratio', head: 'ratio of the blocks', digits: 3 }, ...COLUMNS], rows };
}

function nameOf({ jobs, days, catchesUpAll }: Load): string {
  const option = catchesUpAll ? ", times: 'all'" : '';
  return `${jobs.toLocaleString('en')} jobs, ${days === 1 ? '1 day' : `${days} days`}${option}`;
}

async function measure(load: Load, buildUrl: string): Promise<DowntimeCosts> {
  // A bundle would have another copy of Nest than the build.
  const program = await nodeArguments('bench/scenarios/downtime-process.ts', { needsLoader: true });
  const { stdout } = await promisify(execFile)(process.execPath, [...program, JSON.stringify({ ...load, buildUrl })]);
  return JSON.parse(stdout) as DowntimeCosts;
}

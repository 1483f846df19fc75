import { ChildProcess } from '../../test/support/processes/child-process.js';
import { PostgresServer } from '../../test/support/servers/postgres-server.js';
import { startRedisNodes } from '../../test/support/servers/redis-server.js';
import { withOtherBuild } from '../other-build.js';
import { scaleRounds, type Scale } from '../scenario.js';
import type { Row, Table } from '../table.js';
import type { BuildSettings, SampleOrder } from './build-process.js';
import { COLUMNS, compareSamples, MARK, TOLERANCE, type ComparedRow, type Sample } from './figures.js';
import { LOADS, ROUND_TRIPS_MS, STORES, WORK_MS, type Load, type Store } from './loads.js';

const THIS_BUILD = new URL('../../dist/esm/index.js', import.meta.url).href;
const SAMPLE_MS = 2000;
const ROUNDS = 3;
const REPEATS_OF_CERTAIN_MARK = 4;
const MOST_REPEATS = 69;
const ANSWER_TIMEOUT_MS = 120_000;
const WITHOUT_CHANNELS = ['--user', 'default', 'on', 'nopass', '~*', 'resetchannels', '+@all'];

interface Stoppable {
  stop(): Promise<unknown>;
}

/**
 * Runs each load on each store, with this build and with another one. Both run at the same time, each with its own
 * process and servers, so that other work on the machine slows them alike.
 * @param only names of stores and loads. If it names no store, all stores run, and the same applies to loads.
 */
export async function compareWithBuild(
  name: string,
  folder: string,
  only: readonly string[],
  scale: Scale,
): Promise<{ readonly table: Table; readonly isWorse: boolean }> {
  const rows: (Row & ComparedRow)[] = [];
  await withOtherBuild(folder, async (otherBuild) => {
    for (const store of select(STORES, only)) {
      console.error(`Measuring ${store.name}`);
      const started: Stoppable[] = [];
      try {
        const builds = [await startBuild(otherBuild, store, started), await startBuild(THIS_BUILD, store, started)];
        for (const load of select(LOADS, only)) {
          rows.push({ name: `${store.name}: ${load.name}`, role: 'peer', ...(await compareLoad(builds, load, scale)) });
        }
      } finally {
        for (const each of started.reverse()) await each.stop();
      }
    }
  });
  const table: Table = {
    title: `${name} → this build`,
    about:
      `Round trips take ${ROUND_TRIPS_MS.join(' and ')} ms, and the work ${WORK_MS} ms. ` +
      `${MARK} marks a cell that is more than ${TOLERANCE * 100} % worse.`,
    columns: COLUMNS,
    rows,
    chart: { column: 'perSecond', better: 'higher' },
  };
  return { table, isWorse: rows.some(({ isWorse }) => isWorse) };
}

function select<T extends Store | Load>(all: readonly T[], names: readonly string[]): readonly T[] {
  const named = all.filter(({ name }) => names.includes(name));
  return named.length > 0 ? named : all;
}

async function startBuild(entry: string, store: Store, started: Stoppable[]): Promise<ChildProcess> {
  const nodes = await startRedisNodes(store.nodes, { args: store.deniesChannels ? WITHOUT_CHANNELS : [] });
  started.push(...nodes);
  const postgres = store.hasPostgres && (await PostgresServer.start());
  if (postgres) started.push(postgres);
  const settings: BuildSettings = { entry, store, nodeUrls: nodes.map(({ url }) => url), postgresUrl: postgres?.url };
  const file = new URL('./build-process.ts', import.meta.url);
  const child = await ChildProcess.start(file, { args: [JSON.stringify(settings)] });
  started.push(child);
  await child.next(undefined, ANSWER_TIMEOUT_MS);
  return child;
}

async function compareLoad(builds: readonly ChildProcess[], load: Load, scale: Scale): Promise<ComparedRow> {
  const before: Sample[] = [];
  const after: Sample[] = [];
  const order: SampleOrder = { load, durationMs: SAMPLE_MS * scale.operations };
  const addRounds = async (): Promise<ComparedRow> => {
    for (let round = 0; round < scaleRounds(ROUNDS, scale); round++) {
      for (const build of builds) build.send(order);
      const samples = await Promise.all(builds.map((build) => build.next<Sample>(undefined, ANSWER_TIMEOUT_MS)));
      before.push(samples[0]!);
      after.push(samples[1]!);
    }
    return compareSamples(before, after);
  };
  let row = await addRounds();
  // A mark may be chance, because calls fail seldom and in groups. The earlier rounds still count.
  for (let repeats = 0; row.isWorse && repeats < (row.isCertain ? REPEATS_OF_CERTAIN_MARK : MOST_REPEATS); repeats++) {
    row = await addRounds();
  }
  return row;
}

import { once } from 'node:events';
import { join } from 'node:path';
import { installFromCondaForge } from '../../scripts/conda-forge.mjs';
import { nodeArguments } from '../../test/support/processes/child-process.js';
import { ManagedProcess } from '../../test/support/processes/managed-process.js';
import { median } from '../measure.js';
import { scaleOperations, scaleRounds, type ScenarioSettings } from '../scenario.js';
import type { Row, Table } from '../table.js';

const ROUNDS = 40;
const AWAITS = 200_000;
/** Node 24 has changed how an async context follows promises. */
const NODE_VERSIONS = [20, 26];

const VARIANTS = {
  without: 'without the module',
  before: 'before the first lock',
  after: 'after the first lock',
  all: 'after a locked route, listener and job',
} as const;

export type Variant = keyof typeof VARIANTS;

export async function measureAwaits(settings: ScenarioSettings): Promise<Table> {
  const rows: Row[] = [];
  for (const version of NODE_VERSIONS) rows.push(...(await measureOn(version, settings)));
  return {
    title: 'An `await` without a lock',
    about:
      'CPU time for awaiting an empty async function, in an application with a scheduler and an event emitter. Both versions of Node come from conda-forge. A scheduled run has an async context, also without a lock.',
    columns: [
      { key: 'ratio', head: 'CPU ratio', digits: 2 },
      { key: 'cpuNs', head: 'CPU ns' },
    ],
    rows,
    chart: { column: 'cpuNs', better: 'lower' },
  };
}

/** Each variant has its own process, because an async context slows down all promises of a process. */
async function measureOn(version: number, settings: ScenarioSettings): Promise<Row[]> {
  const node = join(await installFromCondaForge(`nodejs=${version}`), 'node');
  const program = await nodeArguments('bench/scenarios/awaits-process.ts');
  const variants = Object.keys(VARIANTS) as Variant[];
  const samples = variants.map((): number[] => []);
  const applications: ManagedProcess[] = [];
  try {
    for (const variant of variants) {
      const application = await ManagedProcess.start(node, [...program, variant], {
        stdio: ['ignore', 'pipe', 'pipe', 'ipc'],
      });
      applications.push(application);
      await nextMessage(application);
    }
    for (let round = -settings.warmUpRounds; round < scaleRounds(ROUNDS, settings); round++) {
      for (const [index, application] of applications.entries()) {
        application.child.send(scaleOperations(AWAITS, settings));
        const cpuNs = (await nextMessage(application)) as number;
        if (round >= 0) samples[index]!.push(cpuNs);
      }
    }
  } finally {
    await Promise.all(applications.map((application) => application.kill()));
  }
  return variants.map((variant, index) => ({
    name: `Node ${version}: ${VARIANTS[variant]}`,
    role: variant === 'without' ? 'limit' : 'ours',
    figures: {
      ratio: median(samples[index]!.map((sample, round) => sample / samples[0]![round]!)),
      cpuNs: median(samples[index]!),
    },
  }));
}

async function nextMessage(application: ManagedProcess): Promise<unknown> {
  const received = await Promise.race([once(application.child, 'message'), application.exited]);
  if (!Array.isArray(received)) throw new Error(`The application has exited:\n${application.output}`);
  return received[0];
}

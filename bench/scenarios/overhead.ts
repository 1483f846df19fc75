import type { ClientOptions, Contender } from '../contenders/contender.js';
import { INSTANT_OTHER, INSTANT_OWN, INSTANT_PLAIN } from '../contenders/instant-socket.js';
import { median } from '../measure.js';
import { withOtherBuild } from '../other-build.js';
import { scaleOperations, scaleRounds, type ScenarioSettings } from '../scenario.js';
import type { Row, Table } from '../table.js';
import { WorkerGroup, type KeyWorkload } from '../worker-group.js';

const ROUNDS = 40;
/** Enough for a garbage collection in each sample, so that the median includes its cost. */
const LOCKS = 2500;

/** Measures the CPU time that this build and the other one add to plain commands. */
export function measureOverhead(settings: ScenarioSettings): Promise<Table> {
  const { urls, otherClone = '' } = settings;
  const options = { urls, waits: false };
  return withOtherBuild(otherClone, (otherBuild) =>
    compare([INSTANT_PLAIN, ...INSTANT_OTHER, ...INSTANT_OWN], { ...options, otherBuild }, settings),
  );
}

async function compare(
  contenders: readonly Contender[],
  options: ClientOptions,
  settings: ScenarioSettings,
): Promise<Table> {
  const workload: KeyWorkload = { concurrency: 1, keys: 'reused', operations: scaleOperations(LOCKS, settings) };
  const groups = await Promise.all(contenders.map((contender) => WorkerGroup.start(1, [contender], options)));
  const samples = groups.map((): number[] => []);
  try {
    for (let round = -settings.warmUpRounds; round < scaleRounds(ROUNDS, settings); round++) {
      for (const [index, group] of groups.entries()) {
        const [sample] = await group.run('takeSample', group.contenders[0]!, workload);
        if (round >= 0) samples[index]!.push(sample!.cpuUs);
      }
    }
  } finally {
    await Promise.all(groups.map((group) => group.stop()));
  }
  const plainUs = median(samples[0]!);
  const rows = groups.map((group, index): Row => {
    const { name, role } = group.contenders[0]!;
    const cpuUs = median(samples[index]!);
    return { name, role, figures: { ratio: cpuUs / plainUs, cpuUs, addedUs: cpuUs - plainUs } };
  });
  return {
    title: 'One free lock, without a server',
    about:
      'The socket of ioredis answers at once, so this is the CPU time of the client alone, as the median of all rounds.',
    columns: [
      { key: 'ratio', head: 'CPU ratio', digits: 2 },
      { key: 'cpuUs', head: 'CPU µs', digits: 1 },
      { key: 'addedUs', head: 'added µs', digits: 1 },
    ],
    rows,
    chart: { column: 'cpuUs', better: 'lower' },
  };
}

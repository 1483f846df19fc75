import { BARE_REDIS, DECORATED, FENCED_LOCK } from '../contenders.js';
import type { ClientOptions, Contender } from '../contenders/contender.js';
import { FASTEST_PEERS, MAIN_PEERS, PEERS } from '../contenders/peers.js';
import { measure, type Benchmark, type Comparison } from '../measure.js';
import { scaleContenders, scaleOperations, type ScenarioSettings } from '../scenario.js';
import type { Table } from '../table.js';
import { WorkerGroup } from '../worker-group.js';

export function lockOneAtATime(settings: ScenarioSettings): Promise<Table> {
  return lockFreeKeys(settings, [BARE_REDIS, FENCED_LOCK, DECORATED, ...PEERS], 1, {
    title: 'One free lock',
    about: 'The plain commands are `SET NX PX`, and a script that deletes the key if it still has the same owner.',
    rounds: 40,
  });
}

export function lockOnThreeNodes(settings: ScenarioSettings): Promise<Table> {
  return lockFreeKeys(settings, [BARE_REDIS, FENCED_LOCK, ...MAIN_PEERS], 1, {
    title: 'One free lock, three nodes',
    rounds: 10,
  });
}

export function lockSteadily(settings: ScenarioSettings): Promise<Table> {
  return lockFreeKeys(settings, [BARE_REDIS, FENCED_LOCK, ...MAIN_PEERS, ...FASTEST_PEERS], 64, {
    title: '64 free locks at once',
    about: 'The next lock is requested as soon as one is released.',
    rounds: 25,
  });
}

/** Each contender has its own process, so it pays for its own garbage, and shares no compiled code with the others. */
export async function lockFreeKeys(
  settings: ScenarioSettings,
  contenders: readonly Contender[],
  concurrency: number,
  comparison: Pick<Comparison, 'title' | 'about' | 'rounds'>,
  options: ClientOptions = { urls: settings.urls, waits: false },
): Promise<Table> {
  // With 64 at once, a process needs about 100,000 locks to reach its final speed.
  const workload = { operations: scaleOperations(concurrency === 1 ? 400 : 10_240, settings), concurrency };
  const groups = await Promise.all(
    scaleContenders(contenders, settings).map((contender) => WorkerGroup.start(1, [contender], options)),
  );
  try {
    const benchmarks = groups.flatMap((group) =>
      group.contenders.map((contender): Benchmark => ({
        ...contender,
        takeSample: async () => (await group.run('takeSample', contender, workload))[0]!,
      })),
    );
    return await measure({ ...comparison, benchmarks, leftOut: groups.flatMap(({ leftOut }) => leftOut) }, settings);
  } finally {
    await Promise.all(groups.map((group) => group.stop()));
  }
}

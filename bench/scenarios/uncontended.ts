import { BARE_REDIS, BARE_SCRIPTS, DECORATED, FENCED_LOCK } from '../contenders.js';
import { CALLBACK_PEERS } from '../contenders/callback-peers.js';
import type { ClientOptions, Contender } from '../contenders/contender.js';
import { FASTEST_PEERS, MAIN_PEERS, PEERS } from '../contenders/peers.js';
import { measure, type Benchmark, type Comparison } from '../measure.js';
import { scaleContenders, scaleOperations, type ScenarioSettings } from '../scenario.js';
import type { Table } from '../table.js';
import { WorkerGroup, type KeyWorkload } from '../worker-group.js';

type Load = Omit<KeyWorkload, 'operations'>;

const ONE_AT_A_TIME: Load = { concurrency: 1, keys: 'reused' };
const STEADY_CONTENDERS = [BARE_REDIS, FENCED_LOCK, DECORATED, ...MAIN_PEERS, ...FASTEST_PEERS];

export function lockOneAtATime(settings: ScenarioSettings): Promise<Table> {
  return lockFreeKeys(settings, [BARE_REDIS, BARE_SCRIPTS, FENCED_LOCK, DECORATED, ...PEERS], ONE_AT_A_TIME, {
    title: 'One free lock',
    about:
      'The plain commands are `SET NX PX`, and a script that deletes the key if it still has the same owner. ' +
      'The scripts on a bare client show what the fencing token itself costs.',
    rounds: 40,
  });
}

export function protectCallbacks(settings: ScenarioSettings): Promise<Table> {
  return lockFreeKeys(settings, [BARE_REDIS, DECORATED, ...CALLBACK_PEERS], ONE_AT_A_TIME, {
    title: 'One free lock around a callback',
    about:
      'Each package runs a callback under its lock, and is ready to renew the lock unless its row says otherwise. ' +
      'redis-semaphore takes no callback, but refreshes its mutex.',
    rounds: 40,
  });
}

export function lockOnThreeNodes(settings: ScenarioSettings): Promise<Table> {
  return lockFreeKeys(settings, [BARE_REDIS, FENCED_LOCK, ...MAIN_PEERS], ONE_AT_A_TIME, {
    title: 'One free lock, three nodes',
    rounds: 10,
  });
}

export function lockNewKeysSteadily(settings: ScenarioSettings): Promise<Table> {
  const load: Load = { concurrency: 64, keys: 'new' };
  return lockFreeKeys(settings, STEADY_CONTENDERS, load, { title: '64 free locks at once, new keys', rounds: 25 });
}

/** Each contender has its own process, so it pays for its own garbage, and shares no compiled code with the others. */
export async function lockFreeKeys(
  settings: ScenarioSettings,
  contenders: readonly Contender[],
  load: Load,
  comparison: Pick<Comparison, 'title' | 'about' | 'rounds' | 'unit'>,
  options: ClientOptions = { urls: settings.urls, waits: false },
): Promise<Table> {
  // With 64 at once, a process needs about 100,000 locks to reach its final speed.
  const workload = { ...load, operations: scaleOperations(load.concurrency === 1 ? 400 : 10_240, settings) };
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

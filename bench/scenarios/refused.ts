import { REFUSING_CONTENDERS } from '../contenders.js';
import { runContenders, whileHeld } from '../contenders/contender.js';
import { measure, type Benchmark } from '../measure.js';
import { scaleContenders, scaleOperations, type ScenarioSettings } from '../scenario.js';
import type { Table } from '../table.js';
import { WorkerGroup, type KeyWorkload } from '../worker-group.js';

/** Each contender asks from its own process for a key that this process holds with the same package. */
export async function refuseCalls(settings: ScenarioSettings): Promise<Table> {
  const options = { urls: settings.urls, waits: false };
  const workload: KeyWorkload = { concurrency: 1, keys: 'held', operations: scaleOperations(400, settings) };
  await using resources = new AsyncDisposableStack();
  const contenders = scaleContenders(REFUSING_CONTENDERS, settings);
  const { results, leftOut } = await runContenders(contenders, async (contender): Promise<Benchmark> => {
    const holder = resources.adopt(await contender.open(options), (client) => client.close());
    const group = resources.adopt(await WorkerGroup.start(1, [contender], options), (started) => started.stop());
    const [caller] = group.contenders;
    if (!caller) throw new Error(group.leftOut.join());
    const takeSample = async () => (await group.run('takeSample', caller, workload))[0]!;
    return { ...caller, takeSample: () => whileHeld(holder, takeSample) };
  });
  const about =
    'Another process holds the key. The other rows throw a `ConflictException`, as an application would. ' +
    'redis-semaphore waits for a timer after its only attempt.';
  return await measure(
    { title: 'A refused call', about, unit: 'calls', rounds: 40, benchmarks: results, leftOut },
    settings,
  );
}

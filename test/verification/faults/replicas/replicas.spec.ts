import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { LockManager } from '../../../../lib/locks/lock-manager.js';
import { eventually } from '../../../support/eventually.js';
import { onTestFinished } from '../../../support/on-test-finished.js';
import { PostgresServer } from '../../../support/postgres-server.js';
import { TcpProxy } from '../../../support/tcp-proxy.js';
import { setupsOf, type Setup } from './setups.js';
import { FAULTS, TOPOLOGIES, type FaultName } from './topologies.js';
import { Workload } from './workload.js';

const PATIENCE = { timeoutMs: 120_000, everyMs: 100 };

/** Each experiment takes about 15 s, so only `ALL_FAULTS=1` runs every fault on every topology. */
const USUAL_FAULT: Record<string, FaultName> = {
  'one address': 'an old primary that keeps writing',
  Sentinel: 'a planned switchover',
  Cluster: 'a replica that lags',
  PostgreSQL: 'an old primary that keeps writing',
};

let postgres: PostgresServer;
let unreachableRedis: TcpProxy;
let experiments = 0;

beforeAll(async () => {
  postgres = await PostgresServer.start();
  unreachableRedis = await TcpProxy.start(postgres.port);
  unreachableRedis.blackhole({ drop: true });
});
afterAll(() => Promise.all([unreachableRedis?.close(), postgres?.stop()]));

async function startWorkload(setup: Setup): Promise<Workload> {
  const start = async (role: 'holder' | 'competitor'): Promise<LockManager> => {
    const locks = new LockManager(await setup.open(role));
    onTestFinished(() => locks.shutdown(2000));
    return locks;
  };
  const holder = await start('holder');
  const workload = new Workload(await Promise.all([1, 2, 3].map(() => start('competitor'))), setup.kinds);
  onTestFinished(() => workload.stop());
  await workload.start(holder);
  return workload;
}

describe.each(Object.entries(TOPOLOGIES))('The fault lab, with replicas behind %s,', (topologyName, startTopology) => {
  const faults = FAULTS.filter((fault) => process.env['ALL_FAULTS'] || fault === USUAL_FAULT[topologyName]);

  it.each(faults)('finds no violation in the fault: %s', async (fault) => {
    const topology = await startTopology();
    onTestFinished(() => topology.stop());
    const setups = setupsOf(
      topology,
      { postgres: postgres.url, unreachableRedis: unreachableRedis.url() },
      ++experiments,
    );
    const workloads = await Promise.all(setups.map(startWorkload));
    const whenAllGetLocks = async (): Promise<void> => {
      const since = performance.now();
      const stalled = () => workloads.map((workload, index) => [setups[index]!.name, workload.stalledSince(since)]);
      await eventually(() => expect(stalled()).toEqual(setups.map(({ name }) => [name, []])), PATIENCE);
    };

    await whenAllGetLocks();
    await topology.faults[fault]();
    await whenAllGetLocks();

    const violations = workloads.map(({ tokenViolations, exclusionViolations }, index) => {
      const { name, isExclusive } = setups[index]!;
      return [name, [...tokenViolations, ...(isExclusive ? exclusionViolations : [])]];
    });
    expect(violations).toEqual(setups.map(({ name }) => [name, []]));
  });
});

import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { adapterOf } from './lab/adapters.js';
import { faultOf } from './lab/faults.js';
import { violationsOf } from './lab/results.js';
import { runExperiment, type ExperimentResult } from './lab/run-experiment.js';
import { LabServers } from './lab-servers.js';

/** Other test files run on the same cores, so delays are allowed here. `npm run faults` checks them, with all faults. */
const MARGINS = { timesMs: 300, overlapsMs: 100 };
const LIMIT_MS = 120_000;

describe('The fault lab, with four workers on three nodes,', () => {
  let servers: LabServers | undefined;
  beforeAll(async () => void (servers = await LabServers.start(3)), 60_000);
  afterAll(() => servers?.stop());

  const run = (fault: string, adapter: string): Promise<ExperimentResult> =>
    runExperiment(servers!, faultOf(fault), adapterOf(adapter));

  it.each([
    ['pause', 'ours-3'],
    ['holder-cut', 'ours-3'],
    ['majority-hung', 'ours-3'],
    ['etcd-leader-killed', 'ours-etcd'],
    ['etcd-restored', 'ours-etcd'],
    ['zookeeper-holder-cut', 'ours-zookeeper'],
    ['kubernetes-holder-cut', 'ours-kubernetes'],
  ])(
    'finds no violation in the fault: %s, with %s',
    async (fault, adapter) => {
      const result = await run(fault, adapter);
      expect(violationsOf(result, MARGINS)).toEqual([]);
    },
    LIMIT_MS,
  );

  it(
    'detects lost updates and overlapping holders without a lock',
    async () => {
      const { findings } = await run('kill', 'no-lock');
      expect(findings.lostUpdates!.none).toBeGreaterThan(0);
      expect(findings.staleWrites!.none).toBeGreaterThan(0);
      expect(findings.wrongChecks).toBeGreaterThan(0);
      expect(findings.overlapMs).toBeGreaterThan(0);
    },
    LIMIT_MS,
  );

  it(
    'detects two holders if nodes without data grant locks immediately',
    async () => {
      const violations = violationsOf(await run('flushall', 'no-quarantine'), MARGINS);
      expect(violations).toContainEqual(expect.stringMatching(/^two running holders for/));
    },
    LIMIT_MS,
  );
});

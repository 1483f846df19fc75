import type { LabServers } from '../lab-servers.js';
import type { Adapter } from './adapters.js';
import { isCluster } from './clusters.js';
import { Experiment, type ExperimentOptions } from './experiment.js';
import type { Fault } from './fault.js';
import { findingsOf, type Evidence } from './findings.js';
import { GUARDS, type Guard } from './messages.js';
import { violationsOf, type Result } from './results.js';

export interface ExperimentResult extends Result {
  readonly violations: readonly string[];
  readonly evidence: Evidence;
}

export async function runExperiment(
  lab: LabServers,
  fault: Fault,
  adapter: Adapter,
  options?: ExperimentOptions,
): Promise<ExperimentResult> {
  const { backend } = adapter;
  const cluster = isCluster(backend) ? await lab.cluster(backend) : undefined;
  const experiment = new Experiment(lab, adapter, cluster, options);
  try {
    await fault.run(experiment);
    const evidence = await evidenceOf(experiment);
    const result = { fault: fault.id, adapter: adapter.id, findings: findingsOf(evidence) };
    return { ...result, evidence, violations: violationsOf(result) };
  } finally {
    await experiment.close();
  }
}

async function evidenceOf(experiment: Experiment): Promise<Evidence> {
  const { workers, ledger, key, baselineAt, faultStartedAt, faultEndedAt, leftovers } = experiment;
  const values = await Promise.all(experiment.counters.map((counter) => ledger.value(counter)));
  const errorsOf = (kind: 'rejection' | 'exception'): string[] =>
    workers.flatMap((worker) => worker.uncaughtErrors.filter((one) => one.kind === kind).map(({ message }) => message));
  return {
    key,
    baselineAt,
    faultStartedAt,
    faultEndedAt,
    leftovers,
    holder: experiment.holder.name,
    resumedAt: experiment.resumedAt ?? null,
    recoveredAt: experiment.recoveredAt ?? null,
    holds: workers.flatMap(({ holds }) => holds),
    grants: workers.flatMap(({ name, grants }) => grants.map((grant) => ({ worker: name, ...grant }))),
    killed: workers.flatMap(({ name, killedAt }) => (killedAt === undefined ? [] : [{ worker: name, at: killedAt }])),
    log: await ledger.log(experiment.counters),
    values: Object.fromEntries(GUARDS.map((guard, index) => [guard, values[index]!])) as Record<Guard, number>,
    failures: workers.reduce((sum, { failures }) => sum + failures.length, 0),
    rejections: errorsOf('rejection'),
    crashes: [...errorsOf('exception'), ...workers.flatMap(({ endProblems }) => endProblems)],
    timers: workers.flatMap(({ leftovers }) => leftovers.timers),
  };
}

import { PHRASES } from '../../../support/phrases.js';
import { checkRecords } from '../../invariants/invariant-checker.js';
import { audit } from '../../soak/audit.js';
import type { LabServers } from '../lab-servers.js';
import { Experiment } from './experiment.js';
import type { InstanceProcess } from './instance-process.js';
import type { InstanceHold } from './messages.js';
import type { MutationName } from './mutations.js';
import type { FailoverScenario } from './scenarios.js';

/** The result of a scenario. Times are in ms, and include the fault and the recovery. */
export interface ScenarioResult {
  readonly name: string;
  readonly holds: number;
  /** The longest time without a grant to any instance, and to one of them. */
  readonly gapMs: number;
  readonly instanceGapMs: number;
  /** The time from the end of the fault until every instance used locks on Redis again. */
  readonly recoveryMs: number;
  /** All failover states, in order. */
  readonly states: readonly string[];
  readonly lostLocks: number;
  readonly overlaps: number;
  readonly lostUpdates: number;
  readonly fallingTokens: number;
  /** Describes each violation. */
  readonly violations: readonly string[];
}

export async function runScenario(
  lab: LabServers,
  scenario: FailoverScenario,
  mutation?: MutationName,
): Promise<ScenarioResult> {
  const experiment = new Experiment(lab, scenario, mutation);
  try {
    await experiment.startInstances();
    await scenario.run(experiment);
    if (experiment.recoveredAt === 0) await experiment.waitForRecovery();
    const problems = await experiment.stopInstances();
    return await evaluate(scenario.name, experiment, problems);
  } finally {
    await experiment.close();
  }
}

async function evaluate(name: string, experiment: Experiment, problems: readonly string[]): Promise<ScenarioResult> {
  const { instances, ledger, faultStartedAt, faultEndedAt, recoveredAt } = experiment;
  const holds = instances.flatMap((instance) => instance.holds);
  const counters = new Map<string, number>();
  for (const key of experiment.keys) counters.set(key, await ledger.read(key));
  const audited = [...audit(holds, counters), ...findFallingTokens(holds), ...findRefusedHolders(holds)];
  const count = (pattern: RegExp): number => audited.filter((text) => pattern.test(text)).length;
  const gap = (of: readonly InstanceHold[]): number => longestGap(of, faultStartedAt, recoveredAt);
  return {
    name,
    holds: holds.length,
    gapMs: gap(holds),
    instanceGapMs: Math.max(...instances.map((instance) => gap(instance.holds))),
    recoveryMs: recoveredAt - faultEndedAt,
    lostLocks: holds.filter(({ lost }) => lost).length,
    states: allChanges(instances).map(({ to }) => to),
    overlaps: count(/^two holders|still held/),
    lostUpdates: count(/lost updates/),
    fallingTokens: count(/^equal tokens|did not rise/),
    violations: [...audited, ...findMissedStateChanges(instances), ...problems],
  };
}

/** Finds tokens that are not higher than those of all earlier grants, even if their attempts started before those. */
function findFallingTokens(holds: readonly InstanceHold[]): string[] {
  const grants = holds.map((hold) => ({ ...hold, startedAt: hold.grantedAt }));
  return checkRecords(grants, []).violations;
}

/** Finds refused writes of holders that had not lost their lock. They prove that there was a second holder. */
function findRefusedHolders(holds: readonly InstanceHold[]): string[] {
  return holds
    .filter(({ outcome, lost }) => outcome === 'stale' && !lost)
    .map(({ key, token }) => `the write with token ${token} to ${key} was refused although its lock was still held`);
}

/** Checks that every state change was reported with the same reason, as an event and in the log. */
function findMissedStateChanges(instances: readonly InstanceProcess[]): string[] {
  const found: string[] = [];
  const changes = allChanges(instances);
  changes.forEach(({ epoch }, index) => {
    if (epoch !== changes[0]!.epoch + index) found.push(`no instance saw the state change before epoch ${epoch}`);
  });
  const last = changes.at(-1)?.epoch;
  for (const instance of instances) {
    if (instance.changes.at(-1)?.epoch !== last) found.push(`${instance.name} did not see the last state change`);
    for (const { from, to, epoch, reason } of instance.changes) {
      const change = changes.find((one) => one.epoch === epoch)!;
      if (reason === '' || reason !== change.reason)
        found.push(`${instance.name} got a different reason for the state change: ${reason}`);
      const line = `${PHRASES.failoverState} ${to} (epoch ${epoch}): ${reason}`;
      const isInitial = from === undefined && to === 'REDIS'; // it is not logged
      if (!isInitial && !instance.log.includes(line)) found.push(`${instance.name} did not log: ${line}`);
    }
  }
  return found;
}

function allChanges(instances: readonly InstanceProcess[]): InstanceProcess['changes'] {
  const byEpoch = new Map(instances.flatMap(({ changes }) => changes.map((change) => [change.epoch, change] as const)));
  return [...byEpoch.values()].sort((a, b) => a.epoch - b.epoch);
}

function longestGap(holds: readonly InstanceHold[], from: number, to: number): number {
  const grants = holds.map(({ grantedAt }) => grantedAt).filter((at) => at > from && at < to);
  const times = [from, ...grants.sort((a, b) => a - b), to];
  return Math.max(...times.slice(1).map((at, index) => at - times[index]!));
}

import { setTimeout as sleep } from 'node:timers/promises';
import { machineTime } from '../../test/support/processes/machine-time.js';
import { HANDOFF_CONTENDERS } from '../contenders.js';
import type { ClientOptions, Contender } from '../contenders/contender.js';
import { median } from '../measure.js';
import { scaleContenders, scaleOperations, scaleRounds, type ScenarioSettings } from '../scenario.js';
import type { Row, Table } from '../table.js';
import { WorkerGroup, type Competition, type Grant, type OpenContender } from '../worker-group.js';

export const PROCESSES = 4;
export const CALLERS = 64;
const SAMPLE_MS = 800;
/** Enough for some thousand grants in each process. With fewer, the figures mostly show how fast code is compiled. */
const WARM_UP_MS = 2000;
const SHORTEST_MS = 50;
/** The time until an order has reached all processes. */
export const START_DELAY_MS = 30;

interface Comparison {
  readonly contenders: readonly Contender[];
  readonly rounds: number;
  readonly options?: Pick<ClientOptions, 'otherBuild'>;
}

const PUBLISHED: Comparison = { contenders: HANDOFF_CONTENDERS, rounds: 3 };

interface HandoffSample {
  readonly perSecond: number;
  readonly served: number;
}

interface Measurements {
  readonly contender: OpenContender;
  readonly samples: HandoffSample[];
}

/** All callers, spread over the processes, lock one key again and again. */
export async function handOff(settings: ScenarioSettings, comparison: Comparison = PUBLISHED): Promise<Table> {
  const scaled = (ms: number): number => Math.max(SHORTEST_MS, ms * settings.operations);
  const contenders = scaleContenders(comparison.contenders, settings);
  const options = { urls: settings.urls, waits: true, ...comparison.options };
  const group = await WorkerGroup.start(scaleOperations(PROCESSES, settings), contenders, options);
  try {
    const all = group.contenders.map((contender): Measurements => ({ contender, samples: [] }));
    for (const contender of group.contenders) {
      // Peers poll. Compared with the time for that, the speed of their code doesn't matter.
      if (contender.role !== 'peer') await compete(group, contender, scaled(WARM_UP_MS), { holds: false });
    }
    const sampleMs = scaled(SAMPLE_MS);
    for (let round = 0; round < scaleRounds(comparison.rounds, settings); round++) {
      for (const { contender, samples } of all) {
        const { grants } = await compete(group, contender, sampleMs);
        samples.push(summarize(contender.name, grants, sampleMs));
      }
      // Callers that still poll for the last key would slow down the baseline of the next round.
      await sleep(sampleMs);
    }
    return createTable(all, group.leftOut);
  } finally {
    await group.stop();
  }
}

/** Returns the waits of all processes, and their grants in order. */
export async function compete(
  group: WorkerGroup,
  contender: OpenContender,
  durationMs: number,
  { holds = true, keys = 1, arrivalsPerSecond = 0 } = {},
): Promise<Competition> {
  const callersPerProcess = CALLERS / group.size;
  const startsAt = machineTime() + START_DELAY_MS;
  // New keys each time, because callers of the previous run may still wait for theirs.
  const names = Array.from({ length: keys }, (_, index) => `bench:handoff:${contender.name}:${startsAt}:${index}`);
  const settings = { keys: names, callers: callersPerProcess, startsAt, endsAt: startsAt + durationMs, holds };
  const arrivals = Math.round((arrivalsPerSecond * durationMs) / 1000 / group.size);
  const results = await group.run('competeForTime', contender, { ...settings, arrivals });
  const grants = results
    .flatMap((result, index) =>
      result.grants.map((grant) => ({ ...grant, caller: index * callersPerProcess + grant.caller })),
    )
    .sort((a, b) => a.acquiredAt - b.acquiredAt);
  return {
    grants,
    waitsMs: results.flatMap((result) => result.waitsMs),
    arrivals: results.flatMap((result) => result.arrivals),
  };
}

export function summarize(name: string, grants: readonly Grant[], durationMs: number): HandoffSample {
  let handOffs = 0;
  grants.forEach((grant, index) => {
    const previous = grants[index - 1];
    if (!previous) return;
    if (grant.acquiredAt < previous.releasedAt) {
      throw new Error(`${name} does not exclude: two callers held the key at once`);
    }
    if (grant.caller !== previous.caller) handOffs++;
  });
  return { perSecond: (handOffs * 1000) / durationMs, served: new Set(grants.map(({ caller }) => caller)).size };
}

function createTable(all: readonly Measurements[], leftOut: readonly string[]): Table {
  return {
    title: `${CALLERS} callers wait for one key`,
    about:
      `Callers in ${PROCESSES} processes lock it again and again, for 1 ms each time. A hand-off is a grant to another caller. ` +
      `Medians of rounds of ${SAMPLE_MS} ms. The minimal queue has no safety. Other packages poll, at their default interval unless stated.`,
    columns: [
      { key: 'perSecond', head: 'hand-offs/s', digits: 0 },
      { key: 'served', head: 'callers served', digits: 0 },
    ],
    rows: all.map(createRow),
    chart: { column: 'perSecond', better: 'higher' },
    leftOut,
  };
}

function createRow({ contender: { name, role }, samples }: Measurements): Row {
  const medianOf = (figure: keyof HandoffSample): number => median(samples.map((sample) => sample[figure]));
  return { name, role, figures: { perSecond: medianOf('perSecond'), served: medianOf('served') } };
}

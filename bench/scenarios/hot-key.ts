import { POLLING_CONTENDERS, WITH_FALLBACK } from '../contenders.js';
import { quantile } from '../measure.js';
import { scaleContenders, type ScenarioSettings } from '../scenario.js';
import type { Table } from '../table.js';
import {
  DISTANT_ROUND_TRIP_MS,
  LONG_WAIT,
  measureBehindNetwork,
  overtakenShareOf,
  ROUND_TRIP_MS,
  SAMPLE_MS,
  smallestShareOf,
  type Setup,
} from './behind-network.js';
import { PROCESSES, summarize } from './handoff.js';

const WARM_UP_MS = 1000;

/** Like the scenario `handoff`, on each kind of store, with a network between the processes and the servers. */
export async function competeBehindDelay(settings: ScenarioSettings): Promise<Table> {
  const { urls, serverUrl } = settings;
  const furtherSetups: Setup[] = [
    { name: 'three nodes with a fallback', urls: [serverUrl, ...urls], contenders: [WITH_FALLBACK] },
    {
      name: 'one Redis, one process',
      urls: urls.slice(0, 1),
      contenders: scaleContenders(POLLING_CONTENDERS, settings),
      processes: 1,
    },
  ];
  const [results] = await measureBehindNetwork(settings, {
    keys: 1,
    // Peers poll. With one key, that takes so long that the speed of their code doesn't matter.
    warmUpMs: (role) => (role === 'peer' ? 0 : WARM_UP_MS),
    toFigures: (name, { grants, waitsMs, arrivals }, durationMs, processes) => ({
      perSecond: summarize(name, grants, durationMs).perSecond,
      smallestShare: smallestShareOf(grants, processes),
      overtaken: overtakenShareOf({ arrivals, waitsMs }),
      longWaitMs: quantile(waitsMs, 0.99),
    }),
    furtherSetups,
  });
  return {
    title: 'One key behind a network',
    about:
      `The same callers, for ${SAMPLE_MS / 1000} s. A round trip takes ${ROUND_TRIP_MS} ms, and ${DISTANT_ROUND_TRIP_MS} ms for one process. ` +
      `An equal share of the grants is ${100 / PROCESSES} %. A call that has no lock at the end counts with its wait until then. ` +
      'A call is overtaken if another one gets the key first that came at least a round trip later.',
    columns: [
      { key: 'perSecond', head: 'hand-offs/s', digits: 0 },
      { key: 'smallestShare', head: 'smallest share of a process, %', digits: 0 },
      { key: 'overtaken', head: 'calls overtaken, %', digits: 0 },
      LONG_WAIT,
    ],
    chart: { column: 'perSecond', better: 'higher' },
    ...results!,
  };
}

import type { ScenarioSettings } from '../scenario.js';
import type { Table } from '../table.js';
import {
  DISTANT_ROUND_TRIP_MS,
  measureBehindNetwork,
  ROUND_TRIP_MS,
  SAMPLE_MS,
  smallestShareOf,
} from './behind-network.js';
import { PROCESSES, summarize } from './handoff.js';

/** Like the scenario `handoff`, on each kind of store, with a network between the processes and the servers. */
export async function competeBehindDelay(settings: ScenarioSettings): Promise<Table> {
  const results = await measureBehindNetwork(settings, 1, (name, grants, durationMs) => ({
    perSecond: summarize(name, grants, durationMs).perSecond,
    smallestShare: smallestShareOf(grants),
  }));
  return {
    title: 'One key behind a network',
    about:
      `The same callers, for ${SAMPLE_MS / 1000} s. A round trip takes ${ROUND_TRIP_MS} ms, and ${DISTANT_ROUND_TRIP_MS} ms for one process. ` +
      `An equal share of the grants is ${100 / PROCESSES} %.`,
    columns: [
      { key: 'perSecond', head: 'hand-offs/s', digits: 0 },
      { key: 'smallestShare', head: 'smallest share of a process, %', digits: 0 },
    ],
    chart: { column: 'perSecond', better: 'higher' },
    ...results,
  };
}

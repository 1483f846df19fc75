import type { ScenarioSettings } from '../scenario.js';
import type { Table } from '../table.js';
import { measureBehindNetwork, SAMPLE_MS, smallestShareOf } from './behind-network.js';
import { CALLERS, PROCESSES, summarize } from './handoff.js';

/** Each key has one caller in each process. */
const KEYS = CALLERS / PROCESSES;

/** The most common load: many accounts or orders, each of which a few callers want at the same time. */
export async function competeForManyKeys(settings: ScenarioSettings): Promise<Table> {
  const results = await measureBehindNetwork(settings, KEYS, (name, { grants }, durationMs) => {
    let handOffs = 0;
    for (let key = 0; key < KEYS; key++) {
      const grantsOfKey = grants.filter(({ caller }) => caller % KEYS === key);
      handOffs += summarize(name, grantsOfKey, durationMs).perSecond;
    }
    return { perSecond: (grants.length * 1000) / durationMs, handOffs, smallestShare: smallestShareOf(grants) };
  });
  return {
    title: 'Many keys with a few waiters each',
    about:
      `The same callers and network, for ${SAMPLE_MS / 1000} s. Each of ${KEYS} keys has one caller in each of the ${PROCESSES} processes. ` +
      'Grants also include those to a caller that takes its key again while the others wait.',
    columns: [
      { key: 'perSecond', head: 'grants/s', digits: 0 },
      { key: 'handOffs', head: 'hand-offs/s', digits: 0 },
      { key: 'smallestShare', head: 'smallest share of a process, %', digits: 0 },
    ],
    chart: { column: 'perSecond', better: 'higher' },
    ...results,
  };
}

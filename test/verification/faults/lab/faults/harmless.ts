import { setTimeout as sleep } from 'node:timers/promises';
import { machineTime } from '../../../../support/processes/machine-time.js';
import { on } from '../../../../support/clients/on-redis.js';
import { runFault, any, usesRedis, type Fault } from '../fault.js';
import type { Experiment } from '../experiment.js';

const HOUR_MS = 3_600_000;
const LASTS_MS = 3000;
const RACE_MS = 8000;
const RACING_KEYS = 12;

async function repeatedly(times: number, work: () => unknown): Promise<void> {
  for (let left = times; left > 0; left--) {
    await work();
    await sleep(LASTS_MS / times);
  }
}

/** Faults that must not cause the loss of a lock. */
export const HARMLESS_FAULTS: readonly Fault[] = [
  {
    id: 'clocks-apart',
    title: "one worker's clock is an hour ahead, another's an hour behind",
    description: 'their wall clocks, from the start',
    appliesTo: any,
    limits: () => ['no losses'],
    run: async (experiment) => {
      await experiment.startWorkers([HOUR_MS, -HOUR_MS]);
      await experiment.recordBaseline();
      experiment.faultStarted();
      await sleep(LASTS_MS);
      experiment.faultEnded();
      await experiment.recover();
    },
  },
  {
    id: 'clock-back',
    title: "the holder's clock jumps an hour back",
    description: `while it holds the lock for ${LASTS_MS / 1000} s`,
    appliesTo: any,
    limits: () => ['no losses'],
    run: (experiment) =>
      runFault(experiment, { begin: () => experiment.holder.send({ do: 'clock', ms: -HOUR_MS }), lastsMs: LASTS_MS }),
  },
  {
    id: 'clock-ahead',
    title: "the holder's clock jumps an hour ahead",
    description: 'a process cannot distinguish this from a machine that was suspended for an hour',
    appliesTo: any,
    limits: () => ['no overlap'],
    run: (experiment) =>
      runFault(experiment, { begin: () => experiment.holder.send({ do: 'clock', ms: HOUR_MS }), lastsMs: LASTS_MS }),
  },
  {
    id: 'script-flush',
    title: 'SCRIPT FLUSH on all nodes',
    description: 'every 0.3 s, while a lock is held',
    appliesTo: usesRedis,
    limits: () => ['no losses'],
    run: (experiment) =>
      runFault(experiment, {
        begin: () =>
          repeatedly(10, () =>
            Promise.all(experiment.servers.map((server) => on(server, (redis) => redis.script('FLUSH')))),
          ),
      }),
  },
  {
    id: 'resets',
    title: 'all connections are reset',
    description: 'four times in three seconds, while a lock is held',
    appliesTo: any,
    limits: ({ backend }) => (backend === 'postgres' ? ['no overlap'] : ['no losses']),
    run: (experiment) =>
      runFault(experiment, {
        begin: () =>
          repeatedly(4, () => {
            for (const proxy of experiment.proxies) proxy.reset();
          }),
      }),
  },
  {
    id: 'release-race',
    title: 'locks are released during their renewal',
    description: `${4 * RACING_KEYS} keys for ${RACE_MS / 1000} s, replies that take 5 to 30 ms`,
    appliesTo: any,
    limits: () => ['no losses'],
    run: race,
  },
];

async function race(experiment: Experiment): Promise<void> {
  await experiment.startWorkers();
  experiment.baselineAt = machineTime();
  experiment.faultStarted();
  for (const proxy of experiment.proxies) proxy.delay(5, 30);
  const afterMs = experiment.adapter.renewsAfterMs;
  for (const worker of experiment.workers) worker.send({ do: 'race', keys: RACING_KEYS, afterMs });
  await sleep(RACE_MS);
  await experiment.repairNetwork();
  experiment.faultEnded();
  experiment.recoveredAt = experiment.faultEndedAt;
  await experiment.stopWorkers();
}

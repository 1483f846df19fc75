import { setTimeout as sleep } from 'node:timers/promises';
import { machineTime } from '../../../../support/processes/machine-time.js';
import { runFault, any, usesRedis, type Fault } from '../fault.js';

const PAUSE_MS = 4500;
const CUT_MS = 4000;

/** Faults of the process that holds the lock. */
export const HOLDER_FAULTS: readonly Fault[] = [
  {
    id: 'pause',
    title: 'the holder is paused for 4.5 s between its read and its write',
    description:
      'SIGSTOP and SIGCONT, like a hypervisor. The write is the first thing that the process does afterwards',
    appliesTo: any,
    limits: () => ['after pause'],
    run: (experiment) =>
      runFault(experiment, {
        begin: () => experiment.holder.freeze(),
        lastsMs: PAUSE_MS,
        end: async () => {
          experiment.resumedAt = machineTime();
          // The instruction is the first thing that the process reads after the pause.
          experiment.holder.send({ do: 'write' });
          experiment.holder.thaw();
        },
      }),
  },
  {
    id: 'pause-in-reply',
    title: 'the holder is paused for 4.5 s in the middle of its write',
    description: 'like above, but after its last check of the lock, so only a fencing token can help',
    appliesTo: any,
    limits: () => ['after pause in write'],
    run: async (experiment) => {
      await experiment.startWorkers();
      await experiment.recordBaseline();
      await experiment.holdLock(true);
      experiment.holder.send({ do: 'write' });
      await experiment.holder.reported('awaiting');
      experiment.faultStarted();
      experiment.holder.freeze();
      await sleep(PAUSE_MS);
      experiment.resumedAt = machineTime();
      experiment.holder.thaw();
      experiment.faultEnded();
      await experiment.recover();
    },
  },
  {
    id: 'block',
    title: "the holder's event loop is blocked for 4.5 s",
    description: 'like a huge JSON.parse. The write follows in the same turn of the loop, before any timer',
    appliesTo: any,
    limits: () => ['after pause'],
    run: (experiment) =>
      runFault(experiment, {
        begin: async () => {
          experiment.holder.send({ do: 'block', ms: PAUSE_MS });
          experiment.resumedAt = (await experiment.holder.reported('unblocked')).at;
        },
      }),
  },
  {
    id: 'kill',
    title: 'the holder is killed',
    description: 'SIGKILL, so it releases nothing',
    appliesTo: any,
    limits: () => ['kill', 'no overlap'],
    run: (experiment) => runFault(experiment, { begin: () => experiment.holder.kill() }),
  },
  {
    id: 'holder-cut',
    title: 'only the holder is disconnected from Redis, for 4 s',
    description: 'its connections stay open, but the network drops all packets. The other workers reach every node',
    appliesTo: usesRedis,
    limits: ({ backend }) => (backend === 'both' ? ['no overlap'] : ['deadline']),
    run: (experiment) =>
      runFault(experiment, {
        begin: () => experiment.holder.proxies.redis.forEach((proxy) => proxy.blackhole()),
        lastsMs: CUT_MS,
        end: () => experiment.repairNetwork(),
      }),
  },
  {
    id: 'slow-then-cut',
    title: "the holder's replies take 0.4 s, then it is disconnected",
    description: 'a lease that starts at the reply is 0.4 s too long',
    appliesTo: ({ backend }) => backend === 'single redis',
    limits: () => ['deadline'],
    run: async (experiment) => {
      await experiment.startWorkers();
      await experiment.recordBaseline();
      const { redis } = experiment.holder.proxies;
      redis.forEach((proxy) => proxy.delay(400));
      await experiment.holdLock();
      // Then the first renewal, after a third of the ttl, has been answered, and the second one has not been sent.
      await sleep(800);
      redis.forEach((proxy) => proxy.blackhole());
      experiment.faultStarted();
      await sleep(CUT_MS);
      await experiment.repairNetwork();
      experiment.faultEnded();
      experiment.holder.send({ do: 'write' });
      await experiment.recover();
    },
  },
];

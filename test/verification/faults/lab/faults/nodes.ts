import type { RedisServer } from '../../../../support/servers/redis-server.js';
import { runFault, usesRedis, usesSeveralNodes, type Fault } from '../fault.js';
import type { Experiment } from '../experiment.js';

const LASTS_MS = 4000;
const OUTAGE_MS = 3000;
const SLOW_MS = 200;

interface NodeFault {
  readonly id: string;
  readonly title: string;
  begin(experiment: Experiment, nodes: readonly RedisServer[]): Promise<unknown> | void;
  end(experiment: Experiment, nodes: readonly RedisServer[]): Promise<unknown>;
}

const all = (work: (server: RedisServer) => Promise<void>, nodes: readonly RedisServer[]): Promise<unknown> =>
  Promise.all(nodes.map(work));

function forEachProxy(
  experiment: Experiment,
  nodes: readonly RedisServer[],
  work: (proxy: Experiment['holder']['proxies']['redis'][number]) => void,
): void {
  const indexes = nodes.map((node) => experiment.servers.indexOf(node));
  for (const { proxies } of experiment.workers) for (const index of indexes) work(proxies.redis[index]!);
}

const KILLED: NodeFault = {
  id: 'killed',
  title: 'killed, and restarts without data',
  begin: (_, nodes) => all((server) => server.kill(), nodes),
  end: (_, nodes) => all((server) => server.restart(), nodes),
};
const HUNG: NodeFault = {
  id: 'hung',
  title: 'hanging',
  begin: (_, nodes) => nodes.forEach((server) => server.freeze()),
  end: async (_, nodes) => nodes.forEach((server) => server.thaw()),
};
const DROPPING: NodeFault = {
  id: 'dropping',
  title: 'behind a network that drops all packets',
  begin: (experiment, nodes) => forEachProxy(experiment, nodes, (proxy) => proxy.blackhole()),
  end: (experiment) => experiment.repairNetwork(),
};
const SLOW: NodeFault = {
  id: 'slow',
  title: `slow by ${SLOW_MS} ms`,
  begin: (experiment, nodes) => forEachProxy(experiment, nodes, (proxy) => proxy.delay(SLOW_MS)),
  end: (experiment) => experiment.repairNetwork(),
};

function minority(fault: NodeFault): Fault {
  return {
    id: `node-${fault.id}`,
    title: `one node is ${fault.title}`,
    description: `for ${LASTS_MS / 1000} s; the others work`,
    appliesTo: usesSeveralNodes,
    limits: () => ['minority', 'no overlap'],
    run: (experiment) => runNodeFault(experiment, experiment.servers.slice(0, 1), fault, false),
  };
}

function majority(fault: NodeFault): Fault {
  return {
    id: `majority-${fault.id}`,
    title: `most nodes are ${fault.title}`,
    description: `for ${LASTS_MS / 1000} s, while the lock is held: two of three, three of five, or the only one`,
    appliesTo: usesRedis,
    limits: ({ backend }) => (backend === 'both' ? ['no overlap'] : ['deadline', 'recovery']),
    run: (experiment) =>
      runNodeFault(experiment, experiment.servers.slice(0, Math.ceil(experiment.servers.length / 2)), fault, true),
  };
}

function runNodeFault(
  experiment: Experiment,
  nodes: readonly RedisServer[],
  fault: NodeFault,
  held: boolean,
): Promise<void> {
  return runFault(experiment, {
    held,
    begin: async () => void (await fault.begin(experiment, nodes)),
    lastsMs: LASTS_MS,
    end: () => fault.end(experiment, nodes),
  });
}

/** Faults of Redis nodes and of the network to them. */
export const NODE_FAULTS: readonly Fault[] = [
  ...[KILLED, HUNG, DROPPING, SLOW].map(minority),
  {
    id: 'two-of-five-killed',
    title: 'two of five nodes are killed',
    description: `for ${LASTS_MS / 1000} s`,
    appliesTo: ({ nodes }) => nodes === 5,
    limits: () => ['minority', 'no overlap'],
    run: (experiment) => runNodeFault(experiment, experiment.servers.slice(0, 2), KILLED, false),
  },
  ...[HUNG, DROPPING].map(majority),
  {
    id: 'outage',
    title: 'all nodes are killed, and restart without data',
    description: `for ${OUTAGE_MS / 1000} s, while the lock is held`,
    appliesTo: usesRedis,
    limits: ({ backend }) => (backend === 'both' ? ['no overlap'] : ['deadline', 'quarantine']),
    run: (experiment) =>
      runFault(experiment, {
        begin: async () => void (await KILLED.begin(experiment, experiment.servers)),
        lastsMs: OUTAGE_MS,
        end: () => KILLED.end(experiment, experiment.servers),
      }),
  },
];

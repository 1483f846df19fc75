import { hashedName } from '../../../../../lib/stores/kubernetes/lease-object.js';
import type { KubernetesServer } from '../../../../support/servers/kubernetes-server.js';
import type { Adapter } from '../adapters.js';
import { CLUSTERS, type ClusterName, type ClusterServer } from '../clusters.js';
import type { Experiment } from '../experiment.js';
import { runFault, type Fault } from '../fault.js';

const LASTS_MS = 4000;
/** A holder that was not notified writes this long after the fault. */
const WRITE_DELAY_MS = 1000;

const forAll = async ({ cluster }: Experiment, work: (server: ClusterServer) => Promise<void>): Promise<void> =>
  void (await Promise.all(cluster!.servers.map(work)));

/** Faults of the servers of etcd, ZooKeeper or Kubernetes. The titles are the same, so the faults share rows. */
function faultsOf(backend: ClusterName): readonly Fault[] {
  const appliesTo = (adapter: Adapter): boolean => adapter.backend === backend;
  return [
    {
      id: `${backend}-leader-killed`,
      title: 'the leader is killed, and restarts after 4 s',
      description: 'the others can need longer to elect a new one than the rest of the lease',
      appliesTo,
      limits: () => ['no overlap'],
      run: async (experiment) => {
        const leader = await experiment.cluster!.findLeader();
        await runFault(experiment, { begin: () => leader.kill(), lastsMs: LASTS_MS, end: () => leader.restart() });
      },
    },
    {
      id: `${backend}-majority-hung`,
      title: 'most servers hang for 4 s',
      description:
        'while the lock is held. The leader does not hang, unless it is the only server: afterwards, ZooKeeper 3.8.0 ' +
        'sometimes grants nothing until its leader restarts',
      appliesTo,
      limits: () => ['deadline'],
      run: async (experiment) => {
        const { servers, findLeader } = experiment.cluster!;
        const leader = await findLeader();
        const majority = servers.length === 1 ? servers : servers.filter((server) => server !== leader);
        await runFault(experiment, {
          begin: () => majority.forEach((server) => server.freeze()),
          lastsMs: LASTS_MS,
          end: async () => majority.forEach((server) => server.thaw()),
        });
      },
    },
    {
      id: `${backend}-holder-cut`,
      title: 'only the holder is disconnected from the servers, for 4 s',
      description: 'its connections stay open, but the network drops all packets',
      appliesTo,
      limits: () => ['deadline'],
      run: (experiment) =>
        runFault(experiment, {
          begin: () => experiment.holder.proxies.cluster.forEach((proxy) => proxy.blackhole()),
          lastsMs: LASTS_MS,
          end: () => experiment.repairNetwork(),
        }),
    },
    {
      id: `${backend}-restarted`,
      title: 'all servers are killed, and restart with their data',
      description: 'leases and sessions start again, so the lock of a running holder continues after a fast restart',
      appliesTo,
      limits: () => ['no overlap'],
      run: (experiment) => runFault(experiment, { begin: () => forAll(experiment, (server) => server.restart()) }),
    },
    {
      id: `${backend}-restored`,
      title: 'all servers are restored from a backup that is older than the lock',
      description: 'the lock is missing, and the numbers of transactions start again from lower ones',
      appliesTo,
      limits: () => ['notified by deadline'],
      run: async (experiment) => {
        await forAll(experiment, (server) => server.backUp());
        await runFault(experiment, {
          begin: () => forAll(experiment, (server) => server.restore()),
          lastsMs: WRITE_DELAY_MS,
        });
      },
    },
  ];
}

export const CLUSTER_FAULTS: readonly Fault[] = [
  ...(Object.keys(CLUSTERS) as ClusterName[]).flatMap(faultsOf),
  {
    id: 'kubernetes-lease-deleted',
    title: 'somebody deletes the `Lease` object of the lock',
    description: 'with kubectl',
    appliesTo: ({ backend }) => backend === 'kubernetes',
    limits: () => ['immediate'],
    run: (experiment) =>
      runFault(experiment, {
        begin: () =>
          (experiment.cluster!.servers[0] as KubernetesServer).deleteLease(hashedName('lock', experiment.key)),
        lastsMs: WRITE_DELAY_MS,
      }),
  },
];

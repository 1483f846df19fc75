import type { LockStore } from '../../../../lib/stores/lock-store.js';
import { connectEtcd, connectKubernetes, connectZooKeeper } from '../../../support/locks/connect-stores.js';
import { findLeader as findEtcdLeader, startEtcd } from '../../../support/servers/etcd-server.js';
import { KubernetesServer } from '../../../support/servers/kubernetes-server.js';
import type { ServerProcess } from '../../../support/servers/server-process.js';
import { findLeader as findZooKeeperLeader, startZooKeeper } from '../../../support/servers/zookeeper-server.js';

/** A member of a cluster, or the API server of Kubernetes. */
export type ClusterServer = Omit<ServerProcess, 'pid' | 'folder' | 'log'>;

/** The servers of a system that stores locks. */
export interface Cluster {
  readonly servers: readonly ClusterServer[];
  /** The folder with the token of the workers, for Kubernetes. */
  readonly serviceAccount?: string;
  /** Returns the server that decides for the others. */
  findLeader(): Promise<ClusterServer>;
  /** Opens a store without proxies. */
  connect(): Promise<LockStore>;
}

/** Starts the servers of each system. */
export const CLUSTERS = {
  etcd: async (): Promise<Cluster> => {
    const servers = await startEtcd(3);
    const connect = (): Promise<LockStore> => connectEtcd(servers.map(({ url }) => url));
    return { servers, connect, findLeader: () => findEtcdLeader(servers) };
  },
  zookeeper: async (): Promise<Cluster> => {
    const servers = await startZooKeeper(3);
    const connect = (): Promise<LockStore> => connectZooKeeper(servers.map(({ address }) => address));
    return { servers, connect, findLeader: () => findZooKeeperLeader(servers) };
  },
  kubernetes: async (): Promise<Cluster> => {
    const server = await KubernetesServer.start();
    const { url, serviceAccount } = server;
    const connect = (): Promise<LockStore> => connectKubernetes({ server: url, serviceAccount });
    return { servers: [server], serviceAccount, connect, findLeader: async () => server };
  },
};

export type ClusterName = keyof typeof CLUSTERS;

export function isCluster(backend: string): backend is ClusterName {
  return backend in CLUSTERS;
}

/** Returns the locked keys that start with this text. */
export async function lockedKeys(cluster: Cluster, prefix: string): Promise<string[]> {
  const store = await cluster.connect();
  try {
    const { keys } = await store.list!({ prefix, limit: 1000 });
    return keys.map(({ key }) => key);
  } finally {
    await store.close!();
  }
}

/** Compares locks on etcd, ZooKeeper and Kubernetes with plain writes to the same server. */
import type { StoreSource } from 'nestjs-fenced-lock';
import { acquireClient, etcd, kubernetes, startApplication, zookeeper } from '../contenders/fenced-lock.js';
import {
  openEtcdWriter,
  openKubernetesWriter,
  openZooKeeperWriter,
  type PlainWriter,
} from '../contenders/plain-writers.js';
import { scaleOperations, type ScenarioSettings } from '../scenario.js';
import type { Table } from '../table.js';
import { compareOnServer } from './one-server.js';

const KEYS = 100;

export function lockOnEtcd(settings: ScenarioSettings): Promise<Table> {
  const { serverUrl } = settings;
  return compare(settings, 'etcd', etcd(serverUrl), async () => openEtcdWriter(serverUrl));
}

export function lockOnZooKeeper(settings: ScenarioSettings): Promise<Table> {
  const { serverUrl } = settings;
  return compare(settings, 'ZooKeeper', zookeeper(serverUrl), () => openZooKeeperWriter(serverUrl));
}

export function lockOnKubernetes(settings: ScenarioSettings): Promise<Table> {
  const { serverUrl, serviceAccount } = settings;
  const options = { server: serverUrl, serviceAccount: serviceAccount! };
  return compare(settings, 'Kubernetes', kubernetes(options), async () => openKubernetesWriter(options));
}

/** No lock can need less than two writes, because its release must be as durable as its grant. */
async function compare(
  settings: ScenarioSettings,
  system: string,
  store: StoreSource,
  openWriter: () => Promise<PlainWriter>,
): Promise<Table> {
  const openPlainWrites = async () => {
    const writer = await openWriter();
    return {
      name: 'two plain writes',
      role: 'limit' as const,
      async lock(_key: string, work?: () => Promise<void>): Promise<void> {
        await writer.write('locked');
        await work?.();
        await writer.write('free');
      },
      close: async () => writer.close(),
    };
  };
  const openFencedLock = async () => acquireClient(await startApplication({ store }), { waits: false });
  const contenders = [{ open: openPlainWrites, skipsExclusionCheck: true }, { open: openFencedLock }];
  const workload = { operations: scaleOperations(25, settings), concurrency: 1 };
  const comparison = { title: `${system}, one free lock`, rounds: 15 };
  return compareOnServer(settings, workload, contenders, comparison, KEYS);
}

import type { Runtime } from '../../../lib/common/runtime.js';
import type { EtcdStore } from '../../../lib/stores/etcd/etcd.store.js';
import { etcd } from '../../../lib/stores/etcd/index.js';
import { kubernetes } from '../../../lib/stores/kubernetes/index.js';
import type { KubernetesStore } from '../../../lib/stores/kubernetes/kubernetes.store.js';
import type { LockStore, StoreContext, StoreSource } from '../../../lib/stores/lock-store.js';
import { postgres, type PostgresOptions } from '../../../lib/stores/postgres/index.js';
import type { PostgresStore } from '../../../lib/stores/postgres/postgres.store.js';
import type { TransactionStore } from '../../../lib/stores/postgres/transaction.store.js';
import { zookeeper } from '../../../lib/stores/zookeeper/index.js';
import type { ZooKeeperStore } from '../../../lib/stores/zookeeper/zookeeper.store.js';

type Connect<Options, Store> = (options: Options, context?: Partial<StoreContext>, runtime?: Runtime) => Promise<Store>;

/** Returns a function that opens a store as the module does, and has the class of that store as its type. */
function connecting<Options, Store extends LockStore>(
  source: (options: Options) => StoreSource,
): Connect<Options, Store> {
  return async (options, context, runtime) =>
    (await source(options).open({ ttlMs: 30_000, log: () => undefined, ...context }, runtime)) as Store;
}

export const connectEtcd = connecting<Parameters<typeof etcd>[0], EtcdStore>(etcd);
export const connectKubernetes = connecting<Parameters<typeof kubernetes>[0], KubernetesStore>(kubernetes);
export const connectZooKeeper = connecting<Parameters<typeof zookeeper>[0], ZooKeeperStore>(zookeeper);
export const connectPostgres = connecting(postgres) as Connect<
  string | (PostgresOptions & { readonly mode?: 'session' }),
  PostgresStore
> &
  Connect<PostgresOptions & { readonly mode: 'transaction' }, TransactionStore> &
  Connect<string | PostgresOptions, PostgresStore | TransactionStore>;

import { systemRuntime, type Runtime } from '../../common/runtime.js';
import { openOrClose, type StoreContext, type StoreSource } from '../lock-store.js';
import { toZooKeeperSettings, type ZooKeeperOptions } from './zookeeper.options.js';
import { ZooKeeperStore } from './zookeeper.store.js';

export type { TlsOptions } from '../support/option-checks.js';
export type { ZooKeeperOptions } from './zookeeper.options.js';
export { ZooKeeperStore } from './zookeeper.store.js';

/**
 * Keeps locks in ZooKeeper 3.5 or later, as `forRoot({ store: zookeeper('zk-1:2181,zk-2:2181,zk-3:2181') })`.
 * @throws LockOptionsError for invalid options.
 */
export function zookeeper(options: string | readonly string[] | ZooKeeperOptions): StoreSource<ZooKeeperStore> {
  toZooKeeperSettings(options);
  return { open: (context, runtime) => connectZooKeeper(options, context, runtime) };
}

/**
 * Opens the store without Nest. If no server is reachable, the store connects as soon as one is back.
 * @throws LockOptionsError for invalid options, and if the servers refuse the credentials.
 */
export async function connectZooKeeper(
  options: string | readonly string[] | ZooKeeperOptions,
  context: Pick<StoreContext, 'namespace' | 'log'> = { log: () => undefined },
  runtime: Runtime = systemRuntime,
): Promise<ZooKeeperStore> {
  return openOrClose(new ZooKeeperStore(toZooKeeperSettings(options), context, runtime));
}

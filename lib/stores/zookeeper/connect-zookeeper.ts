import { systemRuntime, type Runtime } from '../../common/runtime.js';
import { openOrClose, type StoreContext } from '../lock-store.js';
import { toZooKeeperSettings, type ZooKeeperOptions } from './zookeeper.options.js';
import { ZooKeeperStore } from './zookeeper.store.js';

/**
 * Opens the store. If no server is reachable, the store connects as soon as one is back.
 * @throws LockOptionsError for invalid options, and if the servers refuse the credentials.
 */
export async function connectZooKeeper(
  options: string | readonly string[] | ZooKeeperOptions,
  context: Pick<StoreContext, 'namespace' | 'log'> = { log: () => undefined },
  runtime: Runtime = systemRuntime,
): Promise<ZooKeeperStore> {
  return openOrClose(new ZooKeeperStore(toZooKeeperSettings(options), context, runtime));
}

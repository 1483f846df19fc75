import '../../common/runtime-check.js';
import { systemRuntime } from '../../common/runtime.js';
import { openOrClose, type StoreSource } from '../lock-store.js';
import { toZooKeeperSettings, type ZooKeeperOptions } from './zookeeper.options.js';
import { ZooKeeperStore } from './zookeeper.store.js';

export type { TlsOptions } from '../support/option-checks.js';
export type { ZooKeeperOptions } from './zookeeper.options.js';

/**
 * Keeps locks in ZooKeeper 3.5 or later, as `forRoot({ store: zookeeper('zk-1:2181,zk-2:2181,zk-3:2181') })`.
 * @throws LockOptionsError for invalid options.
 */
export function zookeeper(options: string | readonly string[] | ZooKeeperOptions): StoreSource {
  toZooKeeperSettings(options);
  return {
    open: async (context, runtime = systemRuntime) =>
      openOrClose(new ZooKeeperStore(toZooKeeperSettings(options), context, runtime)),
  };
}

import { systemRuntime, type Runtime } from '../../../lib/common/runtime.js';
import type { EtcdOptions } from '../../../lib/stores/etcd/index.js';
import type { EtcdStore } from '../../../lib/stores/etcd/etcd.store.js';
import { connectEtcd } from '../../support/locks/connect-stores.js';
import { startEtcd, type EtcdServer } from '../../support/servers/etcd-server.js';
import { ServerLab } from '../../support/servers/server-lab.js';

/** The tests of a file share one etcd cluster. */
export class EtcdLab extends ServerLab<EtcdServer, Partial<EtcdOptions>> {
  /** The messages that the stores have logged. */
  readonly log: string[] = [];

  static async start(count: number): Promise<EtcdLab> {
    return new EtcdLab(await startEtcd(count));
  }

  /** Opens a store. The default timeout is long, because most tests are not about time. */
  async open(options: Partial<EtcdOptions> = {}, runtime: Runtime = systemRuntime): Promise<EtcdStore> {
    const endpoints = this.servers.map(({ url }) => url);
    const context = { log: (message: string) => void this.log.push(message) };
    const store = await connectEtcd({ endpoints, timeout: '10s', ...options }, context, runtime);
    this.onEnd(() => store.close());
    return store;
  }
}

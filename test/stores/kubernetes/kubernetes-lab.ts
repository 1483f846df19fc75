import type { LockManager } from '../../../lib/locks/lock-manager.js';
import {
  connectKubernetes,
  type KubernetesOptions,
  type KubernetesStore,
} from '../../../lib/stores/kubernetes/index.js';
import { KubernetesServer } from '../../support/kubernetes-server-simulated.js';
import { ServerLab } from '../../support/server-lab.js';

/** The tests of a file share one API server. Its objects are deleted after each test. */
export class KubernetesLab extends ServerLab<KubernetesServer, KubernetesOptions> {
  /** The messages that the stores have logged. */
  readonly log: string[] = [];

  static async start(): Promise<KubernetesLab> {
    return new KubernetesLab([await KubernetesServer.start()]);
  }

  get server(): KubernetesServer {
    return this.servers[0]!;
  }

  override async endTest(): Promise<void> {
    await super.endTest();
    this.server.edit(() => undefined);
    this.log.length = 0;
  }

  /** Opens a store like in a pod of its own. The default timeout is long, because most tests are about order. */
  async open(options: KubernetesOptions = {}, namespace?: string): Promise<KubernetesStore> {
    const { url, serviceAccount } = this.server;
    const context = { ttlMs: 30_000, log: (message: string) => void this.log.push(message), namespace };
    const store = await connectKubernetes({ server: url, serviceAccount, timeout: '20s', ...options }, context);
    this.onEnd(() => store.close());
    return store;
  }
}

/** Resolves when a call of this instance waits for a key. */
export function waits(locks: LockManager): Promise<unknown> {
  return new Promise((resolve) => locks.on('waiting', resolve));
}

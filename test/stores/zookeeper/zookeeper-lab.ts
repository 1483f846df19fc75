import { systemRuntime, type Runtime } from '../../../lib/common/runtime.js';
import type { ZooKeeperOptions } from '../../../lib/stores/zookeeper/index.js';
import type { ZooKeeperStore } from '../../../lib/stores/zookeeper/zookeeper.store.js';
import { RootNode } from '../../../lib/stores/zookeeper/root-node.js';
import { Session } from '../../../lib/stores/zookeeper/session.js';
import { toZooKeeperSettings } from '../../../lib/stores/zookeeper/zookeeper.options.js';
import { connectZooKeeper } from '../../support/locks/connect-stores.js';
import { ServerLab } from '../../support/servers/server-lab.js';
import {
  startZooKeeper,
  type ZooKeeperServer,
  type ZooKeeperServerOptions,
} from '../../support/servers/zookeeper-server.js';

interface OpenContext {
  readonly runtime?: Runtime;
  /** Gets the messages of the store. */
  readonly log?: string[];
  readonly namespace?: string;
}

/** The tests of a file share one ZooKeeper ensemble. */
export class ZooKeeperLab extends ServerLab<ZooKeeperServer, Partial<ZooKeeperOptions>> {
  static async start(count: number, options?: ZooKeeperServerOptions): Promise<ZooKeeperLab> {
    return new ZooKeeperLab(await startZooKeeper(count, options));
  }

  override async endTest(): Promise<void> {
    await super.endTest();
    await Promise.all(this.servers.map((server) => server.ready()));
  }

  get endpoints(): string[] {
    return this.servers.map(({ address }) => address);
  }

  /** Opens a store. The default session is long, because most tests are not about time. */
  async open(
    options: Partial<ZooKeeperOptions> = {},
    { runtime = systemRuntime, log = [], namespace }: OpenContext = {},
  ): Promise<ZooKeeperStore> {
    const allOptions = { endpoints: this.endpoints, sessionTimeout: '10s', ...options };
    const context = { namespace, log: (message: string) => void log.push(message) };
    const store = await connectZooKeeper(allOptions, context, runtime);
    this.onEnd(() => store.close());
    return store;
  }

  /** Opens a session for requests of the test itself. */
  async openSession(): Promise<Session> {
    const listener = { holdsLocks: () => false, onNodeChanged: () => undefined, onSessionLost: () => undefined };
    const settings = toZooKeeperSettings(this.endpoints);
    const root = new RootNode('/test', [], 'everybody');
    const session = new Session(root, settings, listener, systemRuntime, () => undefined);
    this.onEnd(() => session.close());
    await session.open();
    return session;
  }
}

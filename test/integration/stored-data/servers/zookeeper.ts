import { systemRuntime } from '../../../../lib/common/runtime.js';
import { create, getChildren, getData, remove } from '../../../../lib/stores/zookeeper/requests.js';
import { RootNode } from '../../../../lib/stores/zookeeper/root-node.js';
import { Session } from '../../../../lib/stores/zookeeper/session.js';
import { toZooKeeperSettings } from '../../../../lib/stores/zookeeper/zookeeper.options.js';
import { startZooKeeper, type ZooKeeperServer } from '../../../support/servers/zookeeper-server.js';
import type { Entry } from '../dump-file.js';
import type { ServerData } from './server-data.js';

const ROOT = '/fenced-locks';

/** The times in the nodes are on the clock of the process, so they need no conversion. */
export class ZooKeeperData implements ServerData {
  private constructor(readonly server: ZooKeeperServer) {}

  static async start(): Promise<ZooKeeperData> {
    return new ZooKeeperData((await startZooKeeper(1))[0]!);
  }

  /** Leaves out ephemeral nodes, which end with the session of their process. */
  save(): Promise<Entry[]> {
    return this.#inSession(async (session) => {
      const entries: Entry[] = [];
      for (const path of await listTree(session, ROOT)) {
        const { data, status } = await session.request(getData(path));
        if (status.session === 0n) entries.push({ zookeeper: path, data });
      }
      return entries;
    });
  }

  load(entries: readonly Entry[]): Promise<void> {
    return this.#inSession(async (session) => {
      const isUsed = (await session.request(getChildren('/'))).includes(ROOT.slice(1));
      for (const path of isUsed ? (await listTree(session, ROOT)).reverse() : []) await session.request(remove(path));
      for (const { zookeeper: path, data } of entries) {
        await session.request(create(path, data, 'persistent', 'everybody'));
      }
    });
  }

  /** A session would end when the clock is set, so each call has its own. */
  async #inSession<T>(use: (session: Session) => Promise<T>): Promise<T> {
    const listener = { holdsLocks: () => false, onNodeChanged: () => undefined, onSessionLost: () => undefined };
    const settings = toZooKeeperSettings({ endpoints: [this.server.address], sessionTimeout: '10s' });
    const root = new RootNode('/test', [], 'everybody');
    const session = new Session(root, settings, listener, systemRuntime, () => undefined);
    await session.open();
    return use(session).finally(() => session.close());
  }

  stop(): Promise<void> {
    return this.server.stop();
  }
}

/** Returns parents before their children. */
async function listTree(session: Session, path: string): Promise<string[]> {
  const children = (await session.request(getChildren(path))).toSorted();
  return [path, ...(await Promise.all(children.map((name) => listTree(session, `${path}/${name}`)))).flat()];
}

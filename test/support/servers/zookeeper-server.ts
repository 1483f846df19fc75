import { mkdir, mkdtemp, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { systemRuntime } from '../../../lib/common/runtime.js';
import { encode } from '../../../lib/stores/zookeeper/jute.js';
import { setData, type Request } from '../../../lib/stores/zookeeper/requests.js';
import { readServerMode } from '../../../lib/stores/zookeeper/server-mode.js';
import { findZooKeeper } from '../../../scripts/find-servers.mjs';
import { eventually } from '../eventually.js';
import { freePort } from './free-port.js';
import { ManagedProcess, removeFolder } from '../processes/managed-process.js';
import { ServerProcess } from './server-process.js';

export interface ZooKeeperServerOptions {
  /** More lines for the configuration, such as `{ maxSessionTimeout: '60000' }`. */
  config?: Record<string, string>;
}

interface Member {
  readonly id: number;
  readonly port: number;
  /** The port for the other servers, and the one for elections. */
  readonly peerPorts: string;
}

/** The servers accept sessions from 2 to 20 ticks. */
export const TICK_MS = 500;
const START_LIMIT_MS = 60_000;

/** A server of a ZooKeeper ensemble. Its data survives a restart. */
export class ZooKeeperServer extends ServerProcess {
  static async start(
    member: Member,
    members: readonly Member[],
    config: Record<string, string>,
    javaArgs: readonly string[] = [],
  ): Promise<ZooKeeperServer> {
    const folder = await mkdtemp(join(tmpdir(), 'zookeeper-'));
    try {
      await mkdir(join(folder, 'data'));
      await writeFile(join(folder, 'data', 'myid'), `${member.id}`);
      const lines = {
        ...{ tickTime: `${TICK_MS}`, initLimit: '20', syncLimit: '4', dataDir: join(folder, 'data') },
        ...{ clientPort: `${member.port}`, clientPortAddress: '127.0.0.1', maxClientCnxns: '0' },
        ...{ 'admin.enableServer': 'false', '4lw.commands.whitelist': 'srvr' },
        // Tests don't wait for the disk.
        forceSync: 'no',
        ...(members.length > 1
          ? Object.fromEntries(members.map(({ id, peerPorts }) => [`server.${id}`, `127.0.0.1:${peerPorts}`]))
          : {}),
        ...config,
      };
      const file = Object.entries(lines).map(([name, value]) => `${name}=${value}\n`);
      await writeFile(join(folder, 'zoo.cfg'), file.join(''));
      return new ZooKeeperServer(member.port, folder, await launch(folder, javaArgs), () => launch(folder, javaArgs));
    } catch (error) {
      await removeFolder(folder);
      throw error;
    }
  }

  /** The address for clients. */
  get address(): string {
    return `127.0.0.1:${this.port}`;
  }

  /** Also waits until the server is ready. */
  override async restart(): Promise<void> {
    await super.restart();
    await this.ready();
  }

  /** Resolves when the server serves clients, for which a member of an ensemble needs most of the others. */
  async ready(): Promise<void> {
    const isReady = async (): Promise<void> => {
      if (!this.running) throw new Error(`ZooKeeper did not start:\n${this.log}`);
      await this.mode();
    };
    await eventually(isReady, { timeoutMs: START_LIMIT_MS, everyMs: 50 });
  }

  /** Rejects if the server does not serve clients. */
  mode(): Promise<string | undefined> {
    return readServerMode({ host: '127.0.0.1', port: this.port }, undefined, 1000, systemRuntime);
  }
}

/** Starts the servers of one ensemble. */
export async function startZooKeeper(count: number, options: ZooKeeperServerOptions = {}): Promise<ZooKeeperServer[]> {
  for (let attemptsLeft = 5; ; attemptsLeft--) {
    const members: Member[] = [];
    for (let id = 1; id <= count; id++) {
      members.push({ id, port: await freePort(), peerPorts: `${await freePort()}:${await freePort()}` });
    }
    const servers: ZooKeeperServer[] = [];
    try {
      for (const member of members) servers.push(await ZooKeeperServer.start(member, members, options.config ?? {}));
      await Promise.all(servers.map((server) => server.ready()));
      return servers;
    } catch (error) {
      await stopZooKeeper(servers);
      if (attemptsLeft === 0 || !/in use/i.test(String(error))) throw error;
    }
  }
}

/** Accepts undefined, because `beforeAll` may have failed before the servers started. */
export async function stopZooKeeper(servers: readonly ZooKeeperServer[] | undefined): Promise<void> {
  await Promise.all((servers ?? []).map((server) => server.stop()));
}

/** Returns the server that decides for the ensemble. */
export async function findLeader(servers: readonly ZooKeeperServer[]): Promise<ZooKeeperServer> {
  for (const server of servers) if ((await server.mode()) === 'leader') return server;
  throw new Error('The ensemble has no leader');
}

/** Returns the request that sets what everybody may do with a node. The right to change that again remains. */
export function setRights(path: string, rights: 'read' | 'all'): Request {
  // Its reply is that of `setData`.
  return { ...setData(path, ''), type: 7, body: encode(path, 1, rights === 'read' ? 17 : 31, 'world', 'anyone', -1) };
}

function launch(folder: string, javaArgs: readonly string[]): Promise<ManagedProcess> {
  const found = findZooKeeper();
  if (!found) throw new Error('ZooKeeper was not found: run `node scripts/setup.mjs zookeeper`');
  // Small and quick to start, because tests start many servers.
  const flags = ['-Xmx128m', '-XX:+UseSerialGC', '-XX:TieredStopAtLevel=1'];
  const settings = ['-Dorg.slf4j.simpleLogger.defaultLogLevel=warn', ...javaArgs];
  const main = 'org.apache.zookeeper.server.quorum.QuorumPeerMain';
  const args = [...flags, ...settings, '-cp', found.classPath, main, join(folder, 'zoo.cfg')];
  return ManagedProcess.start(found.java, args, { ownFolder: folder, cwd: folder });
}

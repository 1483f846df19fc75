import { mkdtemp } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { systemRuntime } from '../../../lib/common/runtime.js';
import { EtcdMember } from '../../../lib/stores/etcd/etcd-member.js';
import { toEtcdSettings } from '../../../lib/stores/etcd/etcd.options.js';
import { loadGrpc } from '../../../lib/stores/etcd/grpc.js';
import { Login } from '../../../lib/stores/etcd/login.js';
import { encode, type Message } from '../../../lib/stores/etcd/protobuf.js';
import { findEtcd } from '../../../scripts/find-servers.mjs';
import { freePort } from './free-port.js';
import { ManagedProcess, removeFolder } from '../processes/managed-process.js';
import { ServerProcess } from './server-process.js';

export interface EtcdServerOptions {
  /** The scheme of the URL for clients. Default: http. */
  scheme?: 'http' | 'https';
  /** More arguments for etcd, such as `['--cert-file', path]`. */
  args?: string[];
}

interface Member {
  readonly name: string;
  readonly port: number;
  readonly peerUrl: string;
}

/** A member of an etcd cluster. Its data survives a restart. */
export class EtcdServer extends ServerProcess {
  readonly url: string;

  private constructor(url: string, ...server: ConstructorParameters<typeof ServerProcess>) {
    super(...server);
    this.url = url;
  }

  static async start(member: Member, members: readonly Member[], options: EtcdServerOptions): Promise<EtcdServer> {
    const { scheme = 'http', args = [] } = options;
    const folder = await mkdtemp(join(tmpdir(), 'etcd-'));
    const url = `${scheme}://127.0.0.1:${member.port}`;
    const allArgs = [
      ...['--name', member.name, '--data-dir', join(folder, 'data')],
      ...['--listen-client-urls', url, '--advertise-client-urls', url],
      ...['--listen-peer-urls', member.peerUrl, '--initial-advertise-peer-urls', member.peerUrl],
      ...['--initial-cluster', members.map(({ name, peerUrl }) => `${name}=${peerUrl}`).join()],
      // Tests don't wait for the check of a password.
      ...['--bcrypt-cost', '4'],
      ...args,
    ];
    try {
      const launchAgain = (): Promise<ManagedProcess> => launch(allArgs, folder);
      return new EtcdServer(url, member.port, folder, await launchAgain(), launchAgain);
    } catch (error) {
      await removeFolder(folder);
      throw error;
    }
  }
}

/** Starts the members of one cluster. */
export async function startEtcd(count: number, options: EtcdServerOptions = {}): Promise<EtcdServer[]> {
  for (let attemptsLeft = 5; ; attemptsLeft--) {
    const members: Member[] = [];
    for (let index = 0; index < count; index++) {
      members.push({ name: `n${index}`, port: await freePort(), peerUrl: `http://127.0.0.1:${await freePort()}` });
    }
    const started = await Promise.allSettled(members.map((member) => EtcdServer.start(member, members, options)));
    const servers = started.flatMap((result) => (result.status === 'fulfilled' ? [result.value] : []));
    const failed = started.find((result) => result.status === 'rejected');
    if (!failed) return servers;
    await stopEtcd(servers);
    if (attemptsLeft === 0 || !/in use/i.test(String(failed.reason))) throw failed.reason;
  }
}

/** Accepts undefined, because `beforeAll` may have failed before the servers started. */
export async function stopEtcd(servers: readonly EtcdServer[] | undefined): Promise<void> {
  await Promise.all((servers ?? []).map((server) => server.stop()));
}

async function launch(args: readonly string[], folder: string): Promise<ManagedProcess> {
  const binary = findEtcd();
  if (!binary) throw new Error('etcd was not found: run `node scripts/setup.mjs etcd`');
  const process = await ManagedProcess.start(binary, [...args], { ownFolder: folder, cwd: folder });
  // A member of a cluster is ready when most of the others have started.
  await process.waitForOutput('ready to serve client requests');
  return process;
}

/** Returns the server that decides for the cluster. */
export async function findLeader(servers: readonly EtcdServer[]): Promise<EtcdServer> {
  const settings = toEtcdSettings(servers.map(({ url }) => url));
  const grpc = await loadGrpc(settings);
  for (const server of servers) {
    const member = new EtcdMember(grpc, new URL(server.url), settings.timeoutMs, systemRuntime);
    const status = await member.call('Maintenance/Status', '', grpc.newMetadata());
    member.close();
    // The ids of the leader and of this server.
    if (status.number(4) === status.messages(1)[0]!.number(2)) return server;
  }
  throw new Error('The cluster has no leader');
}

/** Sends a request, as root if the server has authentication. */
export async function sendToEtcd(
  { url }: EtcdServer,
  method: string,
  request: Parameters<typeof encode>[0] = {},
): Promise<Message> {
  const grpc = await loadGrpc(toEtcdSettings(url));
  const member = new EtcdMember(grpc, new URL(url), 30_000, systemRuntime);
  const login = new Login(member, { username: 'root', password: 'root' }, grpc, systemRuntime);
  return login.send((metadata) => member.call(method, encode(request), metadata)).finally(() => member.close());
}

/** Adds root, and the user `app` with the password `secret` and the role from the docs. */
export async function addLocksUser(server: EtcdServer): Promise<void> {
  await sendToEtcd(server, 'Auth/UserAdd', { 1: 'root', 2: 'root' });
  await sendToEtcd(server, 'Auth/UserGrantRole', { 1: 'root', 2: 'root' });
  await sendToEtcd(server, 'Auth/UserAdd', { 1: 'app', 2: 'secret' });
  await sendToEtcd(server, 'Auth/RoleAdd', { 1: 'locks' });
  await setLocksRights(server, 'readwrite');
  await sendToEtcd(server, 'Auth/UserGrantRole', { 1: 'app', 2: 'locks' });
}

export async function setLocksRights(server: EtcdServer, rights: 'read' | 'readwrite'): Promise<void> {
  // `0` is the next character after the slash.
  const permission = encode({ 1: rights === 'read' ? 0 : 2, 2: 'locks/', 3: 'locks0' });
  await sendToEtcd(server, 'Auth/RoleGrantPermission', { 1: 'locks', 2: [permission] });
}

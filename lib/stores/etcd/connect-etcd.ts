import { describeFailures, isPermanent, LockOptionsError, LockUnavailableError } from '../../common/errors.js';
import { realTime, systemRuntime, type Runtime } from '../../common/runtime.js';
import type { StoreContext } from '../lock-store.js';
import { describeConflict, PROTOCOL_VERSION } from '../support/protocol-version.js';
import { EtcdClient } from './etcd-client.js';
import { toEtcdSettings, type EtcdOptions } from './etcd.options.js';
import { EtcdStore } from './etcd.store.js';
import { FenceKeeper } from './fence-keeper.js';
import { loadGrpc } from './grpc.js';
import { keyNames, type KeyNames } from './key-names.js';
import { Leases } from './leases.js';
import { put } from './requests.js';

/**
 * Opens the store. If no server responds, the store works as soon as one does.
 * @throws LockOptionsError for invalid options, and if the cluster refuses this client.
 */
export async function connectEtcd(
  options: string | readonly string[] | EtcdOptions,
  { namespace, log }: Pick<StoreContext, 'namespace' | 'log'> = { log: () => undefined },
  runtime: Runtime = systemRuntime,
): Promise<EtcdStore> {
  const settings = toEtcdSettings(options);
  const names = keyNames(namespace);
  // Servers respond in real time, also if a test has fake timers.
  const client = new EtcdClient(await loadGrpc(settings), settings, names.root, realTime(runtime), log);
  const leases = new Leases(client, realTime(runtime));
  try {
    await checkProtocol(client, names);
    await new FenceKeeper(client, names, leases, runtime).check();
  } catch (error) {
    const isUnavailable = error instanceof LockUnavailableError;
    if (!isUnavailable || isPermanent(error)) {
      client.close();
      throw isUnavailable ? new LockOptionsError('store', 'etcd', describeFailures(error.causes)) : error;
    }
  }
  return new EtcdStore(client, names, leases, runtime);
}

/** Checks that all instances understand each other, and with that also the connection and the login. */
async function checkProtocol(client: EtcdClient, { root }: KeyNames): Promise<void> {
  const name = `${root}protocol`;
  const highest = Number((await client.read('', name))?.value ?? 0);
  const conflict = highest > 0 ? describeConflict(highest, `all keys that begin with ${root}`) : undefined;
  if (conflict !== undefined) throw new LockOptionsError('store', 'etcd', `${conflict}.`);
  // Without the permission to write, the command line can still list locks.
  if (highest < PROTOCOL_VERSION)
    await client.run('', [], [put(name, `${PROTOCOL_VERSION}`, 0)]).catch(() => undefined);
}

import { messageOf } from '../../common/redact.js';
import type { Runtime } from '../../common/runtime.js';
import { toStoreHealth, type NodeHealth, type StoreHealth } from '../lock-store.js';
import { resolveEndpoint } from './addresses.js';
import { readServerMode } from './server-mode.js';
import type { Session } from './session.js';
import { nameOf, type Endpoint, type ZooKeeperSettings } from './zookeeper.options.js';

/**
 * Checks each endpoint. A name with several addresses is up if one of them is. Never rejects.
 * @param probe rejects if the session can't get a lock, although the servers may respond
 */
export async function checkEnsemble(
  session: Session,
  probe: Promise<void>,
  { endpoints, tls }: ZooKeeperSettings,
  runtime: Runtime,
): Promise<StoreHealth> {
  const problem = probe.then(() => undefined, messageOf);
  const limitMs = session.checkIntervalMs;
  const readMode = async (endpoint: Endpoint): Promise<string | undefined> => {
    const servers = await resolveEndpoint(endpoint, limitMs, runtime);
    const modes = servers.map((server) => readServerMode(server, tls, limitMs, runtime));
    return Promise.any(modes).catch(() => modes[0]);
  };
  const check = async (endpoint: Endpoint): Promise<NodeHealth> => {
    const node = `zookeeper ${nameOf(endpoint)}`;
    const sentAt = runtime.clock.monotonic();
    try {
      const mode = await readMode(endpoint);
      const latencyMs = runtime.clock.monotonic() - sentAt;
      const reason = await problem;
      if (reason !== undefined) return { node, state: 'down', latencyMs, reason };
      // Only the leader's clock counts.
      const { offsetMs } = session.clock;
      const offset = mode === 'follower' || offsetMs === undefined ? {} : { clockOffsetMs: offsetMs };
      return { node, state: 'up', latencyMs, ...offset };
    } catch (error) {
      // A server can serve the session but refuse further connections, for example because of `maxClientCnxns`.
      const isServing = session.isConnectedTo(endpoint) && (await problem) === undefined;
      return isServing ? { node, state: 'up' } : { node, state: 'down', reason: messageOf(error) };
    }
  };
  return toStoreHealth(await Promise.all(endpoints.map(check)), 1);
}

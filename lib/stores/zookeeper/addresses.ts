import { promises as dns } from 'node:dns';
import { isIP } from 'node:net';
import { withTimeout } from '../../common/promises.js';
import type { Runtime } from '../../common/runtime.js';
import type { Endpoint } from './zookeeper.options.js';

/** One of the servers behind an endpoint. */
export interface ServerAddress extends Endpoint {
  /** The IP address, if `host` is a name. */
  readonly address?: string;
}

/**
 * Returns all servers behind a name. Node.js would use the first one that accepts a connection, which a server without a
 * quorum also does. IPv4 comes first, because many networks have no route for IPv6. Otherwise the order is random, so
 * that the processes spread over the servers.
 * @param failed an address to try after the others
 */
export async function resolveEndpoint(
  endpoint: Endpoint,
  limitMs: number,
  { timers, random }: Runtime,
  failed?: string,
): Promise<readonly ServerAddress[]> {
  if (isIP(endpoint.host)) return [endpoint];
  const found = await withTimeout(dns.lookup(endpoint.host, { all: true }), limitMs, timers);
  return found
    .map(({ address, family }) => ({ address, rank: family + (address === failed ? 1 : random.fraction()) }))
    .sort((one, other) => one.rank - other.rank)
    .map(({ address }) => ({ ...endpoint, address }));
}

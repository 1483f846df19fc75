import { createClient, createCluster } from 'redis';
import { createClient as createClient5, createCluster as createCluster5 } from 'redis5';
import type { NodeRedisClient, RedisNodeEntry } from '../../../lib/stores/redis/redis-client.js';

interface Address {
  readonly host: string;
  readonly port: number;
}

const toRootNodes = (addresses: readonly Address[]) => addresses.map((socket) => ({ socket: { ...socket } }));

/** Creates clients of each supported version of node-redis. None of them has a listener for errors. */
export const NODE_REDIS: Readonly<
  Record<string, { client(url: string): NodeRedisClient; cluster(addresses: readonly Address[]): NodeRedisClient }>
> = {
  'node-redis 5': {
    client: (url) => createClient5({ url }),
    cluster: (addresses) => createCluster5({ rootNodes: toRootNodes(addresses) }),
  },
  'node-redis 6': {
    client: (url) => createClient({ url }),
    cluster: (addresses) => createCluster({ rootNodes: toRootNodes(addresses) }),
  },
};

/** The ways to give a server in `nodes` for which the store opens its own connections, each with a name. */
export const OWN_CONNECTIONS: [name: string, toEntry: (url: string) => RedisNodeEntry][] = [
  ['a URL', (url) => url],
  ...Object.entries(NODE_REDIS).map(([name, { client }]): [string, typeof client] => [`a client of ${name}`, client]),
];

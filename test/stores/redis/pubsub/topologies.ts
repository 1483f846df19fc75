import { join } from 'node:path';
import { installFromCondaForge } from '../../../../scripts/conda-forge.mjs';
import type { RedisNodeEntry } from '../../../../lib/stores/redis/redis-client.js';
import { LEAST_RULES, setUser } from '../../../support/servers/least-user.js';
import { RedisCluster } from '../../../support/servers/redis-cluster.js';
import { RedisReplicas } from '../../../support/servers/redis-replicas.js';
import { RedisSentinel } from '../../../support/servers/redis-sentinel.js';
import { RedisServer } from '../../../support/servers/redis-server.js';
import { IS_THOROUGH } from '../../../support/thorough.mjs';

export interface Topology {
  readonly node: RedisNodeEntry;
  readonly replicas?: number;
  stop(): Promise<void>;
}

const ALL_TOPOLOGIES = Object.entries<() => Promise<Topology>>({
  'one Redis with the documented permissions': async () => {
    const server = await RedisServer.start();
    const { username, password } = await setUser(server, LEAST_RULES);
    return { node: `redis://${username}:${password}@127.0.0.1:${server.port}`, stop: () => server.stop() };
  },
  Valkey: async () => {
    const binary = join(await installFromCondaForge('valkey-server=9.1.0'), 'valkey-server');
    const server = await RedisServer.start({ binary });
    return { node: server.url, stop: () => server.stop() };
  },
  'a primary with the option replicas': async () => {
    const group = await RedisReplicas.start();
    return { node: group.url, replicas: 1, stop: () => group.stop() };
  },
  Sentinel: async () => {
    const sentinel = await RedisSentinel.start();
    return { node: sentinel.options, stop: () => sentinel.stop() };
  },
  'a Cluster': async () => {
    const cluster = await RedisCluster.start();
    const client = await cluster.connect();
    const stop = (): Promise<void> => {
      client.disconnect();
      return cluster.stop();
    };
    return { node: client, stop };
  },
});

/** The setups that have a queue on the server. */
export const TOPOLOGIES = IS_THOROUGH ? ALL_TOPOLOGIES : ALL_TOPOLOGIES.slice(0, 1);

import type { Redis } from 'ioredis';
import type pg from 'pg';
import * as main from '../../../lib/index.js';
import { etcd } from '../../../lib/stores/etcd/index.js';
import { kubernetes } from '../../../lib/stores/kubernetes/index.js';
import { postgres } from '../../../lib/stores/postgres/index.js';
import { zookeeper } from '../../../lib/stores/zookeeper/index.js';
import { quote, unquote } from './dump-file.js';
import type { StoreName } from './formats.js';
import { EtcdData } from './servers/etcd.js';
import { KubernetesData } from './servers/kubernetes.js';
import { PostgresData } from './servers/postgres.js';
import { RedisData } from './servers/redis.js';
import type { ServerData } from './servers/server-data.js';
import { ZooKeeperData } from './servers/zookeeper.js';

/** The entry points of the package. */
export const api = { ...main, etcd, kubernetes, postgres, zookeeper };

/** The running servers of a store. */
export interface Store extends ServerData {
  readonly name: StoreName;
  options(): main.DistributedLockModuleOptions;
  /** The clients for guarded writes. */
  readonly redis?: Redis;
  readonly pool?: pg.Pool;
}

/** Long enough for a busy machine. */
const timeout = '10s';

function toStore(name: StoreName, data: ServerData, options: Store['options']): Store {
  return {
    name,
    options,
    save: async () => unquote(await data.save()),
    load: (entries) => data.load(quote(entries)),
    stop: () => data.stop(),
  };
}

/** Instances register their Redis server. The dump has placeholders for it, so that loading it is no change of server. */
async function combine(redis: RedisData, database: PostgresData): Promise<ServerData> {
  const [address, runId] = [`127.0.0.1:${redis.server.port}`, await redis.runId()];
  return {
    async save() {
      const text = JSON.stringify([...(await redis.save()), ...(await database.save())]);
      return JSON.parse(text.replaceAll(address, '<address>').replaceAll(runId, '<run id>'));
    },
    async load(entries) {
      const text = JSON.stringify(entries).replaceAll('<address>', address).replaceAll('<run id>', runId);
      for (const data of [redis, database]) await data.load(JSON.parse(text));
    },
    stop: async () => void (await Promise.all([redis.stop(), database.stop()])),
  };
}

export async function startStore(name: StoreName): Promise<Store> {
  switch (name) {
    case 'redis': {
      const data = await RedisData.start();
      const options = { nodes: [data.server.url], nodeTimeout: '3s' } as const;
      return { ...toStore(name, data, () => options), redis: data.client };
    }
    case 'postgres': {
      const data = await PostgresData.start();
      return { ...toStore(name, data, () => ({ store: api.postgres(data.server.url) })), pool: data.pool };
    }
    case 'fallback': {
      const [redis, database] = await Promise.all([RedisData.start(), PostgresData.start()]);
      const options = { nodes: [redis.server.url], nodeTimeout: '3s' } as const;
      const data = await combine(redis, database);
      return toStore(name, data, () => ({ ...options, fallback: api.postgres(database.server.url) }));
    }
    case 'etcd': {
      const data = await EtcdData.start();
      return toStore(name, data, () => ({ store: api.etcd({ endpoints: [data.server.url], timeout }) }));
    }
    case 'zookeeper': {
      const data = await ZooKeeperData.start();
      const options = { endpoints: [data.server.address], sessionTimeout: timeout } as const;
      return toStore(name, data, () => ({ store: api.zookeeper(options) }));
    }
    case 'kubernetes': {
      const data = await KubernetesData.start();
      return toStore(name, data, () => ({ store: api.kubernetes({ ...data.server.options, timeout }) }));
    }
  }
}

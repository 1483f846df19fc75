import { systemRuntime } from '../../../../lib/common/runtime.js';
import { connectFailover } from '../../../../lib/stores/failover/connect-failover.js';
import { toFailoverSettings } from '../../../../lib/stores/failover/failover.options.js';
import type { LockStore } from '../../../../lib/stores/lock-store.js';
import { connectPostgres, type PostgresOptions } from '../../../../lib/stores/postgres/index.js';
import { connectRedis } from '../../../../lib/stores/redis/connect-redis.js';
import type { RedisNodeEntry } from '../../../../lib/stores/redis/redis-client.js';
import type { Topology } from './topologies.js';
import type { Kind } from './workload.js';

/** How one application keeps its locks on a topology. Each has its own namespace, so all run through the same fault. */
export interface Setup {
  readonly name: string;
  readonly kinds: readonly Kind[];
  /** Whether the setup promises one holder during a failover. All promise rising tokens. */
  readonly isExclusive: boolean;
  open(role: 'holder' | 'competitor'): Promise<LockStore>;
}

/** Servers without faults, for the other half of a `fallback`. */
export interface OtherServers {
  readonly postgres: string;
  /** Never answers, so that the locks are on the PostgreSQL of the topology. */
  readonly unreachableRedis: string;
}

const ALL: readonly Kind[] = ['waiters', 'slots', 'readers', 'once'];
const WITHOUT_READERS = ALL.filter((kind) => kind !== 'readers');
const FAILOVER = toFailoverSettings({ lease: '2s', failoverAfter: '500ms', returnAfter: '500ms' });
/** The competitors wait longer after a promotion, so that a busy machine can't delay the holder beyond that. */
const POSTGRES_TIMEOUTS = {
  holder: { heartbeat: '300ms', timeout: '1500ms' },
  competitor: { heartbeat: '1s', timeout: '3s' },
} as const;

/** @param id distinguishes the namespaces from those of other experiments */
export function setupsOf({ address }: Topology, others: OtherServers, id: number): Setup[] {
  const context = (name: string) => ({ ttlMs: 3000, log: () => undefined, namespace: `${name}-${id}` });
  const onRedis = (name: string, node: RedisNodeEntry, replicas: number) =>
    connectRedis({ nodes: [node], replicas, ...context(name) });
  const withFallback = async (node: RedisNodeEntry, replicas: number, postgres: Omit<PostgresOptions, 'mode'>) => {
    const redis = await onRedis('fallback', node, replicas);
    const fallback = await connectPostgres(postgres, context('fallback'));
    return connectFailover(redis, fallback, FAILOVER, context('fallback'), systemRuntime);
  };
  if ('redis' in address) {
    const { redis } = address;
    return [
      { name: 'default', kinds: ALL, isExclusive: false, open: () => onRedis('default', redis(), 0) },
      { name: 'replicas', kinds: ALL, isExclusive: true, open: () => onRedis('replicas', redis(), 1) },
      {
        ...{ name: 'replicas and fallback', kinds: WITHOUT_READERS, isExclusive: true },
        open: () => withFallback(redis(), 1, { connection: others.postgres, timeout: '10s' }),
      },
    ];
  }
  const options = (role: 'holder' | 'competitor') => ({ connection: address.postgres, ...POSTGRES_TIMEOUTS[role] });
  return [
    {
      name: 'session',
      kinds: ALL,
      isExclusive: true,
      open: (role) => connectPostgres(options(role), context('session')),
    },
    {
      ...{ name: 'transaction', kinds: WITHOUT_READERS, isExclusive: true },
      open: (role) => connectPostgres({ ...options(role), mode: 'transaction' }, context('transaction')),
    },
    {
      ...{ name: 'as the fallback', kinds: WITHOUT_READERS, isExclusive: true },
      open: (role) => withFallback(others.unreachableRedis, 0, options(role)),
    },
  ];
}

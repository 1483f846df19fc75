import { systemRuntime } from '../../../../lib/common/runtime.js';
import { connectFailover } from '../../../../lib/stores/failover/connect-failover.js';
import { toFailoverSettings } from '../../../../lib/stores/failover/failover.options.js';
import type { LockStore } from '../../../../lib/stores/lock-store.js';
import type { PostgresOptions } from '../../../../lib/stores/postgres/index.js';
import { connectRedis } from '../../../../lib/stores/redis/connect-redis.js';
import type { RedisNodeEntry } from '../../../../lib/stores/redis/redis-client.js';
import { connectPostgres } from '../../../support/locks/connect-stores.js';
import type { FaultName, Topology } from './topologies.js';
import type { Kind } from './workload.js';

/** How one application keeps its locks on a topology. Each has its own namespace, so all run through the same fault. */
export interface Setup {
  readonly name: string;
  readonly kinds: readonly Kind[];
  /** Whether the setup promises one holder during a failover. All promise rising tokens. */
  readonly isExclusive: boolean;
  /** Whether a promoted replica can lack completion markers. */
  readonly losesMarkers?: true;
  /** Whether all calls are unavailable while the replica is missing. The other setups must grant locks then. */
  readonly stopsWithoutReplica?: true;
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
/** With the defaults, locks would not move during a fault that lasts for a second. */
const QUICK_FAILOVER = toFailoverSettings({ lease: '2s', failoverAfter: '500ms', returnAfter: '500ms' });
const LONG_FAULTS: readonly FaultName[] = ['a replica that hangs for 10 s', 'a server that is killed for 15 s'];
/** The competitors wait longer after a promotion, so that a busy machine can't delay the holder beyond that. */
const POSTGRES_TIMEOUTS = {
  holder: { heartbeat: '300ms', timeout: '1500ms' },
  competitor: { heartbeat: '1s', timeout: '3s' },
} as const;

/** @param id distinguishes the namespaces from those of other experiments */
export function setupsOf({ address }: Topology, fault: FaultName, others: OtherServers, id: number): Setup[] {
  const context = (name: string) => ({ ttlMs: 3000, log: () => undefined, namespace: `${name}-${id}` });
  const onRedis = (name: string, node: RedisNodeEntry, replicas: number) =>
    connectRedis({ nodes: [node], replicas, ...context(name) });
  const withFallback = async (node: RedisNodeEntry, replicas: number, postgres: Omit<PostgresOptions, 'mode'>) => {
    const redis = await onRedis('fallback', node, replicas);
    const fallback = await connectPostgres(postgres, context('fallback'));
    const settings = LONG_FAULTS.includes(fault) ? toFailoverSettings({}) : QUICK_FAILOVER;
    return connectFailover(redis, fallback, settings, context('fallback'), systemRuntime);
  };
  if ('nodes' in address) {
    const open = () => connectRedis({ nodes: address.nodes, ...context('default') });
    return [{ name: 'default', kinds: ALL, isExclusive: true, open }];
  }
  if ('redis' in address) {
    const { redis } = address;
    // No quarantine reaches an old primary.
    const isExclusive = fault !== 'an old primary that keeps writing';
    return [
      { name: 'default', kinds: ALL, isExclusive, losesMarkers: true, open: () => onRedis('default', redis(), 0) },
      {
        name: '`replicas: 1`',
        kinds: ALL,
        isExclusive: true,
        stopsWithoutReplica: true,
        open: () => onRedis('replicas', redis(), 1),
      },
      {
        name: '`replicas: 1` and `fallback`',
        kinds: WITHOUT_READERS,
        isExclusive: true,
        open: () => withFallback(redis(), 1, { connection: others.postgres, timeout: '10s' }),
      },
    ];
  }
  const connection = 'pooler' in address ? address.pooler : address.postgres;
  const options = (role: 'holder' | 'competitor') => ({ connection, ...POSTGRES_TIMEOUTS[role] });
  const inTransactions: Setup = {
    name: 'transaction mode',
    kinds: WITHOUT_READERS,
    isExclusive: true,
    open: (role) => connectPostgres({ ...options(role), mode: 'transaction' }, context('transaction')),
  };
  if ('pooler' in address) return [inTransactions];
  return [
    {
      name: 'session mode',
      kinds: ALL,
      isExclusive: true,
      open: (role) => connectPostgres(options(role), context('session')),
    },
    inTransactions,
    {
      name: 'as the `fallback`',
      kinds: WITHOUT_READERS,
      isExclusive: true,
      open: (role) => withFallback(others.unreachableRedis, 0, options(role)),
    },
  ];
}

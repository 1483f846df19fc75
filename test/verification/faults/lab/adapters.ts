import { LONGEST_BACKOFF_MS } from '../../../../lib/locks/acquiring/wait-strategy.js';
import type { OpenLibrary } from './lock-library.js';
import {
  leaseFromReply,
  tokensFromCounters,
  ignoresRefusedRenewals,
  releasesWithoutOwnerCheck,
  recreatesAfterRelease,
  ignoresPauses,
  noLock,
} from './adapters/mutations.js';
import { onEtcd, onKubernetes, onPostgres, onRedis, onZooKeeper } from './adapters/ours.js';
import { withFallback, withoutQuarantine } from './adapters/ours.js';
import { redisSemaphore, redlock5, redlockUniversal, sesamecare } from './adapters/peers.js';
import type { ClusterName } from './clusters.js';

/** The servers that a library needs. */
export type Backend = 'redis' | 'single redis' | 'postgres' | 'both' | 'none' | ClusterName;

export interface Adapter {
  readonly id: string;
  /** The name in docs/reports/reliability.md. */
  readonly name: string;
  readonly role: 'ours' | 'peer' | 'control' | 'broken';
  readonly backend: Backend;
  readonly nodes: number;
  readonly open: OpenLibrary;
  /** The time until the first renewal of a lock, in ms. */
  readonly renewsAfterMs: number;
  /** How long a node that restarted without data grants nothing, in ms. */
  readonly quarantineMs: number;
  /** How long the key of a killed holder stays unused at most, in ms. */
  readonly lockedAfterKillMs: number;
  /** The npm package, for other libraries. */
  readonly package?: string;
  /** The fault that detects this mutation. */
  readonly detectedBy?: string;
}

/** Much shorter than the default, so that a lock expires during a fault of a few seconds. */
export const TTL_MS = 2000;
const peer = { role: 'peer', backend: 'redis', nodes: 3, quarantineMs: 0, lockedAfterKillMs: TTL_MS } as const;
const ours = { role: 'ours', renewsAfterMs: TTL_MS / 3, quarantineMs: TTL_MS, lockedAfterKillMs: TTL_MS } as const;
const withoutRedis = { ...ours, nodes: 0, quarantineMs: 0 } as const;

const mutation = { ...ours, role: 'broken', backend: 'redis', nodes: 3 } as const;

/** This package with one rule missing. The lab must detect each of them. */
const MUTATIONS: readonly Adapter[] = [
  {
    ...mutation,
    id: 'no-quarantine',
    name: 'no quarantine',
    detectedBy: 'flushall',
    open: withoutQuarantine,
    quarantineMs: 0,
  },
  {
    ...mutation,
    id: 'ignores-refused-renewals',
    name: 'refused renewals count as successful',
    detectedBy: 'flushall',
    open: ignoresRefusedRenewals,
  },
  {
    ...mutation,
    id: 'tokens-from-counters',
    name: 'tokens come from a counter on each node',
    detectedBy: 'flushall',
    open: tokensFromCounters,
  },
  {
    ...mutation,
    id: 'ignores-pauses',
    name: 'the lease does not include pauses of the process',
    detectedBy: 'pause',
    open: ignoresPauses,
  },
  {
    ...mutation,
    id: 'release-without-owner-check',
    name: 'releases do not check the owner',
    detectedBy: 'pause',
    open: releasesWithoutOwnerCheck,
  },
  {
    ...mutation,
    id: 'recreates-after-release',
    name: 'the lock is created again after its release',
    detectedBy: 'release-race',
    open: recreatesAfterRelease,
  },
  {
    ...mutation,
    id: 'lease-from-reply',
    name: 'the lease starts at the reply',
    detectedBy: 'slow-then-cut',
    open: leaseFromReply,
    backend: 'single redis',
    nodes: 1,
  },
];

export const ADAPTERS: readonly Adapter[] = [
  { ...ours, id: 'ours-3', name: 'ours, 3 nodes', backend: 'redis', nodes: 3, open: onRedis },
  { ...ours, id: 'ours-5', name: 'ours, 5 nodes', backend: 'redis', nodes: 5, open: onRedis },
  { ...ours, id: 'ours-1', name: 'ours, 1 node', backend: 'single redis', nodes: 1, open: onRedis },
  {
    ...withoutRedis,
    id: 'ours-pg',
    name: 'ours, Postgres',
    backend: 'postgres',
    open: onPostgres,
    // The server frees the key at once, but sends no notification. So the others find it with their next attempt.
    lockedAfterKillMs: LONGEST_BACKOFF_MS,
  },
  { ...ours, id: 'ours-fallback', name: 'ours, 3 nodes and fallback', backend: 'both', nodes: 3, open: withFallback },
  {
    ...withoutRedis,
    id: 'ours-etcd',
    name: 'ours, etcd',
    backend: 'etcd',
    open: onEtcd,
    // The lease for a ttl of 2 s takes 3 s, and etcd ends leases up to half a second late.
    lockedAfterKillMs: 3500,
  },
  {
    ...withoutRedis,
    id: 'ours-zookeeper',
    name: 'ours, ZooKeeper',
    backend: 'zookeeper',
    open: onZooKeeper,
    // The session takes 2 s, and ends with the next tick of 0.5 s. The leader hears of its last request 0.25 s late.
    lockedAfterKillMs: 2750,
  },
  {
    ...withoutRedis,
    id: 'ours-kubernetes',
    name: 'ours, Kubernetes',
    backend: 'kubernetes',
    open: onKubernetes,
    // The others wait for the ttl, 1 % of it, and up to 0.1 s, so that they don't all ask at the same time.
    lockedAfterKillMs: 2120,
  },
  // The first two renew half a second before the end of the lease, the others after 80 % of the ttl.
  { ...peer, id: 'redlock', name: 'redlock 5.0.0-beta.2', package: 'redlock5', open: redlock5, renewsAfterMs: 1478 },
  {
    ...peer,
    id: 'sesamecare',
    name: '@sesamecare-oss/redlock 1.4.0',
    package: '@sesamecare-oss/redlock',
    open: sesamecare,
    renewsAfterMs: 1478,
  },
  {
    ...peer,
    id: 'redis-semaphore',
    name: 'redis-semaphore 6.0.0',
    package: 'redis-semaphore',
    open: redisSemaphore,
    renewsAfterMs: 1600,
  },
  {
    ...peer,
    id: 'redlock-universal',
    name: 'redlock-universal 0.8.5',
    package: 'redlock-universal',
    open: redlockUniversal,
    renewsAfterMs: 1600,
  },
  {
    id: 'no-lock',
    name: 'no lock',
    role: 'control',
    backend: 'none',
    nodes: 0,
    open: noLock,
    renewsAfterMs: TTL_MS / 3,
    quarantineMs: 0,
    lockedAfterKillMs: 0,
    detectedBy: 'kill',
  },
  ...MUTATIONS,
];

export function adapterOf(id: string): Adapter {
  const found = ADAPTERS.find((adapter) => adapter.id === id);
  if (!found) throw new Error(`Unknown lock library ${id}. Use one of: ${ADAPTERS.map((each) => each.id).join(', ')}`);
  return found;
}

import { toMs, type Duration } from '../common/duration.js';
import { LockOptionsError } from '../common/errors.js';
import { checkNamespace } from '../common/lock-key.js';
import { checkFlags, withoutUndefined } from '../common/options.js';
import { toDefaultSettings, type LockDefaults } from '../locks/lock.options.js';
import {
  toFailoverSettings,
  type FailoverOptions,
  type FailoverSettings,
} from '../stores/failover/failover.options.js';
import type { FallbackStore } from '../stores/fallback-store.js';
import { isStoreSource, type LockStore, type StoreSource } from '../stores/lock-store.js';
import { MemoryStore } from '../stores/memory.store.js';
import { checkStore } from '../stores/support/check-store.js';
import { missingAddress } from '../stores/support/server-url.js';
import { adviseOnConnectionOption, checkNodes, checkReplicas } from '../stores/redis/connect-redis.js';
import type { RedisNodeEntry } from '../stores/redis/redis-client.js';

/**
 * Options of `DistributedLockModule.forRoot()`.
 *
 * ```ts
 * DistributedLockModule.forRoot({
 *   nodes: ['redis://redis-1:6379', 'redis://redis-2:6379', 'redis://redis-3:6379'],
 *   defaults: { ttl: '10s' },
 * })
 * ```
 */
export interface DistributedLockModuleOptions {
  /**
   * The Redis nodes that store the locks. Each is a URL, ioredis options, or a client of ioredis, iovalkey or
   * node-redis.
   * - One node: a single Redis, a Sentinel group or a Cluster.
   * - Three or more, an odd number: independent servers that use the Redlock algorithm. Locks work while a majority of
   *   the nodes is available.
   *
   * Default: `['redis://localhost:6379']`.
   */
  readonly nodes?: readonly RedisNodeEntry[];
  /**
   * A store to use instead of `nodes`: `postgres('postgres://…')` from `nestjs-fenced-lock/postgres`,
   * `new MemoryStore()`, or your own `LockStore`.
   */
  readonly store?: LockStore | StoreSource;
  /**
   * A store that takes over while `nodes` are unavailable: `postgres('postgres://…')` from
   * `nestjs-fenced-lock/postgres`. Default: none. docs/failover.md describes how locks move.
   */
  readonly fallback?: StoreSource<FallbackStore>;
  /** When locks move to the `fallback` and back, and what happens while the fallback is unavailable. */
  readonly failover?: FailoverOptions;
  /**
   * Separates the locks of this application from those of other applications on the same servers. Only locks with the
   * same namespace exclude each other, so an API and its worker need the same one. Stop all instances before you change
   * it. Up to 32 lower-case letters, digits and hyphens. Default: none.
   */
  readonly namespace?: string;
  /** Options for all locks of this manager, such as `{ ttl: '10s' }`. Options of a single lock override them. */
  readonly defaults?: LockDefaults;
  /**
   * How long a node may take to respond before a request to it counts as failed. Lower values detect a failed node
   * sooner, but also fail nodes that are only slow. Default: 1 s. Never more than a third of the ttl.
   * A number means seconds.
   */
  readonly nodeTimeout?: Duration;
  /**
   * How long a Redis node grants no locks after it was emptied, restarted or replaced, because it may have forgotten
   * locks that are still held. A lock with a longer `ttl` or `minHold` can get a second holder. 0 switches the pause off,
   * as for tests that flush Redis. With several nodes, or if you set it, a new server also begins with this pause.
   * Default: the ttl of `defaults`. A number means seconds.
   */
  readonly quarantine?: Duration;
  /**
   * Accepts a Redis that deletes keys when its memory is full. A key can then have two holders, and completed work can
   * run again. Default: false, so such a server is refused.
   */
  readonly allowEviction?: boolean;
  /**
   * For a Redis primary with replicas: how many of them must acknowledge a lock, or that its work is done, before it
   * counts. A replica that has done so keeps the lock when it is promoted. While fewer replicas answer, calls fail with
   * `LockUnavailableError`, and held locks continue. Default: 0, so new locks pause after a promotion.
   */
  readonly replicas?: number;
  /**
   * How long `app.close()` waits for each call under a lock. Its signal aborts shortly before. Calls can still arrive
   * during a shutdown, so keep it below half the time that your platform allows (Kubernetes: 30 s by default). Otherwise
   * the process is killed and its keys stay busy until their ttl ends. Default: the hooks of the application start
   * after 7 s at the latest, and open HTTP requests are not aborted. If you set it, it also limits those requests.
   * A number means seconds.
   */
  readonly shutdownTimeout?: Duration;
  /**
   * Whether this process takes part in the elections of `@LeaderElection` and `locks.elect()`. Set it to false in a
   * script or a worker that imports your application, but must not become a leader. Default: true.
   */
  readonly leaderElections?: boolean;
  /**
   * Whether to report traces and the metrics in docs/operations.md to OpenTelemetry. Requires `@opentelemetry/api`, and
   * an OpenTelemetry SDK that your application sets up. Default: false.
   */
  readonly telemetry?: boolean;
}

/** Stores the locks if neither `nodes` nor `store` is given. */
export const DEFAULT_REDIS_URL = 'redis://localhost:6379';
const MODULE_OPTIONS = [
  ...['nodes', 'store', 'fallback', 'failover', 'namespace', 'allowEviction'],
  ...['defaults', 'nodeTimeout', 'quarantine', 'replicas', 'shutdownTimeout', 'leaderElections', 'telemetry'],
];

interface Fallback {
  readonly source: StoreSource<FallbackStore>;
  readonly settings: FailoverSettings;
}

/** Module options that have been checked, with defaults. */
export interface LockModuleSettings {
  readonly source:
    | { readonly store: LockStore | StoreSource }
    | { readonly nodes: readonly RedisNodeEntry[]; readonly fallback: Fallback | undefined };
  readonly namespace: string | undefined;
  readonly defaults: LockDefaults;
  readonly ttlMs: number;
  /** Only those that are given, because the store has their defaults. */
  readonly redis: Pick<DistributedLockModuleOptions, 'nodeTimeout' | 'quarantine' | 'replicas' | 'allowEviction'>;
  readonly shutdownTimeoutMs: number | undefined;
  readonly leaderElections: boolean;
  readonly telemetry: boolean;
}

export function requireObject(options: unknown): asserts options is object {
  if (typeof options !== 'object' || options === null) {
    const remedy = "give an object such as { nodes: ['redis://localhost:6379'] }.";
    throw new LockOptionsError('module options', options, remedy);
  }
}

/** @throws LockOptionsError for an invalid option. */
export function toSettings(options: DistributedLockModuleOptions | undefined): LockModuleSettings {
  requireObject(options);
  for (const name of Object.keys(options)) {
    if (!MODULE_OPTIONS.includes(name)) throw new LockOptionsError('module option', name, adviseOnUnknown(name));
  }
  const { nodes = [DEFAULT_REDIS_URL], store, fallback, namespace, nodeTimeout, quarantine, replicas } = options;
  const { defaults = {}, shutdownTimeout, leaderElections = true, telemetry = false, allowEviction } = options;
  checkFlags({ leaderElections, telemetry, allowEviction });
  const redis = withoutUndefined({ nodeTimeout, quarantine, replicas, allowEviction });
  if (nodeTimeout !== undefined) toMs('nodeTimeout', nodeTimeout, 1);
  if (quarantine !== undefined) toMs('quarantine', quarantine);
  checkReplicas(replicas);
  if (namespace !== undefined) checkNamespace(namespace);
  if (store !== undefined) {
    for (const [name, value] of Object.entries({ nodes: options.nodes, ...redis, fallback })) {
      if (value === undefined) continue;
      const remedy = 'it is for Redis nodes and cannot go with `store`; give one or the other.';
      throw new LockOptionsError(name, value, remedy);
    }
    if (store === null || !isStoreSource(store)) checkStore(store);
    if (namespace !== undefined) checkNamespaceSupport(store, namespace);
  } else {
    const unset = ['nodes', 'store'].find((name) => name in options);
    if (unset !== undefined && options.nodes === undefined) throw missingAddress(unset, undefined);
    checkNodes(nodes);
  }
  return {
    source: store ? { store } : { nodes, fallback: toFallback(fallback, options.failover) },
    namespace,
    defaults,
    ttlMs: toDefaultSettings(defaults).ttlMs,
    redis,
    leaderElections,
    telemetry,
    shutdownTimeoutMs: shutdownTimeout === undefined ? undefined : toMs('shutdownTimeout', shutdownTimeout),
  };
}

function adviseOnUnknown(name: string): string {
  return (
    adviseOnConnectionOption(name) ??
    `known are ${MODULE_OPTIONS.join(', ')}; isGlobal and name go beside useFactory, not into its result.`
  );
}

function toFallback(
  source: StoreSource<FallbackStore> | undefined,
  failover: FailoverOptions | undefined,
): Fallback | undefined {
  if (source === undefined) {
    if (failover === undefined) return undefined;
    throw new LockOptionsError('failover', failover, 'it needs a `fallback`, such as postgres(…), to move locks to.');
  }
  if (typeof source?.open !== 'function') {
    throw new LockOptionsError('fallback', source, "give postgres('postgres://…') of nestjs-fenced-lock/postgres.");
  }
  return { source, settings: toFailoverSettings(failover) };
}

/** @throws LockOptionsError for a custom `LockStore`, because the module can't add the namespace to its keys. */
function checkNamespaceSupport(store: LockStore | StoreSource, namespace: string): void {
  if (isStoreSource(store) || store instanceof MemoryStore) return;
  const remedy =
    'it has no effect on this `store`, which chooses the names of its keys itself. Give `nodes` or postgres(…) instead of it, or remove `namespace`.';
  throw new LockOptionsError('namespace', namespace, remedy);
}

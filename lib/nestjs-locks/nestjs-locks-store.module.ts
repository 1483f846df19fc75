import { Inject, Logger, Module, type DynamicModule, type FactoryProvider, type ModuleMetadata } from '@nestjs/common';
import type { Duration } from '../common/duration.js';
import { LockOptionsError } from '../common/errors.js';
import { checkNamespace } from '../common/lock-key.js';
import { withoutUndefined } from '../common/options.js';
import { systemRuntime } from '../common/runtime.js';
import type { LockStore } from '../stores/lock-store.js';
import { connectRedis } from '../stores/redis/connect-redis.js';
import type { RedisNodeEntry } from '../stores/redis/redis-client.js';
import { NestjsLocksStore } from './nestjs-locks.store.js';

/** Options of `NestjsLocksStoreModule`. They mean the same as in `DistributedLockModule.forRoot()`. */
export interface NestjsLocksStoreOptions {
  /** The Redis nodes that store the locks: one, or an odd number of independent servers. */
  readonly nodes: readonly RedisNodeEntry[];
  /** Separates these locks from those of other applications on the same servers. Default: none. */
  readonly namespace?: string;
  /** How long a node may take to respond. A number means seconds. */
  readonly nodeTimeout?: Duration;
  /**
   * How long a node that may have forgotten locks grants none. With three or more nodes, set it to the longest ttl in
   * use. Default: 30 s. A number means seconds.
   */
  readonly quarantine?: Duration;
  /** Accepts a Redis that deletes keys when its memory is full, which can give a key two holders. Default: false. */
  readonly allowEviction?: boolean;
}

/** The class `LocksStorage` of `@nestjs/locks`. This package does not import it. */
export type LocksStorageClass = abstract new (...args: any[]) => {
  /** Makes `source` the store of all locks. */
  registerSource(source: NestjsLocksStore): void;
};

/** Options of `forRootAsync()`. */
export interface NestjsLocksStoreAsyncOptions extends Pick<FactoryProvider, 'inject'>, Pick<ModuleMetadata, 'imports'> {
  readonly storage: LocksStorageClass;
  /** Gets the providers of `inject`. */
  readonly useFactory: (...dependencies: any[]) => NestjsLocksStoreOptions | Promise<NestjsLocksStoreOptions>;
}

const STORE = Symbol('nestjs-fenced-lock: store for @nestjs/locks');
const OPTIONS = ['nodes', 'namespace', 'nodeTimeout', 'quarantine', 'allowEviction'];

const logger = new Logger('NestjsLocksStoreModule');

/**
 * Stores the locks of `@nestjs/locks` in Redis:
 *
 * ```ts
 * imports: [
 *   LocksModule.forRoot(),
 *   NestjsLocksStoreModule.forRoot({ storage: LocksStorage, nodes: ['redis://localhost:6379'] }),
 * ]
 * ```
 */
@Module({})
export class NestjsLocksStoreModule {
  constructor(@Inject(STORE) private readonly store: LockStore) {}

  /**
   * @param options `storage` is the class `LocksStorage` of `@nestjs/locks`.
   * @throws LockOptionsError if `storage` is missing. Other invalid options prevent the start of the application.
   */
  static forRoot({ storage, ...options }: NestjsLocksStoreOptions & { storage: LocksStorageClass }): DynamicModule {
    return this.forRootAsync({ storage, useFactory: () => options });
  }

  /** Like `forRoot`, with options that other providers supply. If `LocksModule` is not global, add it to `imports`. */
  static forRootAsync(options: NestjsLocksStoreAsyncOptions): DynamicModule {
    const { storage, imports = [], inject = [], useFactory } = options;
    if (typeof storage !== 'function') throw invalidStorage(storage);
    const provider: FactoryProvider<LockStore> = {
      provide: STORE,
      inject: [storage, ...inject],
      // Runs before `LocksModule` is initialized, which is when it needs the store.
      useFactory: async (registry: InstanceType<LocksStorageClass>, ...dependencies: unknown[]) => {
        if (typeof registry.registerSource !== 'function') throw invalidStorage(storage);
        const store = await openStore(await useFactory(...dependencies));
        try {
          registry.registerSource(new NestjsLocksStore(store, systemRuntime));
        } catch (error) {
          // For example because another store is registered. Open connections would keep the process alive.
          await store.close?.();
          throw error;
        }
        return store;
      },
    };
    return { module: NestjsLocksStoreModule, imports, providers: [provider] };
  }

  /** @internal `@nestjs/locks` releases its locks in `beforeApplicationShutdown`, which comes first. */
  async onApplicationShutdown(): Promise<void> {
    await this.store.close?.();
  }
}

function invalidStorage(storage: unknown): LockOptionsError {
  return new LockOptionsError('storage', storage, 'give the class LocksStorage of @nestjs/locks.');
}

/** @throws LockOptionsError */
function openStore(options: NestjsLocksStoreOptions): Promise<LockStore> {
  for (const name of Object.keys(options)) {
    if (OPTIONS.includes(name)) continue;
    const remedy = `known are ${OPTIONS.join(', ')}. PostgreSQL is not supported, because @nestjs/locks would notice a lost connection too late.`;
    throw new LockOptionsError('option of NestjsLocksStoreModule', name, remedy);
  }
  const { nodes, namespace, nodeTimeout, quarantine, allowEviction } = options;
  if (namespace !== undefined) checkNamespace(namespace);
  return connectRedis({
    nodes,
    namespace,
    log: logger,
    ...withoutUndefined({ nodeTimeout, quarantine, allowEviction }),
  });
}

import { connectRedis as connect } from '../stores/redis/connect-redis.js';
import type { Runtime } from '../common/runtime.js';
import type { LockStore } from '../stores/lock-store.js';
import type { RedisStoreOptions } from '../stores/redis/open-redlock.js';
import type { RedlockStore } from '../stores/redis/redlock.store.js';
import type { AnyObserver } from './fields.js';
import { addMethodAliases } from './store-methods.js';

declare module '../stores/redis/redlock.store.js' {
  interface RedlockStore extends RedisAliases {
    /** Also accepts an observer with the deprecated names. */
    observe(observer: AnyObserver): () => void;
  }
}

type RedisAliases = Required<Pick<LockStore, 'renewAll' | 'raise' | 'together' | 'onFree' | 'check'>> &
  Pick<LockStore, 'take' | 'leave'>;

/**
 * Connects to the nodes, and waits for up to 2 s until they are ready. Unreachable nodes are logged, and used later.
 * @throws LockOptionsError
 */
export async function connectRedis(options: RedisStoreOptions, runtime?: Runtime): Promise<RedlockStore> {
  // The class is loaded on demand, so it gets its aliases here.
  return addMethodAliases(await connect(options, runtime));
}

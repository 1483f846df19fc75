import { LockOptionsError } from '../common/errors.js';
import { checkNames } from '../common/options.js';
import { checkLog, toSafeLog } from '../common/safe-log.js';
import type { CallTracer } from '../locks/lock-events.js';
import type { LockLog } from '../locks/lock-warnings.js';
import type { LockDefaults } from '../locks/lock.options.js';
import { isStoreSource, type LockStore } from '../stores/lock-store.js';
import { REDIS_STORE_OPTIONS } from '../stores/redis/connect-redis.js';
import { checkStore } from '../stores/support/check-store.js';

/** Options for a manager that you create without Nest. */
export interface LockManagerOptions {
  /** Default options of all locks. */
  readonly defaults?: LockDefaults;
  /** A logger such as `console`, or a function that gets warnings and errors. Default: nothing is logged. */
  readonly log?: LockLog | ((message: string) => void);
  /** The name of the manager in events. Default: `default`. */
  readonly name?: string;
  /** Traces calls of `withLock` and `@WithLock` methods. */
  readonly tracer?: CallTracer;
}

const MANAGER_OPTIONS = ['defaults', 'log', 'name', 'tracer'] satisfies (keyof LockManagerOptions)[];

/** @throws LockOptionsError */
export function checkManagerArguments(store: LockStore, options: LockManagerOptions): void {
  // Nest passes no arguments if an application lists the class in its providers.
  if (!store) {
    const remedy =
      'a LockManager needs one. In Nest, remove LockManager from `providers`, and import DistributedLockModule.forRoot() ' +
      'in the root module, or LockingTestingModule.forRoot() in a test.';
    throw new LockOptionsError('store', store, remedy);
  }
  if (isStoreSource(store)) {
    throw new LockOptionsError('store', store, 'it is not open yet. Give it to DistributedLockModule.forRoot().');
  }
  checkStore(store);
  checkNames('LockManager', options, MANAGER_OPTIONS, (name) =>
    REDIS_STORE_OPTIONS.includes(name) ? 'it belongs to the store, so give it to connectRedis().' : undefined,
  );
}

/** Returns a log with all levels that never throws. @throws LockOptionsError */
export function toManagerLog(given: LockManagerOptions['log']): Required<LockLog> {
  const log: LockLog | undefined = checkLog(given);
  const warn = toSafeLog((message: string) => log?.warn(message));
  const error = toSafeLog((message: string) => (log?.error ? log.error(message) : warn(message)));
  return { warn, error, info: toSafeLog((message: string) => log?.info?.(message)) };
}

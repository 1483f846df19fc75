// The types of the methods that `addMethodAliases` adds to the exported stores.
import type { StoreHealth } from '../stores/lock-store.js';
import type {} from '../stores/memory.store.js';
import type {} from '../stores/postgres/base.store.js';
import type {} from '../stores/postgres/postgres.store.js';
import type { AnyObserver } from './fields.js';

declare module '../stores/memory.store.js' {
  interface MemoryStore {
    /** @deprecated Use `raiseFence`. */
    raise(key: string, owner: string, fencingToken: number): Promise<boolean>;
    /** @deprecated Use `onRelease`. */
    onFree(key: string, wake: () => void): () => void;
  }
}

declare module '../stores/postgres/base.store.js' {
  interface BasePostgresStore {
    /** Also accepts an observer with the deprecated names. */
    observe(observer: AnyObserver): () => void;
    /** @deprecated Use `raiseFence`. */
    raise(key: string, owner: string, fencingToken: number): Promise<boolean>;
    /** @deprecated Use `checkHealth`. */
    check(): Promise<StoreHealth>;
  }
}

declare module '../stores/postgres/postgres.store.js' {
  interface PostgresStore {
    /** @deprecated Use `onRelease`. */
    onFree(key: string, wake: () => void): () => void;
  }
}

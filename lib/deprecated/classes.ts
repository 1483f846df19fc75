// The types of the methods that `addMethodAliases` adds to the exported stores.
import type { StoreHealth } from '../stores/lock-store.js';
import type {} from '../stores/memory.store.js';
import type {} from '../stores/postgres/postgres.store.js';
import type {} from '../stores/postgres/transaction.store.js';

declare module '../stores/memory.store.js' {
  interface MemoryStore {
    /** @deprecated Use `raiseFence`. */
    raise(key: string, owner: string, fencingToken: number): Promise<boolean>;
    /** @deprecated Use `onRelease`. */
    onFree(key: string, wake: () => void): () => void;
  }
}

declare module '../stores/postgres/postgres.store.js' {
  interface PostgresStore {
    /** @deprecated Use `raiseFence`. */
    raise(key: string, owner: string, fencingToken: number): Promise<boolean>;
    /** @deprecated Use `onRelease`. */
    onFree(key: string, wake: () => void): () => void;
    /** @deprecated Use `checkHealth`. */
    check(): Promise<StoreHealth>;
  }
}

declare module '../stores/postgres/transaction.store.js' {
  interface TransactionStore {
    /** @deprecated Use `raiseFence`. */
    raise(key: string, owner: string, fencingToken: number): Promise<boolean>;
    /** @deprecated Use `checkHealth`. */
    check(): Promise<StoreHealth>;
  }
}

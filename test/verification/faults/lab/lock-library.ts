/** The servers and settings for a lock library. */
export interface LibraryOptions {
  /** The URLs of the Redis nodes. Each leads through a proxy that only this worker uses. */
  readonly nodes: readonly string[];
  /** The PostgreSQL that stores locks, also through a proxy. The protected data is in another PostgreSQL. */
  readonly postgres: string;
  /** The addresses of the etcd, ZooKeeper or Kubernetes servers, such as `127.0.0.1:2379`, also through proxies. */
  readonly cluster: readonly string[];
  /** The folder with the token for Kubernetes. */
  readonly serviceAccount?: string;
  readonly ttlMs: number;
  /** Whether the experiment has long timeouts, for a busy machine. Then its times mean nothing. */
  readonly isPatient?: boolean;
}

/** A lock as its holder sees it, in any library. */
export interface HeldLock {
  /** The check that the library offers without a request to a server. Holders call it right before they write. */
  isHeld(): boolean;
  /** Calls the listener when the library reports that the lock is lost. */
  onLost(listener: () => void): void;
  readonly token?: number;
}

/** A lock library whose locks all have the same ttl and are renewed automatically. */
export interface LockLibrary {
  /** Acquires the key, runs the work and releases the key. Rejects if the key is busy. */
  withLock(key: string, work: (holding: HeldLock) => Promise<void>): Promise<void>;
  close(): Promise<void>;
}

export type OpenLibrary = (terms: LibraryOptions) => Promise<LockLibrary>;

/**
 * When a session ends, the servers write the paths of all its ephemeral nodes in one transaction, without checking its
 * size. If it is too large for `jute.maxbuffer`, 1 MiB by default, they can't read it back: they stop serving, and may
 * not start again (ZOOKEEPER-4306).
 */
export const MAX_PATH_BYTES = 1_000_000;
/** Each path is written with its length. */
const LENGTH_BYTES = 4;

export const SESSION_FULL =
  'this process holds as many locks as a ZooKeeper session can safely have (1 MB of paths). ' +
  'Hold fewer locks at a time, or use shorter keys';

/** Counts the paths of the ephemeral nodes that the session may have: from before their creation until after their deletion. */
export class PathBudget {
  readonly #reserved = new Map<object, number>();
  readonly #abandoned = new Set<object>();
  #usedBytes = 0;
  /** The size of the last lock, if it was refused. */
  #refusedBytes = 0;

  constructor(private readonly hasSession: () => boolean) {}

  /** Whether the last lock was refused, and would be refused again. */
  get isFull(): boolean {
    return this.#usedBytes + this.#refusedBytes > MAX_PATH_BYTES;
  }

  /** Returns false if the paths don't fit. Further calls for the same `user` reserve nothing more. */
  reserveLock(user: object, paths: readonly string[]): boolean {
    const isReserved = this.#reserve(user, sizeOf(paths), MAX_PATH_BYTES);
    this.#refusedBytes = isReserved ? 0 : sizeOf(paths);
    return isReserved;
  }

  /** Like `reserveLock`, but leaves room for the locks that the waiting calls will get. */
  reserveWaiter(user: object, paths: readonly string[]): boolean {
    return this.#reserve(user, sizeOf(paths), MAX_PATH_BYTES / 2);
  }

  /** Call this when the nodes certainly don't exist. */
  free(user: object): void {
    this.#usedBytes -= this.#reserved.get(user) ?? 0;
    this.#reserved.delete(user);
  }

  /** Call this if the nodes may exist until the session ends. */
  abandon(user: object): void {
    if (!this.hasSession()) this.free(user);
    else if (this.#reserved.has(user)) this.#abandoned.add(user);
  }

  /** Other reservations remain, because their requests can continue in the next session. */
  onSessionLost(): void {
    for (const user of this.#abandoned) this.free(user);
    this.#abandoned.clear();
  }

  #reserve(user: object, bytes: number, limit: number): boolean {
    if (this.#reserved.has(user)) return true;
    if (this.#usedBytes + bytes > limit) return false;
    this.#reserved.set(user, bytes);
    this.#usedBytes += bytes;
    return true;
  }
}

/** Paths contain only ASCII. */
function sizeOf(paths: readonly string[]): number {
  return paths.reduce((bytes, path) => bytes + LENGTH_BYTES + path.length, 0);
}

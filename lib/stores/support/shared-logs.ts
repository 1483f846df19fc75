import { anyResults } from '../../common/promises.js';

/** The last entries of each log, by the name of the log. */
export type SharedLogs = ReadonlyMap<string, readonly string[]>;

/** How many entries a store keeps of each log. */
export const MAX_LOG_ENTRIES = 20;

/** The logs of only some servers. A log that is missing here can be on another one. */
export class PartialLogs extends Map<string, readonly string[]> {}

/** Combines the logs of those servers that have answered, which may have missed different entries. */
export function mergeLogs(copies: readonly SharedLogs[], servers = copies.length): SharedLogs {
  const isPartial = copies.length < servers || copies.some((copy) => copy instanceof PartialLogs);
  const merged = isPartial ? new PartialLogs() : new Map<string, readonly string[]>();
  for (const copy of copies) {
    for (const [name, entries] of copy) merged.set(name, [...new Set([...(merged.get(name) ?? []), ...entries])]);
  }
  return merged;
}

/** A read takes pages of about this size, one after the other, so that the replies for locks never wait long behind it. */
export const PAGE_BYTES = 24_000;

/** Keeps the shared logs small: it removes entries from them, and has further logs that are only read by name. */
export interface LogArchive {
  /**
   * Changes a shared log in one step. Entries that the change does not name stay, and a log without entries is deleted.
   * @param keepForMs has no effect if nothing is added
   */
  replace(log: string, removed: readonly string[], added: readonly string[], keepForMs: number): Promise<void>;
  /**
   * Adds entries to a log of the archive, which keeps its 20 latest different entries for at least `keepForMs`.
   * @param entries each begins with its time: 15 digits, in ms since 1970
   */
  add(log: string, entries: readonly string[], keepForMs: number): Promise<void>;
  /** Returns the entries of these logs of the archive, in any order. */
  read(queries: readonly ArchiveQuery[]): Promise<SharedLogs>;
}

export interface ArchiveQuery {
  readonly log: string;
  /** Entries with an earlier time are left out. */
  readonly since: number;
  /** How many of the latest entries are needed. */
  readonly count: number;
}

/** Writes to all servers and reads from all. One that responds is enough. */
export function replicatedArchive(archives: readonly LogArchive[]): LogArchive {
  return {
    replace: async (...args) => void (await anyResults(archives.map((each) => each.replace(...args)))),
    add: async (...args) => void (await anyResults(archives.map((each) => each.add(...args)))),
    read: async (queries) => mergeLogs(await anyResults(archives.map((each) => each.read(queries)))),
  };
}

/** Writes to `spare` only while `main` fails, and reads from both. */
export function archiveWithSpare(main: LogArchive, spare: LogArchive): LogArchive {
  return {
    async replace(log, removed, added, keepForMs) {
      try {
        await main.replace(log, removed, added, keepForMs);
      } catch {
        return spare.replace(log, removed, added, keepForMs);
      }
      // The caller must not wait for a spare that hangs. It finds the entries again if they stay.
      if (removed.length > 0) spare.replace(log, removed, [], 0).catch(() => undefined);
    },
    add: (...args) => main.add(...args).catch(() => spare.add(...args)),
    read: async (queries) => mergeLogs(await anyResults([main.read(queries), spare.read(queries)])),
  };
}

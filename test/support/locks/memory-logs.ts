import { MAX_LOG_ENTRIES, type LogArchive, type SharedLogs } from '../../../lib/stores/support/shared-logs.js';

/** The shared logs of a store with an archive, in memory. */
export class MemoryLogs {
  readonly #shared = new Map<string, { readonly entries: readonly string[]; readonly expiresAt: number }>();
  readonly #archived = new Map<string, readonly string[]>();

  readonly logArchive: LogArchive = {
    replace: async (log, removed, added, keepForMs) => {
      const kept = (this.#readShared().get(log) ?? []).filter((entry) => !removed.includes(entry));
      const expiresAt = added.length > 0 ? Date.now() + keepForMs : (this.#shared.get(log)?.expiresAt ?? 0);
      this.#shared.set(log, { entries: [...kept, ...added].slice(-MAX_LOG_ENTRIES), expiresAt });
    },
    add: async (log, entries) => {
      const all = new Set([...(this.#archived.get(log) ?? []), ...entries]);
      this.#archived.set(log, [...all].sort().slice(-MAX_LOG_ENTRIES));
    },
    read: async (queries) =>
      new Map(
        queries.map(({ log, since, count }) => {
          const entries = (this.#archived.get(log) ?? []).filter((entry) => Number.parseInt(entry) >= since);
          return [log, entries.slice(-count)];
        }),
      ),
  };

  appendToLog(log: string, entry: string, keepForMs: number): Promise<void> {
    return this.logArchive.replace(log, [], [entry], keepForMs);
  }

  async readLogs(names?: readonly string[]): Promise<SharedLogs> {
    return new Map([...this.#readShared()].filter(([name]) => names?.includes(name) ?? true));
  }

  #readShared(): SharedLogs {
    const present = [...this.#shared].filter(
      ([, { entries, expiresAt }]) => entries.length > 0 && expiresAt > Date.now(),
    );
    return new Map(present.map(([name, { entries }]) => [name, entries]));
  }
}

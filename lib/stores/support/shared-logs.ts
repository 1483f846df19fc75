/** The last entries of each log, by the name of the log. */
export type SharedLogs = ReadonlyMap<string, readonly string[]>;

/** How many entries a store keeps of each log. */
export const MAX_LOG_ENTRIES = 20;

/** Combines the logs of several servers, which may have missed different entries. */
export function mergeLogs(copies: readonly SharedLogs[]): SharedLogs {
  const merged = new Map<string, readonly string[]>();
  for (const copy of copies) {
    for (const [name, entries] of copy) merged.set(name, [...new Set([...(merged.get(name) ?? []), ...entries])]);
  }
  return merged;
}

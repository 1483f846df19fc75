import type { Entry } from '../dump-file.js';

/** The data of a running server. */
export interface ServerData {
  save(): Promise<Entry[]>;
  /** Replaces all data by the entries of this server. What has expired by the clock of this process stays expired. */
  load(entries: readonly Entry[]): Promise<void>;
  stop(): Promise<void>;
}

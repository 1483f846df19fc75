import { MemoryStore } from 'nestjs-fenced-lock';
import type { LogArchive, SharedLogs } from '../../../lib/stores/support/shared-logs.js';
import { MemoryLogs } from './memory-logs.js';

/** A memory store with an archive, so that jobs use it as they use Redis and PostgreSQL, but with fake timers. */
export class ArchivingStore extends MemoryStore {
  readonly #logs = new MemoryLogs();
  readonly logArchive: LogArchive = this.#logs.logArchive;

  override appendToLog(log: string, entry: string, keepForMs: number): Promise<void> {
    return this.logArchive.replace(log, [], [entry], keepForMs);
  }

  override readLogs(names?: readonly string[]): Promise<SharedLogs> {
    return this.#logs.readLogs(names);
  }
}

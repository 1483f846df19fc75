import { MAX_LOG_ENTRIES, type SharedLogs } from '../support/shared-logs.js';
import { ROUNDING_MS, type ApiClient } from './api-client.js';
import { RecordClient } from './record-client.js';

type Log = readonly [name: string, ...entries: string[]];

const MAX_LOGS = 500;
/** Each log needs a request of its own, and one request lists all. */
const MOST_SINGLE_READS = 12;

/** The logs with the history of scheduled jobs, each in one object. */
export class Logs {
  readonly #records: RecordClient<Log>;

  constructor(
    api: ApiClient,
    namespace: string | undefined,
    private readonly maxLogs = MAX_LOGS,
  ) {
    this.#records = new RecordClient(api, 'log', namespace, isLog);
  }

  async append(name: string, added: readonly string[], keepForMs: number): Promise<void> {
    let tries = 0;
    const isNew = await this.#records.update(name, (log, serverMs) => {
      const entries = log?.slice(1) ?? [];
      // A request that is repeated on a new connection can conflict with itself.
      if (tries++ === 0 || !added.every((entry) => entries.includes(entry))) entries.push(...added);
      return { value: [name, ...entries.slice(-MAX_LOG_ENTRIES)], expiresAt: serverMs + ROUNDING_MS + keepForMs };
    });
    // The entry is stored, and the hourly cleanup tries again.
    if (isNew) await this.prune().catch(() => undefined);
  }

  async read(names?: readonly string[]): Promise<SharedLogs> {
    const logs =
      names && names.length <= MOST_SINGLE_READS
        ? (await Promise.all(names.map((name) => this.#records.read(name)))).flatMap(({ value }) =>
            value ? [value] : [],
          )
        : await this.#records.readAll();
    return new Map(logs.map(([name, ...entries]) => [name, entries]));
  }

  prune(): Promise<void> {
    return this.#records.prune(this.maxLogs);
  }
}

function isLog(value: unknown): value is Log {
  return Array.isArray(value) && value.length > 0 && value.every((each) => typeof each === 'string');
}

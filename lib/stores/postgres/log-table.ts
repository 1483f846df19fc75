import type { ArchiveQuery, LogArchive, SharedLogs } from '../support/shared-logs.js';
import type { Row } from './session/pg-client.js';
import type { CallStatement, ParameterTypes, Values } from './session/statement.js';
import {
  ADD,
  ARCHIVE_PREFIX,
  latestOf,
  READ_ALL_SHARED,
  READ_ARCHIVE,
  READ_SHARED,
  REMOVE,
  ROWS_PER_PAGE,
} from './sql/log-statements.js';

type Query = <P extends ParameterTypes>(
  key: string,
  statement: CallStatement<P>,
  values: Values<P>,
) => Promise<readonly Row[]>;

/** The table with the shared logs and the archive. Reads take pages, between which the statements of locks are sent. */
export class LogTable implements LogArchive {
  readonly #query: Query;

  constructor(query: Query) {
    this.#query = query;
  }

  async replace(log: string, removed: readonly string[], added: readonly string[], keepForMs: number): Promise<void> {
    if (added.length === 0) await this.#query(log, REMOVE, { name: log, removed });
    else await this.#query(log, ADD, { name: log, added, ms: keepForMs, removed });
  }

  async add(log: string, entries: readonly string[], keepForMs: number): Promise<void> {
    await this.#query(log, ADD, { name: ARCHIVE_PREFIX + log, added: latestOf(entries), ms: keepForMs, removed: [] });
  }

  async read(queries: readonly ArchiveQuery[]): Promise<SharedLogs> {
    const reads = queries.map(({ log, since, count }) =>
      this.#readLog(log, READ_ARCHIVE, { name: ARCHIVE_PREFIX + log, since, most: count }),
    );
    return withoutMissing(await Promise.all(reads));
  }

  /** Returns the shared logs with these names, or all. */
  async readShared(names: readonly string[] | undefined): Promise<SharedLogs> {
    if (!names) return this.#readAllShared();
    const shared = names.filter((name) => !name.startsWith(ARCHIVE_PREFIX));
    return withoutMissing(await Promise.all(shared.map((name) => this.#readLog(name, READ_SHARED, { name }))));
  }

  /** Asks again if the page was full before this log. Each page has at least its first log. */
  async #readLog<P extends ParameterTypes>(name: string, statement: CallStatement<P>, values: Values<P>): Promise<Log> {
    for (;;) {
      const [row] = await this.#query('', statement, values);
      if (row) return [name, entriesOf(row)];
    }
  }

  async #readAllShared(): Promise<SharedLogs> {
    const rows: Row[] = [];
    for (;;) {
      const page = await this.#query('', READ_ALL_SHARED, { after_name: rows.at(-1)?.['name'] ?? undefined });
      rows.push(...page);
      const candidates = Number(page[0]?.['candidates'] ?? 0);
      const isLast = page.length === candidates && candidates < ROWS_PER_PAGE;
      if (isLast) return new Map(rows.map((row) => [row['name']!, entriesOf(row)]));
    }
  }
}

type Log = readonly [name: string, entries: readonly string[]];

function withoutMissing(logs: readonly Log[]): SharedLogs {
  return new Map(logs.filter(([, entries]) => entries.length > 0));
}

function entriesOf({ entries }: Row): string[] {
  return JSON.parse(entries!) as string[];
}

import { waitAtMost } from '../../common/promises.js';
import { systemRuntime } from '../../common/runtime.js';
import { read } from '../sql-dialects.js';
import type { SqlDialect, SqlSession } from '../sql-session.js';

const SNAPSHOT_LEVEL = /repeatable.?read|snapshot/i;
const SERIALIZABLE = /serializable/i;
/** Neither takes a snapshot. MySQL shows only the level of the session, and older versions call it `tx_isolation`. */
const SHOW_LEVEL: Partial<Record<SqlDialect, string>> = {
  postgres: 'SHOW transaction_isolation',
  mysql: "SHOW VARIABLES LIKE 't%_isolation'",
};
/** A stream can keep the connection, while its reader awaits the locked call. */
export const CONNECTION_WAIT_MS = 1000;

/** Finds out whether a transaction can miss what others commit, without the database noticing that. */
export class IsolationLevel {
  #level: unknown;
  #isOnlySerializable = false;
  #found: Promise<void> | undefined;

  /** @param level the isolation level in the options of the transaction, in the spelling of its library */
  constructor(
    private readonly session: SqlSession | undefined,
    level: unknown,
  ) {
    this.#level = level;
  }

  get hasSnapshot(): boolean {
    return this.#isOnlySerializable || SNAPSHOT_LEVEL.test(String(this.#level));
  }

  hasBegunWith(level: unknown): void {
    this.#level ??= level;
  }

  /** Asks the database for what the options don't say. Never rejects. */
  find(): Promise<void> {
    return (this.#found ??= waitAtMost(systemRuntime, CONNECTION_WAIT_MS, this.#ask()));
  }

  async #ask(): Promise<void> {
    const dialect = this.session?.dialect;
    const statement = dialect && SHOW_LEVEL[dialect];
    if (!this.#level && statement) this.#level = await this.#show(statement);
    // PostgreSQL reports a conflict only if the other transaction is serializable too.
    if (dialect === 'postgres' && SERIALIZABLE.test(String(this.#level)))
      this.#isOnlySerializable = !SERIALIZABLE.test(await this.#show('SHOW default_transaction_isolation'));
  }

  async #show(statement: string): Promise<string> {
    return JSON.stringify(await read(this.session!, statement, []));
  }
}

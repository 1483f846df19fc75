import { isPromise } from 'node:util/types';
import { ignoringErrors } from '../../common/passive-reading.js';
import { waitAtMost } from '../../common/promises.js';
import { systemRuntime } from '../../common/runtime.js';
import { Keeper, type ObservedKeeper, type Snapshot, type Use } from '../../locks/keeping/keeper.js';
import { scopesOf } from '../../locks/units/lock-scope.js';
import { hasCode, IN_FAILED_TRANSACTION, ROLLBACKS } from '../database-errors.js';
import { read } from '../sql-dialects.js';
import type { SqlDialect, SqlSession } from '../sql-session.js';
import { after, before, type Interceptor } from './interceptors.js';
import { probeOf } from './server-status.js';
import { kindOf, splitStatements, textOf } from './statement-kinds.js';

/** A transaction of any database library. */
export type ObservedTransaction = ObservedKeeper<TransactionWatch>;

const SAVEPOINT =
  /^(?:(savepoint|save\s+transaction)|(release)(?:\s+savepoint)?|rollback\s+(?:(?:work\s+|transaction\s+)?to(?:\s+savepoint)?|transaction))\s+["`]?([^\s"`]+)/i;
const ROLLBACK = /^(?:rollback|abort|prepare)\b/i;
const WRITE = /^(?:insert|update|delete|replace|merge)\b/i;
const SNAPSHOT_LEVEL = /repeatable.?read|snapshot/i;
/** Neither takes a snapshot. MySQL shows only the level of the session, and older versions call it `tx_isolation`. */
const SHOW_LEVEL: Partial<Record<SqlDialect, string>> = {
  postgres: 'SHOW transaction_isolation',
  mysql: "SHOW VARIABLES LIKE 't%_isolation'",
};
/** A stream can keep the connection, while its reader awaits the locked call. */
export const CONNECTION_WAIT_MS = 1000;

/** What happens to one transaction of the application, from the first locked call in it until its end. */
export class TransactionWatch extends Keeper implements Snapshot {
  readonly #session: SqlSession | undefined;
  readonly #savepoints: { readonly name: unknown; readonly workCount: number }[] = [];
  #level: unknown;
  #levelFound: Promise<void> | undefined;
  /** Undefined if nothing shows its statements. */
  #uses: number | undefined;
  readonly #writers = new WeakSet<object>();
  #readUnsent = (): Use => 'unused';
  /** `doubtful` after a statement that may have rolled it back. With `verified`, other code finds that out. */
  #status: 'open' | 'doubtful' | 'verified' = 'open';

  /** @param level the isolation level in the options of the transaction, in the spelling of its library */
  constructor(openSession?: () => SqlSession, level?: unknown) {
    super();
    this.#level = level;
    // It throws for a database whose statements are unknown, such as SQL Server.
    this.#session = openSession && ignoringErrors(openSession);
  }

  get hasSnapshot(): boolean {
    return SNAPSHOT_LEVEL.test(String(this.#level));
  }

  get showsUse(): boolean {
    return this.#uses !== undefined;
  }

  get isVerified(): boolean {
    return this.#status === 'verified';
  }

  override async findSnapshot(): Promise<Snapshot> {
    if (!this.#level) await (this.#levelFound ??= waitAtMost(systemRuntime, CONNECTION_WAIT_MS, this.#askForLevel()));
    return this;
  }

  /** Any statement leaves a doubt, because a queue can send one of the work in the async context of its caller. */
  override watchUse(work: object): () => Use {
    const uses = this.#uses;
    return () => {
      const unsent = this.#readUnsent();
      if (this.#writers.has(work) || unsent === 'written') return 'written';
      return uses !== undefined && uses === this.#uses ? unsent : 'unknown';
    };
  }

  statementsAreShown(): void {
    this.#uses ??= 0;
  }

  /** For a library that sends changes only at the commit. */
  delaysChanges(readUnsent: () => Use): void {
    this.#readUnsent = readUnsent;
  }

  /** Other code will report a rollback that the library hides. */
  verified(): void {
    this.#status = 'verified';
  }

  hasBegunWith(level: unknown): void {
    this.#level ??= level;
  }

  /** For a method that uses the transaction without showing a statement. Throws like `noteStatement`. */
  readonly use: Interceptor = before(() => this.#used());

  /** For a method that gets each statement as its first argument, and returns a promise or calls its last argument. */
  readStatements(): Interceptor {
    this.statementsAreShown();
    return (call, args) => {
      const end = this.noteStatement(textOf(args[0]));
      const react = (hasSucceeded: boolean, error?: unknown): unknown =>
        end ? this.end(hasSucceeded && end === 'commit') : hasSucceeded || this.noteError(error);
      const callback = args.at(-1);
      function answer(this: unknown, ...results: unknown[]): unknown {
        void react(!results[0], results[0]);
        return callback.apply(this, results);
      }
      if (typeof callback === 'function') return call([...args.slice(0, -1), answer]);
      const send = (): unknown => {
        const result: unknown = call(args);
        return isPromise(result) ? after(result, react) : result;
      };
      return end === 'commit' ? this.checkAndCommit(send) : send();
    };
  }

  /** For a method that ends the transaction, and returns a promise. */
  ending(commits: boolean, isEnd = (): boolean => true): Interceptor {
    return (call, args) => after(call(args), (hasSucceeded) => isEnd() && this.end(commits && hasSucceeded));
  }

  written(): void {
    for (const scope of scopesOf()) this.#writers.add(scope);
  }

  /**
   * Call this before the text is sent. Returns how it ends the transaction.
   * @throws LockOptionsError if the running work must not use the transaction
   */
  noteStatement(sql: string): 'commit' | 'rollback' | undefined {
    const dialect = this.#session?.dialect ?? 'postgres';
    const statements = splitStatements(sql, dialect).filter((statement) => !this.#noteSavepoint(statement));
    if (statements.length === 0 && sql !== '') return undefined;
    const kind = kindOf(sql, dialect);
    // In an unknown database, `END` can close a block with several statements.
    if (kind === 'ending' && (this.#session || statements.length === 1))
      return statements.some((statement) => ROLLBACK.test(statement)) ? 'rollback' : 'commit';
    if (kind === 'unknown') this.#doubt();
    this.#used();
    if (statements.some((statement) => WRITE.test(statement))) this.written();
    return undefined;
  }

  /**
   * At a deadlock, MySQL rolls back at once, and then commits each later statement by itself. So only the moment of the
   * error separates the work that is lost from the work that is saved.
   */
  async noteError(error: unknown): Promise<void> {
    if (this.#session?.dialect === 'mysql' && hasCode(error, ...ROLLBACKS)) await this.end(false);
    else this.#doubt();
  }

  /**
   * If the application catches an error, its library can report a commit although the server has rolled back. So this
   * asks the server first, but only if a marker waits for the commit. Otherwise, it calls `commit` at once.
   */
  checkAndCommit(commit: () => unknown): unknown {
    const session = this.#session;
    const canHide = session?.dialect === 'postgres' || (session?.dialect === 'mysql' && this.#status === 'doubtful');
    if (!canHide || this.isVerified || this.workCount === 0) return commit();
    this.verified();
    return canCommit(session)
      .then((can) => can || this.end(false))
      .then(commit);
  }

  /** For a savepoint whose statements are not seen. Returns the function to call at its rollback. */
  savepointBegun(): () => void {
    const { workCount } = this;
    return () => this.undoWorkAfter(workCount);
  }

  savepointSet(name: unknown): void {
    this.#savepoints.push({ name, workCount: this.workCount });
  }

  /** An unknown savepoint is older than this watch, and so than all of its work. */
  rolledBackTo(name: unknown): void {
    const index = this.#indexOf(name);
    this.undoWorkAfter(this.#savepoints[index]?.workCount ?? 0);
    this.#savepoints.length = index + 1;
  }

  #used(): void {
    for (const { snapshotCheck } of scopesOf()) snapshotCheck?.used(this);
    if (this.#uses !== undefined) this.#uses++;
  }

  #indexOf(name: unknown): number {
    return this.#savepoints.findLastIndex((savepoint) => savepoint.name === name);
  }

  /** Returns false for any other statement. */
  #noteSavepoint(statement: string): boolean {
    const [, sets, releases, name] = SAVEPOINT.exec(statement.toLowerCase()) ?? [];
    if (name === undefined) return false;
    if (sets) this.savepointSet(name);
    else if (releases) this.#savepoints.length = Math.max(0, this.#indexOf(name));
    else this.rolledBackTo(name);
    return true;
  }

  #doubt(): void {
    if (!this.isVerified) this.#status = 'doubtful';
  }

  async #askForLevel(): Promise<void> {
    const statement = this.#session && SHOW_LEVEL[this.#session.dialect];
    if (statement) this.#level = JSON.stringify(await read(this.#session, statement, []));
  }
}

async function canCommit(session: SqlSession): Promise<boolean> {
  try {
    // After a failed statement, PostgreSQL refuses all others.
    if (session.dialect === 'postgres') await session.run('SELECT 1', [], true);
    return (await probeOf(session)?.isOpen()) ?? true;
  } catch (error) {
    // After any other error, the commit itself shows the outcome.
    return !hasCode(error, IN_FAILED_TRANSACTION);
  }
}

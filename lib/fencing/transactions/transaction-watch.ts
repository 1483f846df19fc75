import { isPromise } from 'node:util/types';
import { ignoringErrors } from '../../common/passive-reading.js';
import {
  isWrite,
  Keeper,
  type Access,
  type ObservedKeeper,
  type Snapshot,
  type Use,
} from '../../locks/keeping/keeper.js';
import { currentUnits } from '../../locks/units/unit.js';
import { hasCode, IN_FAILED_TRANSACTION, ROLLBACKS } from '../database-errors.js';
import type { SqlDialect, SqlSession } from '../sql-session.js';
import { after, before, type Interceptor } from './interceptors.js';
import { IsolationLevel } from './isolation-level.js';
import { probeOf } from './server-status.js';
import { accessesOf } from './statement-access.js';
import { kindOf, splitStatements, textOf } from './statement-kinds.js';

/** A transaction of any database library. */
export type ObservedTransaction = ObservedKeeper<TransactionWatch>;

const SAVEPOINT =
  /^(?:(savepoint|save\s+transaction)|(release)(?:\s+savepoint)?|rollback\s+(?:(?:work\s+|transaction\s+)?to(?:\s+savepoint)?|transaction))\s+["`]?([^\s"`]+)/i;
const ROLLBACK = /^(?:rollback|abort|prepare)\b/i;

/** The changes that a library sends only at the commit. */
export interface UnsentChanges {
  /** Returns what the library has now. */
  read(): Use;
  /** Returns a function that tells later whether code has added to them. */
  watch(): () => Use;
}

/** What happens to one transaction of the application, from the first locked call in it until its end. */
export class TransactionWatch extends Keeper implements Snapshot {
  readonly #session: SqlSession | undefined;
  readonly #savepoints: { readonly name: unknown; readonly workCount: number }[] = [];
  readonly #level: IsolationLevel;
  /** Undefined if nothing shows its statements. */
  #uses: number | undefined;
  #writes = 0;
  #isUnused = false;
  #unsent: UnsentChanges | undefined;
  /** `doubtful` after a statement that may have rolled it back. With `verified`, other code finds that out. */
  #status: 'open' | 'doubtful' | 'verified' = 'open';

  /** @param level the isolation level in the options of the transaction, in the spelling of its library */
  constructor(openSession?: () => SqlSession, level?: unknown) {
    super();
    // It throws for a database whose statements are unknown, such as SQL Server.
    this.#session = openSession && ignoringErrors(openSession);
    this.#level = new IsolationLevel(this.#session, level);
  }

  override get snapshot(): Snapshot {
    return this;
  }

  override get showsUse(): boolean {
    return this.#uses !== undefined;
  }

  get hasSnapshot(): boolean {
    return this.#level.hasSnapshot;
  }

  get isUnused(): boolean {
    return this.#isUnused && this.showsUse;
  }

  get dialect(): SqlDialect | undefined {
    return this.#session?.dialect;
  }

  get isVerified(): boolean {
    return this.#status === 'verified';
  }

  findLevel(): Promise<void> {
    return this.#level.find();
  }

  /** Any statement leaves a doubt, because a queue can send one of the work in the async context of its caller. */
  override watchUse(): () => Use {
    const uses = this.#uses;
    return () => {
      const unsent = this.#unsent?.read() ?? 'unused';
      return unsent === 'written' || (uses !== undefined && uses === this.#uses) ? unsent : 'unknown';
    };
  }

  override watchChanges(): () => Use {
    if (!this.#unsent) return super.watchChanges();
    const [readChanges, writes] = [this.#unsent.watch(), this.#writes];
    return () => {
      const changes = readChanges();
      // A flush by other code can have sent them.
      return changes === 'unused' && writes !== this.#writes ? 'unknown' : changes;
    };
  }

  /** For a new watch whose transaction has sent no statement yet. */
  hasJustBegun(): void {
    this.#isUnused = true;
  }

  statementsAreShown(): void {
    this.#uses ??= 0;
  }

  delaysChanges(unsent: UnsentChanges): void {
    this.#unsent = unsent;
  }

  /** Other code will report a rollback that the library hides. */
  verified(): void {
    this.#status = 'verified';
  }

  hasBegunWith(level: unknown): void {
    this.#level.hasBegunWith(level);
  }

  /** For a method that uses the transaction without showing a statement. Throws like `noteAccess`. */
  using(access: Access): Interceptor {
    return before(() => this.noteAccess(access));
  }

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

  /**
   * Call this before a statement is sent.
   * @throws LockOptionsError if the running work must not use the transaction in this way
   */
  noteAccess(access: Access): void {
    for (const { keeperUser } of currentUnits()) keeperUser?.used(this, access);
    if (access !== 'none') this.#isUnused = false;
    if (isWrite(access)) this.#writes++;
    if (this.#uses !== undefined) this.#uses++;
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
    if (statements.length === 0) this.noteAccess('other');
    for (const access of statements.flatMap((statement) => accessesOf(statement, dialect))) this.noteAccess(access);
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

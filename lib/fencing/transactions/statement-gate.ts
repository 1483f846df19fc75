import { AsyncLocalStorage } from 'node:async_hooks';
import { EventEmitter } from 'node:events';
import { LockOptionsError } from '../../common/errors.js';
import { hasCode, IN_FAILED_TRANSACTION, ROLLBACKS } from '../database-errors.js';
import type { SqlDialect } from '../sql-session.js';
import type { Failure } from './database.js';
import { before, replacingTransaction, type Interceptor } from './interceptors.js';
import { PatchCheck } from './patch-check.js';
import { statusOfConnection, statusOfResult, type Probe } from './server-status.js';
import { kindOf, textOf, type StatementKind } from './statement-kinds.js';
import type { TransactionWatch } from './transaction-watch.js';

export const ONLY_THE_GUARD_MAY_END = 'Only fencedTransaction may end this transaction';

const ignore = (): void => undefined;

/** What the work of `fencedTransaction` has got, by what the callback of one of its savepoints has got. */
export const transactionsOfSavepoints = new WeakMap<object, object>();

/** The turn in the queue of a gate that has started the running code. */
const turns = new AsyncLocalStorage<object>();

/**
 * Lets the statements of the work through unchanged, or refuses them if they would run without the claim: after the work
 * has ended, after it has tried to end the transaction, and after the server has ended it. Success never depends on
 * the gate, because the guard asks the database whether the transaction is still the same.
 */
export class StatementGate {
  /** Set once the transaction must not continue. Each further statement fails with its cause. */
  failure: Failure | { readonly reason: 'disconnected'; readonly cause: unknown } | undefined;
  /** The error of the last failed statement, if the library shows it. PostgreSQL doesn't repeat it for later ones. */
  lastError: unknown;
  #hasSeenStatement = false;
  /** Set when the gate closes. */
  #isWork: (() => boolean) | undefined;
  #finalCheck: string | undefined;
  #lastStatement: Promise<void> = Promise.resolve();
  #currentTurn: object | undefined;
  #runningStatements = 0;
  #connection: unknown;
  #tx: object | undefined;
  #watch: TransactionWatch | undefined;
  /** `doubtful` after a statement that may have ended the transaction, until the probe has asked the server. */
  #status: 'open' | 'doubtful' | 'probing' = 'open';

  constructor(
    readonly dialect: SqlDialect,
    private readonly probe?: Probe,
    readonly patches = new PatchCheck('', false),
  ) {}

  get isClosed(): boolean {
    return this.#isWork !== undefined;
  }

  get hasSeenStatement(): boolean {
    return this.#hasSeenStatement;
  }

  get isIdle(): boolean {
    return this.#runningStatements === 0;
  }

  /** Makes the gate read the status of the transaction from this connection of the driver, if it has one. */
  watch(connection: unknown): void {
    this.#connection = connection;
  }

  /** @param tx what the work gets */
  routed(tx: object): void {
    this.#tx = tx;
  }

  /** For a library that shows its statements and savepoints only here. */
  reportTo(watch: TransactionWatch): void {
    this.#watch = watch;
    watch.statementsAreShown();
  }

  /**
   * For a method with which the library begins and ends a nested transaction, in statements of its own.
   * @param route returns what the callback gets
   */
  savepoint(route: (nested: any) => object): Interceptor {
    const routeAndNote = (nested: object): object => {
      const routed = route(nested);
      if (this.#tx) transactionsOfSavepoints.set(routed, this.#tx);
      return routed;
    };
    return async (call, args) => {
      this.check();
      // A watch that begins inside of the savepoint has no other work.
      const undo = this.#watch?.savepointBegun() ?? (() => this.#watch?.rolledBackTo(undefined));
      try {
        return await replacingTransaction(routeAndNote)(call, args);
      } catch (error) {
        undo();
        throw error;
      }
    };
  }

  /**
   * Resolves when no accepted statement waits for its turn.
   * @param finalCheck the statement that the guard still sends. `isWork` can mistake it for one of the work, because the
   * promises of Sequelize 5 run their callbacks in the async context of other code.
   */
  close(isWork: () => boolean, finalCheck?: string): Promise<void> {
    this.#finalCheck = finalCheck;
    this.#isWork = isWork;
    return this.#lastStatement;
  }

  /** Throws if the statement must not be sent. */
  check(statement?: unknown): StatementKind {
    if (statement !== undefined) this.#hasSeenStatement = true;
    if (this.isClosed) {
      const remedy =
        'this statement was not sent, because no claim would protect it. Await all statements in the work of `fencedTransaction`.';
      throw new LockOptionsError('transaction', 'after the end of its work', remedy);
    }
    const kind = kindOf(textOf(statement), this.dialect);
    if (kind === 'ending') this.#noteEnding();
    this.#requireOpen();
    this.#watch?.noteStatement(textOf(statement));
    return kind;
  }

  /** Sends a statement with `run`, or rejects if it must not be sent. */
  async send(statement: unknown, run: () => unknown): Promise<unknown> {
    // The probe and the hooks of a library send statements while the current turn waits for them.
    const isInTurn = this.#currentTurn !== undefined && turns.getStore() === this.#currentTurn;
    if (this.#status === 'probing' && (isInTurn || this.probe!.statements.includes(textOf(statement)))) return run();
    const kind = this.check(statement);
    if (this.dialect === 'postgres' || isInTurn) return this.#run(kind, run);
    // After some errors, MySQL and SQLite commit each statement at once, also those that the driver has queued. So they
    // queue here.
    const result = this.#lastStatement.then(() => this.#takeTurn(kind, run));
    this.#lastStatement = result.then(ignore, ignore);
    return result;
  }

  noteError(error: unknown): void {
    if (!hasCode(error, IN_FAILED_TRANSACTION)) this.lastError = error;
    if (this.dialect === 'mysql' && hasCode(error, ...ROLLBACKS)) {
      this.failure ??= { reason: 'rolled-back', cause: error };
    }
  }

  /** For a method that takes a statement, and throws its errors. */
  readonly synchronous: Interceptor = before((statement) => this.check(statement));

  /** For a method that takes a statement, and returns a promise or calls its last argument. */
  readonly asynchronous: Interceptor = (call, args) =>
    typeof args.at(-1) === 'function' ? this.#sendWithCallback(call, args) : this.send(args[0], () => call(args));

  /** For a method that ends the transaction. */
  readonly ending: Interceptor = async () => {
    if (!this.isClosed) this.#noteEnding();
    this.check();
  };

  /** For a method that the library needs after the work too: for its hooks, its commit and its rollback. */
  shared(interceptor: Interceptor): Interceptor {
    return (call, args) => {
      const isAllowed = this.#isWork && (!this.#isWork() || textOf(args[0]) === this.#finalCheck);
      return isAllowed ? call(args) : interceptor(call, args);
    };
  }

  #noteEnding(): void {
    this.failure ??= { reason: 'ended', cause: new Error(`${ONLY_THE_GUARD_MAY_END}.`) };
  }

  #readStatus(): void {
    if (statusOfConnection(this.#connection) === false) this.#noteEnding();
  }

  #requireOpen(): void {
    this.#readStatus();
    if (this.failure) throw this.failure.cause;
  }

  async #takeTurn(kind: StatementKind, run: () => unknown): Promise<unknown> {
    const turn = (this.#currentTurn = {});
    try {
      const needsProbe = this.#status === 'doubtful' && !this.failure && kind !== 'diagnostic';
      if (needsProbe) await turns.run(turn, () => this.#askServer());
      return await turns.run(turn, () => this.#run(kind, run));
    } finally {
      this.#currentTurn = undefined;
    }
  }

  async #askServer(): Promise<void> {
    this.#status = 'probing';
    try {
      if (!(await this.probe!.isOpen())) this.#noteEnding();
      this.#status = 'open';
    } catch (error) {
      this.#status = 'doubtful';
      throw error;
    }
  }

  async #run(kind: StatementKind, run: () => unknown): Promise<unknown> {
    this.#requireOpen();
    this.#runningStatements++;
    try {
      const result = await run();
      // A proxy can answer a statement itself, with a wrong status. So the probe confirms an end.
      if (!(statusOfResult(result) ?? kind !== 'unknown')) this.#doubt();
      return result;
    } catch (error) {
      this.noteError(error);
      this.#doubt();
      throw error;
    } finally {
      this.#runningStatements--;
      this.#readStatus();
    }
  }

  #doubt(): void {
    if (this.probe && statusOfConnection(this.#connection) === undefined) this.#status = 'doubtful';
  }

  #sendWithCallback(call: (args: unknown[]) => unknown, args: any[]): unknown {
    const callback = args.at(-1);
    // Sequelize configures the emitter that mysql2 returns, which a statement lacks until its turn.
    let returned: unknown = new EventEmitter();
    let isAnswered = false;
    const run = (): Promise<unknown[]> =>
      new Promise((resolve, reject) => {
        function answer(this: unknown, error: Error | null, ...results: unknown[]): unknown {
          isAnswered = true;
          if (error) reject(error);
          else resolve(results);
          return callback.call(this, error, ...results);
        }
        returned = call([...args.slice(0, -1), answer]);
      });
    this.send(args[0], run).catch((error: unknown) => isAnswered || callback(error));
    return returned;
  }
}

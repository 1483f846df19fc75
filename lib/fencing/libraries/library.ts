import { LockOptionsError } from '../../common/errors.js';
import { MOCK_ADVICE, type Claim } from '../fence.js';
import { claimInSql } from '../sql-claim.js';
import type { Database, LibraryOptions } from '../transactions/database.js';
import { SqlGuard, type MarkedBy, type SqlGuardOptions } from '../transactions/sql-guard.js';
import type { StatementGate } from '../transactions/statement-gate.js';
import type { ObservedTransaction } from '../transactions/transaction-watch.js';

/** Returns the transaction that an object of any library stands for. */
export type ReadTransaction = (tx: object) => ObservedTransaction;

/** One kind of object that leads to the transactions of the application. */
export interface Source {
  /** They identify the object. One is not enough, because a payment service can have `getTransactionStatus` too. */
  readonly methods: readonly [string, string];
  /** As a provider, the object knows the transaction of the running code, as `@Transactional()` begins it. */
  readonly hasContext?: true;
  /** The object is a Proxy, so only its trap `has` may run before it is recognized. */
  readonly isProxy?: true;
  /**
   * Returns the transaction that the object stands for. Only its `watch` changes an object.
   * @param readInner does the same for an object of another library
   */
  readonly read?: (object: any, readInner: ReadTransaction) => ObservedTransaction | undefined;
  /** Wraps a provider, to see each transaction that it begins. */
  readonly attach?: (provider: any, readInner: ReadTransaction) => void;
}

/** All that the package knows about one ORM or driver. */
export interface Library {
  /** Whether the library has created this object. It looks at methods, because no library is a dependency. */
  recognizes(db: any): boolean;
  /** Claims in a transaction of the application, for `claimFence`. */
  claim(tx: any, claim: Claim): Promise<unknown>;
  /** Returns the object of that transaction, if `claimFence` gets another one. */
  unwrap?(tx: any): object;
  /** Prepares the main object of the library for `fencedTransaction`. */
  open(db: any): Database;
  /** Missing if locked calls see only the transactions that `fencedTransaction` begins. */
  readonly sources?: readonly Source[];
}

/**
 * Routes the statements of the work through the gate, and returns what the work gets.
 * @param atEnd takes a function to call when the library has committed or rolled back
 */
export type Route = (tx: any, gate: StatementGate, atEnd: (cleanUp: () => void) => void) => object;

/** Runs the work in a transaction that the library has begun. */
export type RunGuarded = (tx: any, route: Route, markedBy?: MarkedBy) => Promise<void>;

/** Has a `sessionOf` only if its guard needs another one than `claimFence`. */
export interface SqlDatabase extends Omit<Database, 'transaction'>, Partial<SqlGuardOptions> {
  transaction(run: RunGuarded, options: LibraryOptions): PromiseLike<unknown>;
}

interface SqlLibrary extends Omit<Library, 'claim' | 'open'>, Pick<SqlGuardOptions, 'sessionOf'> {
  readonly open: (db: any) => SqlDatabase;
}

/** All libraries for SQL databases claim with the same statements, and have the same guard. */
export function sqlLibrary({ sessionOf, open, ...library }: SqlLibrary): Library {
  const claim: Library['claim'] = (tx, given) => claimInSql(sessionOf(tx), given);
  return { ...library, claim, open: (db) => withGuard({ sessionOf, ...open(db) }) };
}

function withGuard(database: SqlDatabase & SqlGuardOptions): Database {
  const handle = database.pool ?? database.handle;
  const transaction: Database['transaction'] = async (run, options) => {
    const cleanUps: (() => void)[] = [];
    const atEnd = (cleanUp: () => void): void => void cleanUps.push(cleanUp);
    const runGuarded: RunGuarded = (tx, route, markedBy) =>
      run(new SqlGuard(tx, handle, database, (gate) => route(tx, gate, atEnd), markedBy));
    try {
      await database.transaction(runGuarded, options);
    } finally {
      for (const cleanUp of cleanUps) cleanUp();
    }
  };
  return { ...database, transaction };
}

const ISOLATION_LEVEL = /^(?:READ (?:UN)?COMMITTED|REPEATABLE READ|SERIALIZABLE)$/i;

/** Returns undefined for no options, because some libraries treat an empty object differently. */
export function ifAny(options: LibraryOptions): LibraryOptions | undefined {
  return Object.values(options).some((value) => value !== undefined) ? options : undefined;
}

/** For a library that takes no object with options, and so could not apply other ones. */
export function allowOnly(options: LibraryOptions, ...allowed: string[]): LibraryOptions {
  const other = Object.keys(options).find((name) => options[name] !== undefined && !allowed.includes(name));
  if (other === undefined) return options;
  const names = ['schema', 'join', ...allowed].map((name) => `\`${name}\``).join(', ');
  throw new LockOptionsError('option', other, `with this library, \`fencedTransaction\` takes only ${names}.`);
}

/** For options with which the library would not begin and commit a transaction of its own. */
export function refuseOptions(options: LibraryOptions, ...refused: string[]): LibraryOptions {
  const name = refused.find((each) => options[each] !== undefined);
  if (name === undefined) return options;
  const remedy = '`fencedTransaction` must begin and commit the transaction itself, so remove this option.';
  throw new LockOptionsError('option', name, remedy);
}

/** Returns the words for the statement that begins a transaction of a driver, if the call has an isolation level. */
export function isolationClause(options: LibraryOptions): string | undefined {
  const level: unknown = allowOnly(options, 'isolationLevel')['isolationLevel'];
  if (level === undefined) return undefined;
  if (typeof level === 'string' && ISOLATION_LEVEL.test(level)) return `ISOLATION LEVEL ${level}`;
  throw new LockOptionsError('isolationLevel', level, "give 'READ COMMITTED', 'REPEATABLE READ' or 'SERIALIZABLE'.");
}

/** The error of `fencedTransaction` for an object with which it can't begin a transaction. */
export function unsupportedDatabase(db: unknown, problem = ''): LockOptionsError {
  const remedy =
    'give a pool of pg or mysql2, a database of better-sqlite3, or the main object of TypeORM, Prisma, Knex, Drizzle, Kysely, Sequelize, MikroORM, postgres.js or Mongoose. ' +
    `In a transaction that you have begun, also with another library, call \`claimFence\` first instead. ${MOCK_ADVICE}`;
  return new LockOptionsError('pool', db, problem + remedy);
}

/**
 * A call through the provider itself would use up the answer of a spy, and have a span of its own. The method can still
 * call others on the provider, and then `@nestjs/observe` records a span.
 */
export function callUnseen(provider: object, name: string, ...args: unknown[]): any {
  return Object.getPrototypeOf(provider)[name].apply(provider, args);
}

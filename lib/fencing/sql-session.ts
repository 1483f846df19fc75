import { LockOptionsError } from '../common/errors.js';
import { hasMethods } from './fence.js';

/** The SQL databases that guarded writes support. */
export type SqlDialect = 'postgres' | 'mysql' | 'mariadb' | 'sqlite';

/** A client of pg, PGlite, mysql2 or TypeORM, or an adapter for another library (see docs/guarded-writes.md). */
export interface SqlClient {
  query(sql: string, params: any[]): PromiseLike<unknown>;
}

/** A database of better-sqlite3, or another one with the same methods. */
export interface SqliteDatabase {
  prepare(sql: string): any;
  exec(sql: string): unknown;
}

/** A transaction of pg, PGlite, mysql2, better-sqlite3, TypeORM, Prisma, Knex, Drizzle, Kysely, Sequelize, MikroORM or postgres.js. */
export type SqlTransaction =
  | SqlClient
  | (SqlClient & { readonly dialect: SqlDialect })
  | SqliteDatabase
  | { readonly $queryRawUnsafe: unknown }
  | { readonly executeQuery: unknown }
  | { readonly getPlatform: unknown }
  | { readonly unsafe: unknown }
  | { readonly rollback: unknown };

/** Runs statements in the transaction of any library. Each parameter is a `?`. */
export interface SqlSession {
  readonly dialect: SqlDialect;
  /** The schema in which the library keeps the tables of the application, if it is configured with one. */
  readonly schema?: string | undefined;
  /** The library has begun no transaction, but the application may have sent `BEGIN` itself. */
  readonly mayLackTransaction?: boolean;
  /** `reads` says whether the statement returns rows, because some libraries have a method for each kind. */
  run(sql: string, params: unknown[], reads: boolean): unknown;
}

/** Recognizes libraries by their methods, because none of them is a dependency. */
export function toSession(db: any): SqlSession {
  if (hasMethods(db, 'query')) return fromQueryMethod(db);
  if (hasMethods(db, '$queryRawUnsafe')) return fromPrisma(db);
  if (hasMethods(db, 'raw', 'queryBuilder')) return fromKnex(db);
  if (hasMethods(db, 'executeQuery', 'selectFrom')) return fromKysely(db);
  if (hasMethods(db, 'getPlatform', 'execute')) return fromMikroOrm(db);
  if (hasMethods(db, 'unsafe', 'json')) return fromPostgresJs(db);
  if (hasMethods(db?.dialect, 'sqlToQuery')) return fromDrizzle(db);
  if (hasMethods(db?.sequelize, 'getDialect')) return fromSequelize(db);
  if (hasMethods(db, 'prepare', 'exec')) return fromSqlite(db);
  const remedy =
    'give an object with `query(sql, params)`, or a transaction of Prisma, Knex, Drizzle, Kysely, Sequelize, MikroORM or postgres.js. ' +
    'For MongoDB, give `{ db, session }` (see docs/guarded-writes.md).';
  throw new LockOptionsError('db', db, remedy);
}

function fromQueryMethod(db: any): SqlSession {
  requireTransaction(!hasMethods(db, 'getDialect', 'getQueryInterface'), 'sequelize.transaction()');
  if (hasMethods(db, 'escapeId')) {
    requireTransaction(!hasMethods(db, 'getConnection'), 'fencedTransaction()');
    const connection = hasMethods(db, 'promise') ? db.promise() : db;
    return { dialect: 'mysql', run: (sql, params) => connection.query(sql, params) };
  }
  const dataSource = dataSourceOf(db);
  if (dataSource) return fromTypeOrm(db, dataSource);
  const dialect = dialectOf(typeof db.dialect === 'string' ? db.dialect : 'postgres');
  if ('idleCount' in db) objectToPool(db, dialect);
  return { dialect, run: (sql, params) => db.query(forDriver(dialect, sql), params) };
}

/** Returns the `DataSource` of any object of TypeORM. */
export function dataSourceOf(db: any): any {
  return [db, db.dataSource, db.connection, db.manager?.connection].find((each) => each?.driver?.options?.type);
}

/** With typeorm-transactional, the manager of the data source is that of the current transaction, and all others use it. */
export function queryRunnerOf(db: any, dataSource: any): any {
  return (db.manager ?? db).queryRunner ?? dataSource.manager?.queryRunner;
}

function fromTypeOrm(db: any, dataSource: any): SqlSession {
  const { options, databaseConnection } = dataSource.driver;
  const dialect = dialectOf(options.type);
  const runner = queryRunnerOf(db, dataSource);
  if (!runner) objectToPool(db, dialect);
  const mayLackTransaction = runner !== undefined && !runner.isTransactionActive;
  if (mayLackTransaction && dialect === 'sqlite') {
    requireTransaction(databaseConnection?.inTransaction, 'dataSource.transaction()');
  }
  return {
    dialect,
    schema: options.schema,
    mayLackTransaction,
    run: (sql, params) => db.query(forDriver(dialect, sql), params),
  };
}

const poolsWithWarning = new WeakSet<object>();

/** Earlier releases accept a pool of PostgreSQL, so it is not refused. */
function objectToPool(pool: object, dialect: SqlDialect): void {
  requireTransaction(dialect === 'postgres', 'dataSource.transaction()');
  if (poolsWithWarning.has(pool)) return;
  poolsWithWarning.add(pool);
  process.emitWarning(
    'claimFence() was called without a transaction, so it does not protect the statements after it. Use `fencedTransaction()`, or the manager of `dataSource.transaction()`.',
    'LockOptionsWarning',
  );
}

function fromPrisma(tx: any): SqlSession {
  requireTransaction(!hasMethods(tx, '$connect'), 'prisma.$transaction()');
  const dialect = dialectOf(tx._activeProvider);
  return {
    dialect,
    schema: tx._engineConfig?.adapter?.options?.schema,
    run: (sql, params, reads) =>
      tx[reads ? '$queryRawUnsafe' : '$executeRawUnsafe'](forDriver(dialect, sql), ...params),
  };
}

function fromKnex(trx: any): SqlSession {
  requireTransaction(trx.isTransaction, 'knex.transaction()');
  return { dialect: dialectOf(trx.client?.dialect), run: (sql, params) => trx.raw(sql, params) };
}

function fromKysely(trx: any): SqlSession {
  requireTransaction(trx.isTransaction, 'db.transaction().execute()');
  const plain = trx.withoutPlugins();
  const dialect = dialectOfSyntax(plain.selectFrom('t').selectAll().where('c', '=', 1).compile().sql);
  const run = (text: string, parameters: unknown[]): unknown => {
    const sql = forDriver(dialect, text);
    const query = { kind: 'RawNode', sqlFragments: [sql], parameters: [] };
    return plain.executeQuery({ sql, parameters, query, queryId: { queryId: 'claimFence' } });
  };
  // `withSchema()` is a plugin, which adds the schema to each table.
  const [table] = trx.selectFrom('t').selectAll().compile().query.from.froms;
  return { dialect, schema: table.table?.schema?.name, run };
}

function fromPostgresJs(sql: any): SqlSession {
  requireTransaction(hasMethods(sql, 'savepoint') || hasMethods(sql, 'release'), 'sql.begin()');
  return {
    dialect: 'postgres',
    // A reserved connection has no `savepoint()`.
    mayLackTransaction: !hasMethods(sql, 'savepoint'),
    // `values()` returns arrays, so that a transformation of column names has no effect.
    run: (text, params) => sql.unsafe(numberParameters(text), params).values(),
  };
}

function fromMikroOrm(em: any): SqlSession {
  requireTransaction(em.isInTransaction(), 'em.transactional()');
  return {
    dialect: dialectOf(em.getConnection().getKnex?.().client.dialect ?? em.getPlatform().constructor.name),
    schema: em.schema ?? em.config.get('schema'),
    run: (sql, params, reads) => em.execute(sql, params, reads ? 'all' : 'run'),
  };
}

function fromDrizzle(tx: any): SqlSession {
  if (tx.resultKind === 'sync') {
    const remedy =
      "a synchronous transaction can't await the claim. Use `fencedTransaction(db, lock, work)` instead of `db.transaction()`.";
    throw new LockOptionsError('db', tx, remedy);
  }
  requireTransaction(hasMethods(tx, 'rollback'), 'db.transaction()');
  const dialect = dialectOfSyntax(`${tx.dialect.escapeName('c')} = ${tx.dialect.escapeParam(0)}`);
  const run = (sql: string, params: unknown[], reads: boolean): unknown => {
    const query = { getSQL: () => ({ toQuery: () => ({ sql: forDriver(dialect, sql), params }) }) };
    return dialect === 'sqlite' ? tx[reads ? 'all' : 'run'](query) : tx.execute(query);
  };
  return { dialect, run };
}

function fromSequelize(transaction: any): SqlSession {
  requireTransaction(hasMethods(transaction, 'rollback'), 'sequelize.transaction()');
  const { sequelize } = transaction;
  return {
    dialect: dialectOf(sequelize.getDialect()),
    schema: sequelize.options.define?.schema ?? sequelize.options.schema,
    run: (sql, params, reads) => {
      // With `bind`, the statement is prepared, which MySQL can't do with all statements.
      const bind = params.length > 0 ? { bind: params } : {};
      return sequelize.query(numberParameters(sql), { ...bind, transaction, type: reads ? 'SELECT' : 'RAW' });
    },
  };
}

function fromSqlite(db: any): SqlSession {
  requireTransaction(db.inTransaction ?? db.isTransaction ?? true, 'fencedTransaction()');
  return { dialect: 'sqlite', run: (sql, params, reads) => db.prepare(sql)[reads ? 'all' : 'run'](...params) };
}

export function requireTransaction(isTransaction: unknown, begin: string): void {
  if (isTransaction) return;
  const remedy = `the claim would not protect the statements after it. Use the transaction of \`${begin}\`.`;
  throw new LockOptionsError('db', 'without a transaction', remedy);
}

/** Each library has its own names for the databases. */
export function dialectOf(name: unknown): SqlDialect {
  if (/postgres|cockroach|pglite|^pg$/i.test(String(name))) return 'postgres';
  if (/mysql|mariadb/i.test(String(name))) return 'mysql';
  if (/sqlite|libsql|sqljs/i.test(String(name))) return 'sqlite';
  const remedy = 'use PostgreSQL, MySQL, MariaDB or SQLite, or see docs/guarded-writes.md for MongoDB and others.';
  throw new LockOptionsError('database', name, remedy);
}

/** Some libraries name their database only in class names, which a minifier changes. */
function dialectOfSyntax(comparison: string): SqlDialect {
  if (comparison.endsWith('"c" = $1')) return 'postgres';
  if (comparison.endsWith('`c` = ?')) return 'mysql';
  return dialectOf(comparison.endsWith('"c" = ?') ? 'sqlite' : 'of an unknown kind');
}

function forDriver(dialect: SqlDialect, sql: string): string {
  return dialect === 'postgres' ? numberParameters(sql) : sql;
}

function numberParameters(sql: string): string {
  let count = 0;
  return sql.replaceAll('?', () => `$${++count}`);
}

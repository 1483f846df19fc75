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

/** A transaction of pg, PGlite, mysql2, better-sqlite3, TypeORM, Prisma, Knex, Drizzle, Kysely, Sequelize or MikroORM. */
export type SqlTransaction =
  | SqlClient
  | (SqlClient & { readonly dialect: SqlDialect })
  | SqliteDatabase
  | { readonly $queryRawUnsafe: unknown }
  | { readonly executeQuery: unknown }
  | { readonly getPlatform: unknown }
  | { readonly rollback: unknown };

/** Runs statements in the transaction of any library. Each parameter is a `?`. */
export interface SqlSession {
  readonly dialect: SqlDialect;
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
  if (hasMethods(db?.dialect, 'sqlToQuery')) return fromDrizzle(db);
  if (hasMethods(db?.sequelize, 'getDialect')) return fromSequelize(db);
  if (hasMethods(db, 'prepare', 'exec')) return fromSqlite(db);
  const remedy =
    'give an object with `query(sql, params)`, or a transaction of Prisma, Knex, Drizzle, Kysely, Sequelize or MikroORM. ' +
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
  const typeOrmDriver = db.driver ?? db.dataSource?.driver ?? db.connection?.driver ?? db.manager?.connection?.driver;
  const dialect = dialectOf(typeOrmDriver?.options?.type ?? (typeof db.dialect === 'string' ? db.dialect : 'postgres'));
  const isPool = typeOrmDriver ? !(db.manager ?? db).queryRunner : 'idleCount' in db;
  if (isPool && dialect === 'postgres') warnOfPool(db);
  else requireTransaction(!isPool, 'dataSource.transaction()');
  return { dialect, run: (sql, params) => db.query(forDriver(dialect, sql), params) };
}

const poolsWithWarning = new WeakSet<object>();

/** Earlier releases accept a pool of PostgreSQL, so it is not refused. */
function warnOfPool(pool: object): void {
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
  return { dialect, run };
}

function fromMikroOrm(em: any): SqlSession {
  requireTransaction(em.isInTransaction(), 'em.transactional()');
  return {
    dialect: dialectOf(em.getConnection().getKnex?.().client.dialect ?? em.getPlatform().constructor.name),
    run: (sql, params, reads) => em.execute(sql, params, reads ? 'all' : 'run'),
  };
}

function fromDrizzle(tx: any): SqlSession {
  if (tx.resultKind === 'sync') {
    const remedy =
      "a synchronous transaction can't await the claim. Use `fencedTransaction(db.$client, fence, work)` instead of `db.transaction()`.";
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
    run: (sql, bind, reads) =>
      sequelize.query(numberParameters(sql), { bind, transaction, type: reads ? 'SELECT' : 'RAW' }),
  };
}

function fromSqlite(db: any): SqlSession {
  requireTransaction(db.inTransaction ?? db.isTransaction ?? true, 'fencedTransaction()');
  return { dialect: 'sqlite', run: (sql, params, reads) => db.prepare(sql)[reads ? 'all' : 'run'](...params) };
}

function requireTransaction(isTransaction: unknown, begin: string): void {
  if (isTransaction) return;
  const remedy = `the claim would not protect the statements after it. Use the transaction of \`${begin}\`.`;
  throw new LockOptionsError('db', 'without a transaction', remedy);
}

/** Each library has its own names for the databases. */
function dialectOf(name: unknown): SqlDialect {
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

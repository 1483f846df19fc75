import { LockOptionsError } from '../../common/errors.js';
import { hasMethods } from '../fence.js';
import { toSession, type SqlClient, type SqliteDatabase } from '../sql-session.js';
import { FailedCommit, type Database } from './database.js';
import { MysqlGuard } from './mysql-guard.js';
import { SqlGuard } from './sql-guard.js';

/** A connection from a pool of pg. */
export interface PooledClient extends SqlClient {
  query(sql: string, params?: any[]): Promise<any>;
  /** Returns the connection to the pool, or closes it if `destroy` is true. */
  release(destroy?: boolean): void;
  on?(event: 'error', listener: (error: Error) => void): unknown;
  off?(event: 'error', listener: (error: Error) => void): unknown;
}

/** A pool of pg, or another pool with the same `connect()`. */
export type SqlPool<Client extends PooledClient = PooledClient> =
  { connect: { (): Promise<Client>; (callback: any): any } } | { connect(): Promise<Client> };

/** A connection from a pool of `mysql2/promise`. */
export interface MysqlConnection {
  query(sql: string, params?: any[]): Promise<any>;
  release(): void;
  destroy(): void;
}

/** A pool of `mysql2/promise`. */
export interface MysqlPool<Connection extends MysqlConnection = MysqlConnection> {
  getConnection(): Promise<Connection>;
}

export const SUPPORTED_DATABASES =
  'give a pool of pg or mysql2, a database of better-sqlite3, or the main object of TypeORM, Prisma, Knex, Drizzle, Kysely, Sequelize, MikroORM, postgres.js or Mongoose. ' +
  'With other libraries, call `claimFence` at the start of their transaction.';

export function fromPostgresPool(pool: SqlPool): Database {
  return {
    handle: pool,
    transaction: (run) => postgresTransaction(pool, run),
    guard: (client) => new SqlGuard(toSession(client), pool, { statements: [[client, 'query']] }),
  };
}

async function postgresTransaction(pool: SqlPool, run: (tx: PooledClient) => Promise<void>): Promise<void> {
  const client = await pool.connect();
  if (!hasMethods(client, 'release')) {
    throw new LockOptionsError('pool', pool, `its connections have no \`release()\`: ${SUPPORTED_DATABASES}`);
  }
  // If the connection fails between two queries, pg emits an error event, which would end the process without a
  // listener. The next query rejects.
  client.on?.('error', ignore);
  let isReusable = true;
  try {
    await client.query('BEGIN');
    await run(client);
    const result = (await client.query('COMMIT')) as { command?: unknown } | undefined;
    if (result?.command === 'ROLLBACK') throw new FailedCommit({ reason: 'rolled-back' });
  } catch (error) {
    await client.query('ROLLBACK').catch(() => (isReusable = false));
    throw error;
  } finally {
    client.off?.('error', ignore);
    client.release(!isReusable);
  }
}

const ignore = (): void => undefined;

export function fromMysqlPool(pool: any): Database {
  return {
    handle: pool.pool ?? pool,
    transaction: (run) => mysqlTransaction(hasMethods(pool, 'promise') ? pool.promise() : pool, run),
    guard: (connection: MysqlConnection) =>
      new MysqlGuard({ dialect: 'mysql', run: (sql, params) => connection.query(sql, params) }, pool, {
        statements: [[connection, 'query', 'execute']],
        endings: [connection, 'beginTransaction', 'commit', 'rollback'],
      }),
  };
}

async function mysqlTransaction(pool: MysqlPool, run: (tx: MysqlConnection) => Promise<void>): Promise<void> {
  const connection = await pool.getConnection();
  let isReusable = true;
  try {
    await connection.query('START TRANSACTION');
    await run(connection);
    await connection.query('COMMIT');
  } catch (error) {
    await connection.query('ROLLBACK').catch(() => (isReusable = false));
    throw error;
  } finally {
    if (isReusable) connection.release();
    else connection.destroy();
  }
}

/** @param tx what the work gets: `db`, or an object that sends its statements to `db` */
export function fromSqlite(db: SqliteDatabase, tx: object = db): Database {
  return {
    handle: tx,
    pool: db,
    isSingleConnection: true,
    transaction: (run) => sqliteTransaction(db, () => run(tx)),
    guard: () => new SqlGuard(toSession(db), db, { statements: [[db, 'prepare', 'exec']] }),
  };
}

async function sqliteTransaction(db: SqliteDatabase, run: () => Promise<void>): Promise<void> {
  db.exec('BEGIN IMMEDIATE');
  try {
    await run();
    db.exec('COMMIT');
  } catch (error) {
    try {
      db.exec('ROLLBACK');
    } catch {
      // After some errors, SQLite has already rolled back.
    }
    throw error;
  }
}

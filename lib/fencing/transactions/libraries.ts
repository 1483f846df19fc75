import { LockOptionsError } from '../../common/errors.js';
import { hasMethods } from '../fence.js';
import { dataSourceOf, dialectOf, queryRunnerOf, toSession } from '../sql-session.js';
import type { Database } from './database.js';
import { fromMysqlPool, fromPostgresPool, fromSqlite, SUPPORTED_DATABASES } from './drivers.js';
import { outletsOfKnex, stopAtDeadlock } from './knex.js';
import { fromMikroOrm } from './mikro-orm.js';
import { fromMongoose } from './mongoose.js';
import { MysqlGuard } from './mysql-guard.js';
import { fromPrisma } from './prisma.js';
import { SqlGuard } from './sql-guard.js';
import type { Outlets } from './statement-filter.js';

/** Recognizes libraries by their methods, because none of them is a dependency. */
export function toDatabase(db: any): Database {
  if (hasMethods(db, '$queryRawUnsafe')) return fromPrisma(db);
  if (hasMethods(db, 'transaction', 'getRepository')) return fromTypeOrm(db);
  if (hasMethods(db, 'findOneBy') && hasMethods(db.manager, 'transaction')) throw notTheDataSource();
  if (hasMethods(db, 'raw', 'queryBuilder')) return fromKnex(db);
  if (hasMethods(db, 'executeQuery', 'selectFrom')) return fromKysely(db);
  if (hasMethods(db?.dialect, 'sqlToQuery')) return fromDrizzle(db);
  if (hasMethods(db, 'getDialect', 'getQueryInterface')) return fromSequelize(db);
  if (hasMethods(db, 'unsafe', 'json')) return fromPostgresJs(db);
  if (hasMethods(db?.em ?? db, 'transactional', 'execute')) return fromMikroOrm(db.em ?? db);
  if (hasMethods(db?.connection ?? db, 'transaction', 'startSession')) return fromMongoose(db.connection ?? db);
  if (hasMethods(db, 'getConnection', 'escapeId')) return fromMysqlPool(db);
  if (hasMethods(db, 'prepare', 'exec')) return fromSqlite(db);
  if (hasMethods(db, 'transaction', 'query', 'exec')) return fromPglite(db);
  if (hasMethods(db, 'connect')) return fromPostgresPool(db);
  throw new LockOptionsError('pool', db, SUPPORTED_DATABASES);
}

function notTheDataSource(): LockOptionsError {
  const remedy =
    'give the `DataSource`, which you can inject, or `repository.manager`. The work gets an `EntityManager`: ' +
    'use `manager.getRepository(…)` or `manager.withRepository(repository)` there, because an injected repository works outside of the transaction.';
  return new LockOptionsError('db', 'of the type Repository', remedy);
}

interface Traits {
  /** Whether the library meets the conditions of `MysqlGuard`. */
  readonly mayChangeSession: boolean;
  readonly outlets: (tx: any) => Outlets;
}

/** Returns the parts that are equal for all libraries with a method `transaction(callback)`. */
function withCallback(db: any, { mayChangeSession, outlets }: Traits): Database {
  return {
    handle: db,
    transaction: (run) => db.transaction(run),
    guard(tx) {
      const session = toSession(tx);
      return new (session.dialect === 'mysql' && mayChangeSession ? MysqlGuard : SqlGuard)(session, db, outlets(tx));
    },
  };
}

function fromTypeOrm(db: any): Database {
  const dataSource = dataSourceOf(db);
  const hasCommitHook = dataSource.subscribers.some((each: unknown) => hasMethods(each, 'beforeTransactionCommit'));
  const common = withCallback(dataSource, {
    mayChangeSession: !hasCommitHook,
    outlets: (manager) => ({ statements: [[manager.queryRunner, 'query']] }),
  });
  if (dialectOf(dataSource.driver.options.type) !== 'sqlite') {
    return {
      ...common,
      isInTransaction: () => queryRunnerOf(db, dataSource)?.isTransactionActive,
      transaction: (run) => db.transaction(run),
    };
  }
  // With SQLite, all transactions share one query runner, and a second transaction is only a savepoint in the first.
  const runner = dataSource.createQueryRunner();
  const beginIfEnded = async (error: unknown): Promise<never> => {
    // If its `ROLLBACK` finds no transaction, the runner treats all later transactions as nested ones.
    if (runner.isTransactionActive && dataSource.driver.databaseConnection.inTransaction === false)
      await runner.query('BEGIN');
    throw error;
  };
  return {
    ...common,
    isSingleConnection: true,
    isInTransaction: () => runner.isTransactionActive,
    transaction: (run) => db.transaction((tx: unknown) => run(tx).catch(beginIfEnded)),
  };
}

function fromKnex(knex: any): Database {
  return {
    ...withCallback(knex, { mayChangeSession: false, outlets: outletsOfKnex }),
    isInTransaction: () => knex.isTransaction,
    transaction: (run) =>
      knex.transaction((trx: unknown) => {
        stopAtDeadlock(trx);
        return run(trx);
      }),
  };
}

function fromKysely(db: any): Database {
  return {
    ...withCallback(db, {
      mayChangeSession: true,
      outlets: (trx) => ({ statements: [[trx.getExecutor(), 'executeQuery']] }),
    }),
    isInTransaction: () => db.isTransaction,
    transaction: (run) => db.transaction().execute(run),
  };
}

function fromDrizzle(db: any): Database {
  const client = db.$client;
  // A synchronous transaction would commit at the first `await`.
  if (db.resultKind === 'sync' && client) return fromSqlite(client, db);
  const isPgClient = hasMethods(client, 'escapeIdentifier');
  const isMysqlConnection = hasMethods(client, 'beginTransaction');
  return {
    ...withCallback(db, { mayChangeSession: true, outlets: outletsOfDrizzle }),
    pool: client?.pool ?? client,
    isSingleConnection: db.resultKind !== undefined || isPgClient || isMysqlConnection,
    isInTransaction: () => hasMethods(db, 'rollback'),
  };
}

/** Each driver has its own client, but all statements are prepared by the session. The client of pg shows their errors. */
function outletsOfDrizzle({ session }: any): Outlets {
  const client = hasMethods(session?.client, 'escapeIdentifier') ? session.client : undefined;
  return {
    statements: [
      [session, 'prepareQuery'],
      [client, 'query'],
    ],
  };
}

/** `commit()` and `rollback()` finish the transaction before they send their statement, and end its further queries. */
function outletsOfSequelize(transaction: any): Outlets {
  return {
    statements: [[transaction.connection, 'query', 'execute', 'all', 'run']],
    takesCallbacks: true,
    isFromCallback: () => !transaction.finished,
  };
}

function fromSequelize(sequelize: any): Database {
  return {
    // After a deadlock, Sequelize returns the connection at once, and refuses further queries of the transaction.
    ...withCallback(sequelize, { mayChangeSession: false, outlets: outletsOfSequelize }),
    isSingleConnection: dialectOf(sequelize.getDialect()) === 'sqlite',
  };
}

function fromPostgresJs(sql: any): Database {
  // The transaction is a template tag. The work calls it through a method, which the guard can replace.
  const tag = { send: (..._args: unknown[]): unknown => undefined };
  const withTag = (tx: any): unknown => {
    tag.send = (...args) => tx(...args);
    // With other arguments than a template, it builds a part of a statement, such as an identifier.
    return new Proxy(tx, { apply: (_tx, _self, args) => (args[0]?.raw ? tag.send(...args) : tx(...args)) });
  };
  const outlets = (tx: unknown): Outlets => ({
    statements: [
      [tx, 'unsafe'],
      [tag, 'send'],
    ],
  });
  return {
    ...withCallback(sql, { mayChangeSession: false, outlets }),
    // A reserved connection can't begin a transaction either.
    isInTransaction: () => hasMethods(sql, 'savepoint') || !hasMethods(sql, 'begin'),
    transaction: (run) => sql.begin((tx: unknown) => run(withTag(tx))),
  };
}

function fromPglite(db: any): Database {
  const outlets = (tx: unknown): Outlets => ({ statements: [[tx, 'query', 'exec', 'sql']] });
  return { ...withCallback(db, { mayChangeSession: false, outlets }), isSingleConnection: true };
}

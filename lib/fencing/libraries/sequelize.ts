import { hasMethods } from '../../common/has-methods.js';
import { dialectOf, numberParameters, requireTransaction, type SqlSession } from '../sql-session.js';
import type { Database, Guard } from '../transactions/database.js';
import { forMethods, intercept } from '../transactions/interceptors.js';
import { PatchCheck } from '../transactions/patch-check.js';
import { SqlGuard } from '../transactions/sql-guard.js';
import type { StatementGate } from '../transactions/statement-gate.js';
import { refuseOptions, sqlClaim, unsupportedDatabase, type Library } from './library.js';

export const sequelize: Library = {
  recognizes: (db) => isMainObject(db) || isMainObject(db?.sequelize),
  claim: sqlClaim(sessionOf),
  open(db): Database {
    if (!isMainObject(db)) throw unsupportedDatabase(db);
    return {
      handle: db,
      exclusive: dialectOf(db.getDialect()) === 'sqlite' ? db : undefined,
      transaction: (run, options) =>
        db.transaction({ ...refuseOptions(options, 'transaction') }, (transaction: unknown) => guard(transaction, run)),
    };
  },
};

function isMainObject(db: unknown): boolean {
  return hasMethods(db, 'getDialect', 'getQueryInterface');
}

function sessionOf(transaction: any): SqlSession {
  requireTransaction(hasMethods(transaction, 'rollback'), 'sequelize.transaction()');
  const db = transaction.sequelize;
  return {
    dialect: dialectOf(db.getDialect()),
    schema: db.options.define?.schema ?? db.options.schema,
    run: (sql, params, reads) => {
      // With `bind`, the statement is prepared, which MySQL can't do with all statements.
      const bind = params.length > 0 ? { bind: params } : {};
      return db.query(numberParameters(sql), { ...bind, transaction, type: reads ? 'SELECT' : 'RAW' });
    },
  };
}

async function guard(transaction: any, run: (guard: Guard) => Promise<void>): Promise<void> {
  let restore: (() => void) | undefined;
  const connect = (gate: StatementGate): object => {
    // Sequelize finishes a transaction before it commits or rolls back, and then refuses its queries itself. After a
    // deadlock, it does that at once, and the connection can already belong to other code.
    const send = gate.shared((call, args) => (transaction.finished ? call(args) : gate.asynchronous(call, args)));
    gate.watch(transaction.connection);
    restore = intercept(transaction.connection, forMethods(['query', 'execute', 'all', 'run'], send));
    return transaction;
  };
  const isEndedByWork = (): boolean => Boolean(transaction.finished);
  const handle = transaction.sequelize;
  const patches = new PatchCheck(
    'sequelize',
    hasMethods(handle, 'showAllSchemas') && hasMethods(transaction, 'afterCommit'),
  );
  try {
    await run(new SqlGuard({ session: sessionOf(transaction), handle, patches, connect, isEndedByWork }));
  } finally {
    restore?.();
  }
}

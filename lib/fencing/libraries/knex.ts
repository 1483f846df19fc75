import { hasMethods } from '../../common/has-methods.js';
import { dialectOf, requireTransaction, type SqlSession } from '../sql-session.js';
import type { Guard } from '../transactions/database.js';
import { intercept } from '../transactions/interceptors.js';
import { PatchCheck } from '../transactions/patch-check.js';
import { SqlGuard } from '../transactions/sql-guard.js';
import type { StatementGate } from '../transactions/statement-gate.js';
import { ifAny, sqlClaim, type Library } from './library.js';

export const knex: Library = {
  recognizes: (db) => hasMethods(db, 'raw', 'queryBuilder'),
  claim: sqlClaim(sessionOf),
  open: (db) => ({
    handle: db,
    exclusive: db.client?.dialect === 'sqlite3' ? db.client : undefined,
    isInTransaction: () => db.isTransaction,
    transaction: (run, options) => db.transaction((trx: unknown) => run(createGuard(db, trx)), ifAny(options)),
  }),
};

function sessionOf(trx: any): SqlSession {
  requireTransaction(trx.isTransaction, 'knex.transaction()');
  return { dialect: dialectOf(trx.client?.dialect), run: (sql, params) => trx.raw(sql, params) };
}

function createGuard(db: object, trx: any): Guard {
  const patches = new PatchCheck('knex', hasMethods(trx, 'withUserParams'));
  return new SqlGuard({
    session: sessionOf(trx),
    handle: db,
    patches,
    connect: (gate) => routeKnex(trx, gate, patches),
    isEndedByWork: () => trx.isCompleted(),
  });
}

/** Routes the statements of a transaction and of its nested transactions through the gate, and returns it. */
export function routeKnex(trx: any, gate: StatementGate, patches: PatchCheck): object {
  patches.requireMethods(trx.client, ['transaction']);
  const query = gate.shared((call, args) => {
    const [connection, statement] = args;
    gate.watch(connection);
    // The own `COMMIT` and `ROLLBACK` of Knex are plain text. They must not fail, because Knex would return the
    // connection with its open transaction. After them, it refuses further queries itself.
    return typeof statement === 'string' ? call(args) : gate.send(statement, () => call(args));
  });
  intercept(trx.client, {
    query,
    transaction: (call, [work, ...rest]) =>
      call([(nested: unknown) => work(routeKnex(nested, gate, patches)), ...rest]),
  });
  return trx;
}

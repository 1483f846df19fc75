import { hasMethods } from '../../common/has-methods.js';
import { dialectOfSyntax, forDriver, requireTransaction, type SqlSession } from '../sql-session.js';
import type { Guard } from '../transactions/database.js';
import { forMethods, intercept, type Interceptor } from '../transactions/interceptors.js';
import { PatchCheck } from '../transactions/patch-check.js';
import { SqlGuard } from '../transactions/sql-guard.js';
import type { StatementGate } from '../transactions/statement-gate.js';
import { allowOnly, sqlClaim, type Library } from './library.js';

const COPYING_METHODS = ['withPlugin', 'withPlugins', 'withPluginAtFront', 'withoutPlugins'];

export const kysely: Library = {
  recognizes: (db) => hasMethods(db, 'executeQuery', 'selectFrom'),
  claim: sqlClaim(sessionOf),
  open: (db) => ({
    handle: db,
    exclusive: dialectOfKysely(db) === 'sqlite' ? db : undefined,
    isInTransaction: () => db.isTransaction,
    transaction(run, options) {
      const { isolationLevel } = allowOnly(options, 'isolationLevel');
      const builder =
        isolationLevel === undefined ? db.transaction() : db.transaction().setIsolationLevel(isolationLevel);
      return builder.execute((trx: unknown) => run(createGuard(db, trx)));
    },
  }),
};

function dialectOfKysely(db: any): SqlSession['dialect'] {
  return dialectOfSyntax(db.withoutPlugins().selectFrom('t').selectAll().where('c', '=', 1).compile().sql);
}

function sessionOf(trx: any): SqlSession {
  requireTransaction(trx.isTransaction, 'db.transaction().execute()');
  const plain = trx.withoutPlugins();
  const dialect = dialectOfKysely(trx);
  const run = (text: string, parameters: unknown[]): unknown => {
    const sql = forDriver(dialect, text);
    const query = { kind: 'RawNode', sqlFragments: [sql], parameters: [] };
    return plain.executeQuery({ sql, parameters, query, queryId: { queryId: 'claimFence' } });
  };
  // `withSchema()` is a plugin, which adds the schema to each table.
  const [table] = trx.selectFrom('t').selectAll().compile().query.from.froms;
  return { dialect, schema: table.table?.schema?.name, run };
}

function createGuard(db: object, trx: any): Guard {
  const patches = new PatchCheck('kysely', hasMethods(trx, 'replaceInto'));
  return new SqlGuard({
    session: sessionOf(trx),
    handle: db,
    patches,
    sessionOfWork: sessionOf,
    // Kysely doesn't listen for the `error` event of a client of pg, and keeps that client in a private field.
    crashesOnDisconnect: true,
    connect: (gate) => routeKysely(trx, gate, patches),
  });
}

/** Routes the statements of a transaction through the gate, also those of its copies with other plugins, and returns it. */
export function routeKysely(trx: any, gate: StatementGate, patches: PatchCheck): object {
  const route = (each: object): object => {
    const copy: Interceptor = (call, args) => route(call(args));
    intercept(each, {
      executeQuery: gate.shared(gate.asynchronous),
      stream: gate.shared(gate.synchronous),
      ...forMethods(COPYING_METHODS, copy),
    });
    return each;
  };
  const executor = trx.getExecutor?.();
  patches.requireMethods(executor, ['stream', ...COPYING_METHODS]);
  route(executor);
  return trx;
}

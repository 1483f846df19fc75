import { hasMethods } from '../../common/has-methods.js';
import type { Guard } from '../transactions/database.js';
import { createHandle, forMethods } from '../transactions/interceptors.js';
import { SqlGuard } from '../transactions/sql-guard.js';
import { allowOnly, sqlClaim, type Library } from './library.js';
import { sessionOfClient } from './pg.js';

/** Its transactions have the `query` of pg. */
export const pglite: Library = {
  recognizes: (db) => hasMethods(db, 'transaction', 'query', 'exec') && !hasMethods(db, 'prepare'),
  claim: sqlClaim((db) => ({ ...sessionOfClient(db), mayLackTransaction: true })),
  open: (db) => ({
    handle: db,
    exclusive: db,
    transaction(run, options) {
      allowOnly(options);
      return db.transaction((tx: object) => run(createGuard(db, tx)));
    },
  }),
};

function createGuard(db: object, tx: object): Guard {
  return new SqlGuard({
    session: sessionOfClient(tx),
    handle: db,
    connect: (gate) =>
      createHandle(tx, { ...forMethods(['query', 'exec', 'sql'], gate.asynchronous), rollback: gate.ending }),
  });
}

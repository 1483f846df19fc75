import { hasMethods } from '../../common/has-methods.js';
import { createHandle, forMethods } from '../transactions/interceptors.js';
import { allowOnly, sqlLibrary, type Library, type Route } from './library.js';
import { sessionOfClient } from './pg.js';

/** Its transactions have the `query` of pg. */
export const pglite: Library = sqlLibrary({
  recognizes: (db) => hasMethods(db, 'transaction', 'query', 'exec') && !hasMethods(db, 'prepare'),
  sessionOf: (db) => ({ ...sessionOfClient(db), mayLackTransaction: true }),
  open: (db) => ({
    handle: db,
    exclusive: db,
    transaction(run, options) {
      allowOnly(options);
      return db.transaction((tx: object) => run(tx, route));
    },
    sessionOf: sessionOfClient,
  }),
});

const route: Route = (tx, gate) =>
  createHandle(tx, { ...forMethods(['query', 'exec', 'sql'], gate.asynchronous), rollback: gate.ending });

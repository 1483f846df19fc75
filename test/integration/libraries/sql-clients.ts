import { PGlite } from '@electric-sql/pglite';
import type { SqlClient } from '../../../lib/fencing/sql-session.js';
import pg from 'pg';
import type { Load } from './application.js';
import { LIBRARIES } from './sql-libraries.js';

/** Provides the clients that `claimFence` accepts: those of the library, or an adapter that an application has written. */
export interface SqlLibrary {
  /** Runs queries outside a transaction. */
  readonly direct: SqlClient;
  transaction<T>(work: (db: SqlClient) => Promise<T>): Promise<T>;
  close(): Promise<unknown>;
}

type Open = (url: string, load: Load) => Promise<SqlLibrary>;

async function byHand<T>(client: SqlClient, work: (db: SqlClient) => Promise<T>): Promise<T> {
  await client.query('BEGIN', []);
  try {
    const result = await work(client);
    await client.query('COMMIT', []);
    return result;
  } catch (error) {
    await client.query('ROLLBACK', []);
    throw error;
  }
}

/** Opens a library behind an adapter that an application has written. */
function adapted(
  name: string,
  query: (tx: any, text: string, params: unknown[], load: Load) => Promise<unknown>,
): Open {
  return async (url, load) => {
    const { root, transaction, close } = await LIBRARIES[name]!(load, 'postgres', url);
    const toSqlClient = (tx: unknown): SqlClient => ({ query: (text, params) => query(tx, text, params, load) });
    return {
      direct: toSqlClient(root),
      transaction: (work) => transaction((tx) => work(toSqlClient(tx))),
      close: async () => close(),
    };
  };
}

export const SQL_CLIENTS: Record<string, Open> = {
  'pg, a client': async (url) => {
    const client = new pg.Client(url);
    await client.connect();
    return { direct: client, transaction: (work) => byHand(client, work), close: () => client.end() };
  },

  'pg, a pool and its clients': async (url) => {
    const pool = new pg.Pool({ connectionString: url });
    return {
      direct: pool,
      transaction: async (work) => {
        const client = await pool.connect();
        return byHand(client, work).finally(() => client.release());
      },
      close: () => pool.end(),
    };
  },

  PGlite: async () => {
    const pglite = await PGlite.create();
    return {
      direct: pglite,
      transaction: (work) => pglite.transaction(async (tx) => work(tx)),
      close: () => pglite.close(),
    };
  },

  'TypeORM, a data source and its entity managers': async (url, load) => {
    const source = await new (load('typeorm').DataSource)({ type: 'postgres', url }).initialize();
    return {
      direct: source,
      transaction: (work) => source.transaction(work),
      close: () => source.destroy(),
    };
  },

  'TypeORM, a query runner': async (url, load) => {
    const source = await new (load('typeorm').DataSource)({ type: 'postgres', url }).initialize();
    const runner = source.createQueryRunner();
    return {
      direct: source,
      transaction: async (work) => {
        await runner.startTransaction();
        try {
          const result = await work(runner);
          await runner.commitTransaction();
          return result;
        } catch (error) {
          await runner.rollbackTransaction();
          throw error;
        }
      },
      close: () => runner.release().then(() => source.destroy()),
    };
  },

  Knex: adapted('Knex', (trx, text, params) => trx.raw(text.replace(/\$\d/g, '?'), params)),
  Drizzle: adapted('Drizzle', (tx, text, params, load) =>
    tx.execute(load('drizzle-orm').sql(text.split(/\$\d/), ...params)),
  ),
  Prisma: adapted('Prisma', (tx, text, params) => tx.$queryRawUnsafe(text, ...params)),
};

import { PGlite } from '@electric-sql/pglite';
import { sql } from 'drizzle-orm';
import { drizzle } from 'drizzle-orm/node-postgres';
import type { PgDatabase } from 'drizzle-orm/pg-core';
import knex, { type Knex } from 'knex';
import type { SqlClient } from 'nestjs-fenced-lock';
import pg from 'pg';
import { DataSource } from 'typeorm';
import { openPrisma, type RawSql } from '../../../stores/fencing/prisma-client.js';
import type { Snippets } from '../snippets.js';

type AddToInvoice = (id: number, amount: number, token: number) => Promise<unknown>;

/** Provides the clients that `claimFence` accepts: those of the library, or an adapter that an application has written. */
export interface SqlLibrary {
  /** Runs queries outside a transaction. */
  readonly direct: SqlClient;
  transaction<T>(work: (db: SqlClient) => Promise<T>): Promise<T>;
  /** The example of the page. Undefined if the page has none for this library. */
  readonly addToInvoice?: AddToInvoice;
  close(): Promise<unknown>;
}

type Open = (url: string, snippets: Snippets) => Promise<SqlLibrary>;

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

export const SQL_LIBRARIES: Record<string, Open> = {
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

  'TypeORM, a data source and its entity managers': async (url, snippets) => {
    const { addToInvoice } = await snippets
      .claim("from 'typeorm'")
      .load<{ addToInvoice(source: DataSource, ...args: Parameters<AddToInvoice>): Promise<unknown> }>();
    const source = await new DataSource({ type: 'postgres', url }).initialize();
    return {
      direct: source,
      transaction: (work) => source.transaction(work),
      addToInvoice: (...args) => addToInvoice(source, ...args),
      close: () => source.destroy(),
    };
  },

  'TypeORM, a query runner': async (url) => {
    const source = await new DataSource({ type: 'postgres', url }).initialize();
    const runner = source.createQueryRunner();
    return {
      direct: runner,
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

  Knex: async (url) => {
    const toSqlClient = (trx: Knex): SqlClient => ({
      query: (text, params) => trx.raw(text.replace(/\$\d/g, '?'), params),
    });
    const db = knex({ client: 'pg', connection: url });
    return {
      direct: toSqlClient(db),
      transaction: (work) => db.transaction((trx) => work(toSqlClient(trx))),
      close: () => db.destroy(),
    };
  },

  Drizzle: async (url) => {
    const toSqlClient = (tx: PgDatabase<any, any, any>): SqlClient => ({
      query: (text, params) => tx.execute(sql(text.split(/\$\d/) as any, ...params)),
    });
    const pool = new pg.Pool({ connectionString: url });
    const db = drizzle(pool);
    return {
      direct: toSqlClient(db),
      transaction: (work) => db.transaction((tx) => work(toSqlClient(tx))),
      close: () => pool.end(),
    };
  },

  Prisma: async (url) => {
    const toSqlClient = (tx: RawSql): SqlClient => ({ query: (text, params) => tx.$queryRawUnsafe(text, ...params) });
    const prisma = openPrisma(url);
    return {
      direct: toSqlClient(prisma),
      transaction: (work) => prisma.$transaction((tx) => work(toSqlClient(tx))),
      close: () => prisma.$disconnect(),
    };
  },
};

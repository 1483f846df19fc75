import type { Load } from '../application.js';
import { LIBRARIES, type Family } from '../sql-libraries.js';
import { rowsOf, type Client, type Subject, type Work } from './subject.js';

const SQL_SERVERS = ['postgres', 'mysql'] as const;

/** For libraries without nested transactions. */
export async function inSavepoint(query: Client['query'], tx: unknown, work: Work): Promise<unknown> {
  await query(tx, 'SAVEPOINT attempt');
  try {
    return await work(tx);
  } catch (error) {
    await query(tx, 'ROLLBACK TO SAVEPOINT attempt');
    throw error;
  }
}

export const driver: Subject = {
  servers: SQL_SERVERS,
  async open(load: Load, family: Family, url: string): Promise<Client> {
    const { root, query, close } = await LIBRARIES['driver']!(load, family, url);
    const own: Client['own'] = async (work, { isolationLevel } = {}) => {
      const tx = await (family === 'mysql' ? root.getConnection() : root.connect());
      const begin = ['BEGIN', ...(isolationLevel ? [`SET TRANSACTION ISOLATION LEVEL ${isolationLevel}`] : [])];
      try {
        for (const sql of family === 'mysql' ? begin.reverse() : begin) await tx.query(sql);
        const result = await work(tx);
        await tx.query('COMMIT');
        return result;
      } catch (error) {
        await tx.query('ROLLBACK');
        throw error;
      } finally {
        tx.release();
      }
    };
    return { root, query, close, own, nest: (tx, work) => inSavepoint(query, tx, work), serializable: 'SERIALIZABLE' };
  },
  programs: {
    'a named statement with a callback (postgres)': ({ transaction }) =>
      transaction((tx) => {
        const statement = { name: 'balance', text: 'SELECT balance FROM account WHERE id = $1', rowMode: 'array' };
        return new Promise((resolve) => tx.query(statement, [1], (_error: unknown, { rows }: any) => resolve(rows)));
      }),
    'a prepared statement (mysql)': ({ transaction }) =>
      transaction(async (tx) => {
        const statement = await tx.prepare('UPDATE account SET balance = ? WHERE id = ?');
        await statement.execute([7, 1]);
        await statement.close();
        return rowsOf(await tx.execute('SELECT balance FROM account WHERE id = ?', [1]));
      }),
  },
};

export const knex: Subject = {
  servers: SQL_SERVERS,
  async open(load: Load, family: Family, url: string): Promise<Client> {
    const library = await LIBRARIES['Knex']!(load, family, url);
    const own: Client['own'] = (work, options) => library.root.transaction(work, options);
    return { ...library, own, nest: (tx, work) => tx.transaction(work), serializable: 'serializable' };
  },
  programs: {
    'a builder as the result': ({ transaction }) =>
      transaction((trx) => trx('account').where({ id: 1 }).increment('balance', 5)),
    '`transacting` and `forUpdate`': ({ client: { root }, transaction }) =>
      transaction(async (trx) => {
        const { balance } = await root('account').transacting(trx).forUpdate().where({ id: 1 }).first();
        return root('account').transacting(trx).where({ id: 2 }).update({ balance });
      }),
    'a batch insert': ({ transaction }) =>
      transaction(async (trx) => {
        const items = [7, 8, 9].map((id) => ({ id, account_id: 1, price: id, deleted: false }));
        await trx.batchInsert('item', items, 2);
      }),
  },
};

export const kysely: Subject = {
  servers: SQL_SERVERS,
  async open(load: Load, family: Family, url: string): Promise<Client> {
    const { Kysely, PostgresDialect, MysqlDialect, CamelCasePlugin, CompiledQuery } = load('kysely');
    const { root: pool } = await LIBRARIES['driver']!(load, family, url);
    // The docs ask for this listener, because Kysely hides its connections from the guard.
    if (family === 'postgres') pool.on('connect', (client: any) => client.on('error', () => undefined));
    const dialect = family === 'postgres' ? new PostgresDialect({ pool }) : new MysqlDialect({ pool: pool.pool });
    const root = new Kysely({ dialect, plugins: [new CamelCasePlugin()] });
    const query: Client['query'] = (tx, sql) => tx.executeQuery(CompiledQuery.raw(sql));
    const own: Client['own'] = (work, options) =>
      (options ? root.transaction().setIsolationLevel(options.isolationLevel) : root.transaction()).execute(work);
    const nest: Client['nest'] = (tx, work) => inSavepoint(query, tx, work);
    return { root, query, own, nest, close: () => root.destroy(), serializable: 'serializable' };
  },
  programs: {
    plugins: ({ transaction }) =>
      transaction(async (trx) => {
        await trx.updateTable('item').set({ accountId: 2 }).where('id', '=', 1).execute();
        const select = (db: any): unknown => db.selectFrom('item').selectAll().where('id', '=', 1).execute();
        return [await select(trx), await select(trx.withoutPlugins())];
      }),
  },
};

interface DrizzleClient extends Client {
  readonly account: any;
  readonly orm: any;
}

export const drizzle: Subject<DrizzleClient> = {
  servers: SQL_SERVERS,
  async open(load: Load, family: Family, url: string): Promise<DrizzleClient> {
    const isPostgres = family === 'postgres';
    const core = load(`drizzle-orm/${isPostgres ? 'pg' : 'mysql'}-core`);
    const integer = core.integer ?? core.int;
    const account = (core.pgTable ?? core.mysqlTable)('account', {
      id: integer(),
      balance: integer(),
      details: core.json(),
    });
    const { root: pool, close } = await LIBRARIES['driver']!(load, family, url);
    const { drizzle: open } = load(`drizzle-orm/${isPostgres ? 'node-postgres' : 'mysql2'}`);
    const root = open(pool, { schema: { account }, mode: 'default' });
    return {
      root,
      account,
      close,
      orm: load('drizzle-orm'),
      query: (tx, sql) => tx.execute(sql),
      own: (work, options) => root.transaction(work, options),
      nest: (tx, work) => tx.transaction(work),
      serializable: 'serializable',
    };
  },
  programs: {
    'a relational query and a prepared statement': ({ client: { account, orm }, transaction }) =>
      transaction(async (tx) => {
        const where = orm.eq(account.id, orm.sql.placeholder('id'));
        const update = tx
          .update(account)
          .set({ details: { paid: true } })
          .where(where)
          .prepare('pay');
        for (const id of [1, 2]) await update.execute({ id });
        return [await tx.query.account.findMany({ orderBy: account.id }), await tx.$count(account)];
      }),
    'a left join without a match': ({ client: { account, orm }, transaction }) =>
      transaction((tx) => {
        const other = orm.aliasedTable(account, 'other');
        return tx
          .select()
          .from(account)
          .leftJoin(other, orm.sql`1 = 0`)
          .orderBy(account.id);
      }),
    '`rollback()`': ({ client: { account }, transaction }) =>
      transaction(async (tx) => {
        await tx.update(account).set({ balance: 0 });
        tx.rollback();
      }),
  },
};

export const postgresJs: Subject = {
  servers: ['postgres'],
  async open(load: Load, family: Family, url: string): Promise<Client> {
    const library = await LIBRARIES['postgres.js']!(load, family, url);
    const own: Client['own'] = (work, options) =>
      library.root.begin(options ? `ISOLATION LEVEL ${options.isolationLevel}` : '', work);
    return { ...library, own, nest: (tx, work) => tx.savepoint(work), serializable: 'serializable' };
  },
  programs: {
    'an array of queries': ({ transaction }) =>
      transaction((sql) => [1, 2].map((id) => sql`UPDATE account SET balance = 0 WHERE id = ${id} RETURNING id`)),
    'fragments and helpers': ({ transaction }) =>
      transaction(async (sql) => {
        await sql`UPDATE ${sql('account')} SET ${sql({ balance: 7, details: sql.json({ a: 1 }) })} WHERE id IN ${sql([1, 2])}`;
        return sql`SELECT * FROM (SELECT id AS commit FROM account) AS builds WHERE ${sql`commit = ${1}`}`.values();
      }),
    'a cursor': ({ transaction }) =>
      transaction(async (sql) => {
        const ids: unknown[] = [];
        for await (const [row] of sql`SELECT id FROM account ORDER BY id`.cursor()) ids.push(row.id);
        return ids;
      }),
  },
};

import { fencingSchemaSql } from '../../../../lib/fencing/index.js';
import type { Load } from '../application.js';
import type { Server } from './subject.js';

/** The view of an administrator on the tables `account` and `item`. */
export interface Database {
  /** The address for the libraries. */
  readonly url: string;
  /** Restores the first rows, and deletes all tokens. */
  reset(): Promise<void>;
  rows(): Promise<unknown>;
  /** How many rows of the two tables the server has read for the libraries, according to its own counters. */
  rowsRead(): Promise<number>;
  /** Runs SQL, and returns the rows. */
  run(sql: string): Promise<any[]>;
  close(): Promise<unknown>;
}

const TABLES = `DROP TABLE IF EXISTS item, account;
  CREATE TABLE account (id int PRIMARY KEY, name varchar(20) NOT NULL, balance int NOT NULL, tenant varchar(20) NOT NULL, details json);
  CREATE TABLE item (id int PRIMARY KEY, account_id int NOT NULL, price int NOT NULL, deleted boolean NOT NULL);`;
const ROWS = `DELETE FROM fencing_tokens; DELETE FROM item; DELETE FROM account;
  INSERT INTO account VALUES (1, 'one', 100, 'a', NULL), (2, 'two', 200, 'a', NULL), (3, 'three', 300, 'b', NULL);
  INSERT INTO item VALUES (1, 1, 10, false), (2, 1, 500, true), (3, 1, 20, false);`;
/** A sequence counts the rows at once, and also in a transaction that is rolled back. */
const POLICIES = `CREATE SEQUENCE IF NOT EXISTS rows_read;
  DO $$ BEGIN CREATE ROLE app LOGIN; EXCEPTION WHEN duplicate_object THEN END $$;
  GRANT ALL ON account, item, fencing_tokens, rows_read TO app;
  ALTER TABLE item ADD FOREIGN KEY (account_id) REFERENCES account DEFERRABLE INITIALLY DEFERRED;
  ALTER TABLE account ENABLE ROW LEVEL SECURITY, SET (autovacuum_enabled = false);
  ALTER TABLE item ENABLE ROW LEVEL SECURITY, SET (autovacuum_enabled = false);
  ALTER ROLE app SET enable_seqscan = off;
  CREATE POLICY counted ON item USING (nextval('rows_read') > 0);
  CREATE POLICY own ON account USING (nextval('rows_read') > 0 AND COALESCE(current_setting('app.tenant', true), '') IN ('', tenant));`;

function sqlDatabase(url: string, run: Database['run'], counter: string, close: Database['close']): Database {
  return {
    url,
    run,
    close,
    reset: async () => void (await run(ROWS)),
    rows: async () => [await run('SELECT * FROM account ORDER BY id'), await run('SELECT * FROM item ORDER BY id')],
    rowsRead: async () => Number((await run(counter))[0].count),
  };
}

export const DATABASES: Record<Server, (load: Load, url: string) => Promise<Database>> = {
  async postgres(load, url) {
    const pool = new (load('pg').Pool)({ connectionString: url });
    await pool.query(`${fencingSchemaSql()} ${TABLES} ${POLICIES} SELECT nextval('rows_read')`);
    const run: Database['run'] = async (sql) => (await pool.query(sql)).rows;
    const { href } = Object.assign(new URL(url), { username: 'app' });
    return sqlDatabase(href, run, 'SELECT last_value AS count FROM rows_read', () => pool.end());
  },

  async mysql(load, url) {
    const pool = load('mysql2/promise').createPool({ uri: url, multipleStatements: true });
    await pool.query(`${fencingSchemaSql('mysql')} ${TABLES}`);
    const run: Database['run'] = async (sql) => (await pool.query(sql))[0];
    const counter = `SELECT SUM(count_fetch) AS count FROM performance_schema.table_io_waits_summary_by_table
      WHERE object_schema = 'app' AND object_name IN ('account', 'item')`;
    return sqlDatabase(url, run, counter, () => pool.end());
  },

  async mongodb(load, url) {
    const client = new (load('mongodb').MongoClient)(url);
    const db = client.db();
    await db.command({ profile: 2 });
    return {
      url,
      async reset() {
        for (const name of ['account', 'fencing_tokens']) await db.collection(name).deleteMany({});
        await db.collection('account').insertMany([1, 2, 3].map((_id) => ({ _id, balance: _id * 100 })));
        await db.command({ profile: 0 });
        await db.collection('system.profile').drop();
        await db.command({ profile: 2 });
      },
      rows: () => db.collection('account').find().sort('_id').toArray(),
      async rowsRead() {
        const operations = await db.collection('system.profile').find({ ns: 'app.account' }).toArray();
        return operations.reduce((sum: number, { docsExamined = 0 }: any) => sum + docsExamined, 0);
      },
      run: () => Promise.reject(new Error('MongoDB has no SQL.')),
      close: () => client.close(),
    };
  },
};

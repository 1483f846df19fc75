import { readFile } from 'node:fs/promises';
import { PGlite } from '@electric-sql/pglite';
import { Pool, type ClientConfig } from 'pg';
import { projectFile } from './local-servers.js';

/** The demo drops and re-creates this schema, and changes nothing else in the database. */
const SCHEMA = 'fenced_lock_sample';

/** What the shop and the demo use of pg's `Pool`. */
export type Database = Pick<Pool, 'query' | 'connect' | 'end'>;

/** Creates the tables of the shop, in PGlite if there is no URL. */
export async function openDatabase(url: string | undefined): Promise<Database> {
  const database = url ? connect(url) : await openPglite();
  try {
    const tables = await readFile(projectFile('sample/shop/schema.sql'), 'utf8');
    const statements = [
      `DROP SCHEMA IF EXISTS ${SCHEMA} CASCADE`,
      `CREATE SCHEMA ${SCHEMA}`,
      ...splitStatements(tables),
    ];
    for (const statement of statements) await database.query(statement);
    return database;
  } catch (error) {
    await database.end();
    throw error;
  }
}

/** Splits at semicolons that end a line. Git for Windows checks files out with CRLF. */
export function splitStatements(sql: string): string[] {
  return sql.split(/;\s*$/m).flatMap((statement) => statement.trim() || []);
}

export function connect(url: string): Pool {
  // The pool replaces idle connections that break. Without a listener, the event would end the process.
  return new Pool({ ...connectionTo(url), max: 8 }).on('error', () => undefined);
}

export function connectionTo(url: string): ClientConfig {
  return { connectionString: url, options: `-c search_path=${SCHEMA}` };
}

/** Opens a PostgreSQL in the memory of this process. It has one connection, so callers take turns. */
async function openPglite(): Promise<Database> {
  const pglite = await PGlite.create();
  await pglite.exec(`SET search_path = ${SCHEMA}`);
  const query = async (sql: string, params?: unknown[]): Promise<object> => {
    const result = await pglite.query(sql, params);
    return { ...result, rowCount: result.affectedRows };
  };
  let lastRelease = Promise.resolve();
  const connectClient = async (): Promise<{ query: typeof query; release: () => void }> => {
    const previousRelease = lastRelease;
    let release = (): void => undefined;
    lastRelease = new Promise((resolve) => (release = resolve));
    await previousRelease;
    return { query, release };
  };
  const pool = {
    connect: connectClient,
    query: async (sql: string, params?: unknown[]) => {
      const client = await connectClient();
      return client.query(sql, params).finally(client.release);
    },
    end: () => pglite.close(),
  };
  return pool as unknown as Database;
}

import { expect } from '@jest/globals';

const OLDER = 1_795_974_096_827_585;
const NEWER = OLDER + 1;
const NEWEST = OLDER + 2;

interface Database {
  query(sql: string, parameters: unknown[]): Promise<{ rows: any[] }>;
}

export type Addition = (db: Database, id: string, amount: number, token: number) => Promise<boolean>;

/** Checks that `add` changes an invoice only for the latest lock holder, even if an older holder pauses before its write. */
export async function addsForLatestHolder(database: Database, add: Addition): Promise<void> {
  await database.query("INSERT INTO invoices (id, total, fence) VALUES ('a', 100, 0)", []);
  const invoice = async (): Promise<unknown> => (await database.query('SELECT total, fence FROM invoices', [])).rows[0];

  expect(await add(database, 'a', 5, OLDER)).toBe(true);
  expect(await add(database, 'a', 5, NEWER)).toBe(true);
  expect(await invoice()).toEqual({ total: '110', fence: String(NEWER) });

  expect(await add(database, 'a', 5, OLDER)).toBe(false);
  expect(await invoice()).toEqual({ total: '110', fence: String(NEWER) });

  // This holder pauses between its read and its write, and a newer holder writes in the meantime.
  let queries = 0;
  const freezing: Database = {
    query: async (sql, parameters) => {
      if (++queries === 2) expect(await add(database, 'a', 7, NEWEST)).toBe(true);
      return database.query(sql, parameters);
    },
  };
  expect(await add(freezing, 'a', 5, NEWER)).toBe(false);
  expect(await invoice()).toEqual({ total: '117', fence: String(NEWEST) });
}

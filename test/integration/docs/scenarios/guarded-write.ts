import { describe, expect, it } from '@jest/globals';
import type { Type } from '@nestjs/common';
import { claimFence, fencingSchemaSql, StaleTokenError } from 'nestjs-fenced-lock';
import { withLocks } from 'nestjs-fenced-lock/testing';
import type pg from 'pg';
import { PostgresServer } from '../../../support/postgres-server.js';
import { cleanup } from '../cleanup.js';
import type { Snippets } from '../snippets.js';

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
  expect(await invoice()).toEqual({ total: 110, fence: String(NEWER) });

  expect(await add(database, 'a', 5, OLDER)).toBe(false);
  expect(await invoice()).toEqual({ total: 110, fence: String(NEWER) });

  // This holder pauses between its read and its write, and a newer holder writes in the meantime.
  let queries = 0;
  const freezing: Database = {
    query: async (sql, parameters) => {
      if (++queries === 2) expect(await add(database, 'a', 7, NEWEST)).toBe(true);
      return database.query(sql, parameters);
    },
  };
  expect(await add(freezing, 'a', 5, NEWER)).toBe(false);
  expect(await invoice()).toEqual({ total: 117, fence: String(NEWEST) });
}

export function guardedWrite(snippets: Snippets): void {
  describe('the guarded write', () => {
    const afterwards = cleanup();
    const guarded = snippets.claim('class InvoicesService');

    it('changes an invoice, unless a later holder has claimed it', async () => {
      const server = await PostgresServer.start();
      afterwards(() => server.stop());
      process.env['DATABASE_URL'] = server.url;
      const { InvoicesService, pool } = await guarded.load<{
        InvoicesService: Type<{ add(id: number, amount: number): Promise<void> }>;
        pool: pg.Pool;
      }>();
      afterwards(() => pool.end());
      pool.on('error', () => undefined); // `pool.end()` resolves before the connections are closed, so the server may close them first.
      await pool.query('CREATE TABLE invoices (id int PRIMARY KEY, total int NOT NULL)');
      await pool.query('INSERT INTO invoices VALUES (1, 100)');
      await pool.query(fencingSchemaSql());
      const invoices = withLocks(new InvoicesService());
      const total = async (): Promise<unknown> => (await pool.query('SELECT total FROM invoices')).rows[0];

      await invoices.add(1, 5);
      await invoices.add(1, 7);
      expect(await total()).toEqual({ total: 112 });

      await claimFence(pool, { resource: 'invoice:1', token: Number.MAX_SAFE_INTEGER });
      await expect(invoices.add(1, 5)).rejects.toThrow(StaleTokenError);
      expect(await total()).toEqual({ total: 112 });
    });
  });
}

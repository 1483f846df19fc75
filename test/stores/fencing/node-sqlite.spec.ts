import { afterEach, beforeEach, describe, expect, it } from '@jest/globals';
import { claimFence, fencedTransaction, fencingSchemaSql, StaleTokenError } from 'nestjs-fenced-lock';
import { DatabaseSync } from 'node:sqlite';

describe('A guarded write with `node:sqlite`', () => {
  let db: DatabaseSync;

  beforeEach(() => {
    db = new DatabaseSync(':memory:');
    db.exec(fencingSchemaSql());
    db.exec('CREATE TABLE invoices (total int); INSERT INTO invoices VALUES (0)');
  });
  afterEach(() => db.close());

  /** Real tokens have 16 digits. */
  const fence = (holder: number) => ({ resource: 'invoice:1', token: 1_800_000_000_000_000 + holder });
  const total = (from = db): number => from.prepare('SELECT total FROM invoices').get()!.total as number;
  const save = (to: DatabaseSync, value: number): unknown => to.prepare('UPDATE invoices SET total = ?').run(value);

  it('commits, and refuses an earlier holder', async () => {
    await fencedTransaction(db, fence(2), async (tx) => save(tx, 100));

    await expect(fencedTransaction(db, fence(1), async (tx) => save(tx, 5))).rejects.toThrow(StaleTokenError);
    expect(total()).toBe(100);
  });

  it('rolls back the writes and the claim of a callback that throws', async () => {
    const failing = fencedTransaction(db, fence(2), async (tx) => {
      save(tx, 100);
      throw new Error('No such customer');
    });

    await expect(failing).rejects.toThrow('No such customer');
    expect(await fencedTransaction(db, fence(1), async (tx) => total(tx))).toBe(0);
  });

  it('lets 200 transactions take turns on the one connection', async () => {
    const increment = (): Promise<void> =>
      fencedTransaction(db, fence(1), async (tx) => {
        const before = await Promise.resolve(total(tx));
        save(tx, before + 1);
      });

    await Promise.all(Array.from({ length: 200 }, increment));

    expect(total()).toBe(200);
  });

  it('refuses a commit by the callback, and a statement after the end', async () => {
    const committing = fencedTransaction(db, fence(1), async (tx) => {
      save(tx, 100);
      tx.exec('COMMIT');
    });
    await expect(committing).rejects.toMatchObject({ code: 'FENCED_TRANSACTION' });

    const statement = await fencedTransaction(db, fence(1), async (tx) => tx.prepare('UPDATE invoices SET total = 5'));
    expect(() => statement.run()).toThrow('after the end of its work');
    expect(total()).toBe(0);
  });

  it('refuses `claimFence` outside of a transaction', async () => {
    await expect(claimFence(db, fence(1))).rejects.toMatchObject({ code: 'LOCK_OPTIONS' });
  });
});

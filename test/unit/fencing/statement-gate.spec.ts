import { describe, expect, it } from '@jest/globals';
import { createHandle, forMethods, intercept } from '../../../lib/fencing/transactions/interceptors.js';
import { endsTransaction, StatementGate } from '../../../lib/fencing/transactions/statement-gate.js';

describe('The gate for the statements of the work', () => {
  it.each(['commit', ' ROLLBACK WORK;', '-- why\n/* a\nb */ END', 'abort', 'ROLLBACK; UPDATE a SET b = 1 -- to do'])(
    'refuses %j',
    (sql) => expect(endsTransaction(sql, 'postgres')).toBe(true),
  );

  it.each([
    'ROLLBACK TO SAVEPOINT a',
    'rollback transaction\nto a',
    "UPDATE a SET b = '; COMMIT'",
    '/* COMMIT */ SELECT 1 /* b */',
    'CREATE TABLE a (b int)',
    'BEGIN',
  ])('passes %j', (sql) => expect(endsTransaction(sql, 'postgres')).toBe(false));

  it.each([
    ['start transaction', true],
    ['CREATE  TABLE a (b int)', true],
    ['CREATE  TEMPORARY TABLE a (b int)', false],
    ['CREATE OR REPLACE TEMPORARY TABLE a (b int)', false],
    ['DROP TEMPORARY TABLE a', false],
    ['BEGIN NOT ATOMIC SELECT 1; END', false],
  ])('knows whether MySQL commits before %j', (sql, commits) => expect(endsTransaction(sql, 'mysql')).toBe(commits));

  it('leaves a client as it has found it', () => {
    const client = Object.assign(Object.create({ query: String }), { execute: String });
    const restore = intercept(
      client,
      forMethods(['query', 'execute', 'missing'], new StatementGate('mysql').synchronous),
    );
    const { query } = client;
    expect(() => query('COMMIT')).toThrow('Only fencedTransaction may end');
    restore();
    expect(query('COMMIT')).toBe('COMMIT');
    expect(Object.entries(client)).toEqual([['execute', String]]);
  });

  it('refuses a statement of MySQL that was already waiting when a deadlock ended the transaction', async () => {
    const deadlock = Object.assign(new Error('Deadlock found'), { errno: 1213 });
    const sent: string[] = [];
    const query = async (sql: string): Promise<void> => {
      sent.push(sql);
      if (sql === 'first') throw deadlock;
    };
    const gate = new StatementGate('mysql');
    const tx = createHandle({ query }, { query: gate.asynchronous });
    const results = await Promise.allSettled([tx.query('first'), tx.query('second')]);
    expect(results).toEqual([1, 2].map(() => ({ status: 'rejected', reason: deadlock })));
    expect([sent, gate.failure]).toEqual([['first'], { reason: 'rolled-back', cause: deadlock }]);
  });

  it('lets only the library use a shared client after the work', async () => {
    const gate = new StatementGate('postgres');
    const client = createHandle({ query: async (sql: string) => sql }, { query: gate.shared(gate.asynchronous) });
    let isWork = true;
    await gate.close(() => isWork);
    await expect(client.query('SELECT 1')).rejects.toThrow('after the end of its work');
    isWork = false;
    expect(await client.query('COMMIT')).toBe('COMMIT');
  });
});

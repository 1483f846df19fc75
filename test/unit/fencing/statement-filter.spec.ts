import { describe, expect, it } from '@jest/globals';
import { endsTransaction, StatementFilter } from '../../../lib/fencing/transactions/statement-filter.js';

describe('The filter for statements that end a transaction', () => {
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
    const filter = new StatementFilter('mysql', { statements: [[client, 'query', 'execute', 'missing']] });
    filter.start();
    const { query } = client;
    expect([query('COMMIT'), client.execute('COMMIT')]).not.toContain('COMMIT');
    filter.stop();
    expect(query('COMMIT')).toBe('COMMIT');
    expect(Object.entries(client)).toEqual([['execute', String]]);
  });
});

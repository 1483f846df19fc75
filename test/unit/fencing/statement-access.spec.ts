import { describe, expect, it } from '@jest/globals';
import { accessesOf } from '../../../lib/fencing/transactions/statement-access.js';

describe('A statement', () => {
  it.each([
    ['SELECT 1', 'read', 'read'],
    ['(SELECT 1) UNION (SELECT 2)', 'read', 'read'],
    ['select * from t for update', 'read', 'other'],
    ['WITH a AS (SELECT 1 FROM t FOR NO KEY UPDATE) SELECT * FROM a', 'read', 'other'],
    ['WITH a AS (DELETE FROM t RETURNING id) SELECT * FROM a', 'read, write', 'blind write'],
    ['INSERT INTO t VALUES (1)', 'blind write', 'blind write'],
    ['INSERT INTO t SELECT max(n) + 1 FROM t', 'read, write', 'blind write'],
    ['UPDATE t SET n = n + 1', 'write', 'blind write'],
    ['CALL pay()', 'write', 'blind write'],
    ['COPY t FROM STDIN', 'write', 'blind write'],
    ['BEGIN pay() END', 'write', 'blind write'],
    ['BEGIN', 'none', 'none'],
    ['SET TRANSACTION ISOLATION LEVEL SERIALIZABLE', 'none', 'none'],
    ['SHOW transaction_isolation', 'none', 'none'],
  ])('%s is "%s" on PostgreSQL, and "%s" on MySQL', (sql, onPostgres, onMysql) => {
    expect([accessesOf(sql, 'postgres').join(', '), accessesOf(sql, 'mysql').join(', ')]).toEqual([
      onPostgres,
      onMysql,
    ]);
  });
});

import { describe, expect, it, jest } from '@jest/globals';
import { AsyncResource } from 'node:async_hooks';
import { toClaim } from '../../../lib/fencing/fence.js';
import type { SqlDialect, SqlSession } from '../../../lib/fencing/sql-session.js';
import { createHandle, forMethods, intercept } from '../../../lib/fencing/transactions/interceptors.js';
import { SqlGuard } from '../../../lib/fencing/transactions/sql-guard.js';
import { ONLY_THE_GUARD_MAY_END, StatementGate } from '../../../lib/fencing/transactions/statement-gate.js';
import { kindOf } from '../../../lib/fencing/transactions/statement-kinds.js';
import { deferred } from '../../integration/nest/deferred.js';

const endsTransaction = (sql: string, dialect: SqlDialect): boolean => kindOf(sql, dialect) === 'ending';

const claim = toClaim({ resource: 'a', token: 1 });
/** Answers the statements of a guard. */
const ROWS = [{ value: 'PostgreSQL 18', token: 1 }];

function guardOf(session: SqlSession, route: (gate: StatementGate) => object, isEndedByWork = false): SqlGuard {
  return new SqlGuard({}, {}, { sessionOf: () => session, isEndedByWork: () => isEndedByWork }, route);
}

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

  it.each<[SqlDialect, string, string]>([
    ['postgres', "UPDATE a SET b = '\\'; ROLLBACK; UPDATE a SET b = 1", 'ending'],
    ['postgres', "PREPARE TRANSACTION 'a'", 'ending'],
    ['postgres', "PREPARE TRANSACTION 'order-1'", 'ending'],
    ['postgres', 'SELECT a$b$; ROLLBACK /* to a */', 'ending'],
    ['postgres', 'PREPARE transaction AS SELECT 1', 'unknown'],
    ['postgres', "SELECT E'\\'; COMMIT', E'''\\'; END', \"; END\"", 'plain'],
    ['postgres', 'DO $a$ BEGIN PERFORM $$;$$; END $a$', 'unknown'],
    ['postgres', 'SELECT 1 /* a /* b */ ; COMMIT */', 'plain'],
    ['postgres', 'CREATE FUNCTION a() RETURNS int BEGIN ATOMIC SELECT 1; END', 'unknown'],
    ['postgres', 'CREATE TRIGGER a AFTER INSERT ON b EXECUTE FUNCTION c(); END', 'ending'],
    ['sqlite', 'CREATE TRIGGER a AFTER INSERT ON b BEGIN DELETE FROM c; END', 'unknown'],
    ['sqlite', 'SELECT [; END]; COMMIT', 'ending'],
    ['mysql', "SELECT '\\'; COMMIT', `; DROP` # ; COMMIT", 'plain'],
    ['mysql', 'SELECT 1--1; /*!50000 TRUNCATE a */', 'ending'],
    ['mysql', 'ANALYZE LOCAL TABLE a', 'ending'],
    ['mysql', 'ANALYZE SELECT 1', 'unknown'],
    ['mysql', 'CHECKSUM TABLE a', 'unknown'],
    ['mysql', 'SELECT 1; CALL a()', 'unknown'],
  ])('reads each statement of a text: on %s, %j is %s', (dialect, sql, kind) =>
    expect(kindOf(sql, dialect)).toBe(kind),
  );

  it('asks the server only after a failed or unknown statement whose result has no status', async () => {
    const sent: string[] = [];
    const isOpen = async (): Promise<boolean> => sent.push('probe') > 0;
    const gate = new StatementGate('mysql', { statements: [], isOpen });
    const send = (sql: string, result?: unknown) => gate.send(sql, () => (sent.push(sql), result)).catch(String);
    await send('SELECT');
    await send('SET', [{ affectedRows: 0, serverStatus: 3 }]);
    await send('CALL');
    await send('INSERT', Promise.reject(new Error('duplicate')));
    await send('UPDATE', [{ affectedRows: 0, serverStatus: 2 }]);
    await send('DELETE');
    expect(sent.join()).toBe('SELECT,SET,CALL,probe,INSERT,probe,UPDATE,probe,DELETE');
  });

  it.each(['SHOW WARNINGS', 'show count(*) errors;', 'SELECT @@error_count AS errors', 'SELECT ROW_COUNT()'])(
    'asks the server only after %s, whose result the probe would erase',
    async (diagnostic) => {
      const sent: string[] = [];
      const isOpen = async (): Promise<boolean> => sent.push('probe') > 0;
      const gate = new StatementGate('mysql', { statements: [], isOpen });
      const withWrite = `${diagnostic}; DELETE FROM t`;
      for (const sql of ['CALL', diagnostic, withWrite]) await gate.send(sql, () => sent.push(sql));
      expect(sent).toEqual(['CALL', diagnostic, 'probe', withWrite]);
    },
  );

  it('sends no statement while the server is asked, or after it has failed to answer', async () => {
    const [answer, send] = [deferred(), jest.fn()];
    const isOpen = (): Promise<boolean> => answer.promise.then(() => Promise.reject(new Error('No answer.')));
    const gate = new StatementGate('mysql', { statements: [], isOpen });
    await gate.send('CALL', () => undefined);
    const first = gate.send('UPDATE', send);
    await new Promise((resolve) => setImmediate(resolve));
    const second = gate.send('DELETE', send);
    answer.resolve();
    await Promise.all([first, second].map((each) => expect(each).rejects.toThrow('No answer.')));
    expect(send).not.toHaveBeenCalled();
  });

  it('lets the probe pass, also if the library sends it in another async context', async () => {
    const outside = AsyncResource.bind((sql: string) => gate.send(sql, () => true));
    const isOpen = async (): Promise<boolean> => Boolean(await outside('SAVEPOINT probe'));
    const gate: StatementGate = new StatementGate('mysql', { statements: ['SAVEPOINT probe'], isOpen });
    await gate.send('CALL', () => undefined);
    expect(await gate.send('UPDATE', () => 'sent')).toBe('sent');
  });

  it('asks the server also before a statement that continues the async context of the last one', async () => {
    const gate = new StatementGate('mysql', { statements: [], isOpen: async () => false });
    let sendNext!: () => Promise<unknown>;
    await gate.send('CALL', () => void (sendNext = AsyncResource.bind(() => gate.send('UPDATE', () => 'sent'))));
    await expect(sendNext()).rejects.toThrow(ONLY_THE_GUARD_MAY_END);
  });

  it('is idle again after a statement, so that a slow holder goes on sending signs of life', async () => {
    const gate = new StatementGate('postgres');
    expect([await gate.send('SELECT 1', () => gate.isIdle), gate.isIdle]).toEqual([false, true]);
  });

  it('lets a hook of the library send a statement from inside of another one', async () => {
    const gate = new StatementGate('sqlite');
    expect(await gate.send('UPDATE', () => gate.send('INSERT', () => 'sent'))).toBe('sent');
  });

  it('reads the status of the driver before each statement', () => {
    const [gate, connection] = [new StatementGate('postgres'), { getTransactionStatus: () => 'E' }];
    gate.watch(connection);
    gate.check('SELECT 1');
    connection.getTransactionStatus = () => 'I';
    expect(() => gate.check('SELECT 1')).toThrow(ONLY_THE_GUARD_MAY_END);
  });

  it('passes the last check of the guard, also if the library sends it in the async context of the work', async () => {
    const client = { query: async (_sql: string) => ROWS };
    const guard = guardOf({ dialect: 'postgres', run: (sql) => client.query(sql) }, (gate) => {
      intercept(client, { query: gate.shared(gate.asynchronous) });
      return client;
    });
    await guard.claim(claim, true);
    await guard.close(() => true);
    await expect(client.query('SELECT 1')).rejects.toThrow('after the end of its work');
    expect(await guard.verify(true)).toBeUndefined();
  });

  it('leaves a client as it has found it', () => {
    const client = Object.assign(Object.create({ query: String }), { execute: String });
    const restore = intercept(
      client,
      forMethods(['query', 'execute', 'missing'], new StatementGate('mysql').synchronous),
    );
    const { query } = client;
    expect(() => query('COMMIT')).toThrow(ONLY_THE_GUARD_MAY_END);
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
    await expect(client.query('COMMIT')).rejects.toThrow(ONLY_THE_GUARD_MAY_END);
    let isWork = true;
    await gate.close(() => isWork);
    await expect(client.query('SELECT 1')).rejects.toThrow('after the end of its work');
    isWork = false;
    expect(await client.query('COMMIT')).toBe('COMMIT');
  });

  it.each([
    ['mysql', 1062],
    ['postgres', 1213],
  ] as const)('lets the work on %s continue after the error %i', async (dialect, errno) => {
    const gate = new StatementGate(dialect);
    await gate.send('first', () => Promise.reject(Object.assign(new Error(), { errno }))).catch(String);
    expect(await gate.send('second', () => 'sent')).toBe('sent');
  });

  it('calls back once for a deadlock, and notices it', async () => {
    const deadlock = Object.assign(new Error('Deadlock found'), { errno: 1213 });
    const [gate, callback] = [new StatementGate('mysql'), jest.fn()];
    gate.asynchronous(([, answer]) => setImmediate(() => answer(deadlock)), ['first', callback]);
    await gate.close(() => true);
    await new Promise((resolve) => setImmediate(resolve));
    expect([callback.mock.calls, gate.failure?.reason]).toEqual([[[deadlock]], 'rolled-back']);
  });

  it('goes on after a statement of MySQL that has called back', async () => {
    const [gate, callback] = [new StatementGate('mysql'), jest.fn()];
    for (const sql of ['first', 'second']) gate.asynchronous(([, answer]) => answer(null, sql), [sql, callback]);
    await new Promise((resolve) => setImmediate(resolve));
    expect(callback.mock.calls).toEqual([
      [null, 'first'],
      [null, 'second'],
    ]);
  });

  it('calls back for a statement that it refuses, so that the work can end', async () => {
    const [gate, send, callback] = [new StatementGate('mysql'), jest.fn(), jest.fn()];
    gate.asynchronous(send, ['COMMIT', callback]);
    await new Promise((resolve) => setImmediate(resolve));
    expect(send).not.toHaveBeenCalled();
    expect(String(callback.mock.lastCall)).toContain(ONLY_THE_GUARD_MAY_END);
  });

  it('closes only after the statements that MySQL has queued', async () => {
    const [gate, answered] = [new StatementGate('mysql'), jest.fn()];
    void gate.send('first', () => new Promise((resolve) => setImmediate(resolve)).then(answered));
    await gate.close(() => true);
    expect(answered).toHaveBeenCalled();
  });

  it.each([
    [false, 'ended'],
    [true, undefined],
  ])('refuses `commit()` of the work, which is a failure unless the work has ended (%s)', async (hasEnded, reason) => {
    const gate = new StatementGate('postgres');
    if (hasEnded) await gate.close(() => true);
    await expect(gate.ending(String, [])).rejects.toThrow(
      hasEnded ? 'after the end of its work' : ONLY_THE_GUARD_MAY_END,
    );
    expect(gate.failure?.reason).toBe(reason);
  });

  it('stays in place for chained calls, and for the next transaction of a client', () => {
    const client = { query: String, self: () => client };
    const handle = createHandle(client, {});
    expect(handle.self() === handle).toBe(true);
    const restore = intercept(client, { query: () => 'first' });
    intercept(client, { query: () => 'second' });
    restore();
    expect(client.query()).toBe('second');
  });
});

describe('The guard of an SQL transaction', () => {
  const lost = new Error('Connection lost');

  /** @param error of the statement that removes the mark */
  function createGuard(dialect: SqlDialect, error?: Error, isEndedByWork = false): [SqlGuard, string[]] {
    const sent: string[] = [];
    const run = async (sql: string): Promise<unknown> => {
      sent.push(sql);
      if (error && /^(CLOSE|RELEASE)/.test(sql)) throw error;
      return ROWS;
    };
    return [guardOf({ dialect, run }, (gate) => gate, isEndedByWork), sent];
  }

  it('lets nothing commit if it cannot remove its mark', async () => {
    const verify = async ([guard]: [SqlGuard, string[]]): Promise<unknown> =>
      guard.claim(claim, true).then(() => guard.verify(true));
    expect(await verify(createGuard('sqlite', new Error('no such savepoint')))).toMatchObject({ reason: 'ended' });
    expect(await verify(createGuard('sqlite', lost, true))).toMatchObject({ reason: 'ended' });
    await expect(verify(createGuard('sqlite', lost))).rejects.toBe(lost);
  });

  it('marks with a cursor on PostgreSQL, which makes a hidden COMMIT fail', async () => {
    const [guard, sent] = createGuard('postgres');
    await guard.claim(claim, true);
    expect(sent.at(-1)).toContain('CURSOR WITH HOLD');
  });

  it.each([
    ['accepts', undefined, ONLY_THE_GUARD_MAY_END],
    ['fails at', lost, lost.message],
  ])('sends no statement after an error if SQLite without a status %s a new BEGIN', async (_how, error, message) => {
    const run = async (sql: string): Promise<void> => {
      if (sql === 'BEGIN' && error) throw error;
    };
    const gate = guardOf({ dialect: 'sqlite', run }, (given) => given).tx;
    const send = (result: () => unknown) => (gate as StatementGate).send('INSERT OR ROLLBACK', result);
    await send(() => Promise.reject(new Error('duplicate'))).catch(String);
    await expect(send(() => 'sent')).rejects.toThrow(message);
  });

  it('sends nothing to identify SQLite, and no claim after the transaction has ended', async () => {
    const [guard, sent] = createGuard('sqlite');
    await guard.identify();
    expect(() => (guard.tx as StatementGate).check('ROLLBACK')).toThrow(ONLY_THE_GUARD_MAY_END);
    await expect(guard.claim(claim, false)).rejects.toThrow(ONLY_THE_GUARD_MAY_END);
    expect(sent).toEqual([]);
  });
});

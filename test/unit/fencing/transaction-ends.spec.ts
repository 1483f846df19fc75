import { describe, expect, it } from '@jest/globals';
import { EventEmitter } from 'node:events';
import { setImmediate } from 'node:timers/promises';
import { readTransaction } from '../../../lib/fencing/observed-transactions.js';
import { TransactionWatch } from '../../../lib/fencing/transactions/transaction-watch.js';
import { readProvided, watchPromise } from '../../../lib/fencing/transactions/watching.js';
import { deferred } from '../../integration/nest/deferred.js';
import { FakeTransaction } from '../../integration/nest/fake-transaction.js';

// These imitations have the ends that the real libraries in `integration/libraries` can't show on PostgreSQL.

const FAILURE = new Error('The connection is lost.');
const succeed = async (..._args: unknown[]): Promise<unknown> => undefined;
const fail = (): Promise<never> => Promise.reject(FAILURE);
const failWith = (fields: object) => (): Promise<never> =>
  Promise.reject(Object.assign(new Error('It fails.'), fields));

const watchOf = async (tx: object): Promise<TransactionWatch> => (await readTransaction(tx)!.watch!())!;
const stateOf = (watch: TransactionWatch): string =>
  watch.isOpen ? 'open' : watch.hasSucceeded ? 'committed' : 'rolled back';

/** Returns the state of a transaction after these steps. */
async function stateAfter<Tx extends object>(tx: Tx, steps: (tx: Tx) => unknown): Promise<string> {
  const watch = await watchOf(tx);
  await steps(tx);
  await setImmediate();
  return stateOf(watch);
}

describe('A transaction of TypeORM', () => {
  /** Ends without a statement, as on SQL Server. */
  class Runner extends FakeTransaction {
    databaseConnection = {};
    isReleased = false;
    savepoints = 0;

    async commitTransaction(): Promise<void> {
      this.isTransactionActive = this.savepoints-- > 0;
    }

    async rollbackTransaction(): Promise<void> {
      this.isTransactionActive = this.savepoints-- > 0;
    }

    async release(): Promise<void> {
      this.isReleased = true;
    }
  }

  it.each<[string, string, Partial<Runner>, 'commit' | 'commitTransaction' | 'rollbackTransaction' | 'release']>([
    ['committed', 'a commit without a statement', {}, 'commitTransaction'],
    ['rolled back', 'a rollback without a statement', {}, 'rollbackTransaction'],
    ['open', 'the commit of a savepoint', { savepoints: 1 }, 'commitTransaction'],
    ['rolled back', 'the release of its runner', {}, 'release'],
    ['open', 'a release of the shared runner of SQLite', { release: async () => undefined }, 'release'],
    ['committed', 'a COMMIT on another driver than pg', {}, 'commit'],
  ])('is %s after %s', async (state, _end, members, method) => {
    expect(await stateAfter(Object.assign(new Runner(), members), (runner) => runner[method]())).toBe(state);
  });

  it('is rolled back if a client of pg gets that answer to its COMMIT', async () => {
    const connection = new EventEmitter();
    const query = async (): Promise<void> => {
      connection.emit('commandComplete', { text: 'ROLLBACK' });
      connection.emit('readyForQuery', { status: 'I' });
    };
    const runner = Object.assign(new Runner(), { databaseConnection: { escapeIdentifier: String, connection }, query });
    expect(await stateAfter(runner, () => runner.commit())).toBe('rolled back');
    expect(connection.eventNames()).toEqual([]);
  });

  it.each([
    ['rolled back', '25P02'],
    ['committed', '42601'],
  ])('is %s if its driver hides that answer, and the server has refused a statement with %s', async (state, code) => {
    const runner = Object.assign(new Runner(), {
      query: (sql: string) => (sql === 'COMMIT' ? succeed() : failWith({ code })()),
    });
    (await watchOf(runner)).workEnded();
    expect(await stateAfter(runner, () => runner.commit())).toBe(state);
  });

  it.each([
    ['rolled back', '/* retry */ ROLLBACK'],
    ['rolled back', 'ROLLBACK AND CHAIN'],
    ['rolled back', 'SELECT 1; abort; BEGIN'],
    ['rolled back', "PREPARE TRANSACTION 'a'"],
    ['committed', 'commit and chain'],
    ['open', "SELECT 'a; ROLLBACK'"],
    ['open', 'ROLLBACK TO "a"'],
  ])('is %s after `%s`', async (state, sql) => {
    expect(await stateAfter(new Runner(), (runner) => runner.query(sql))).toBe(state);
  });

  it.each([
    ['open', 'BEGIN book_seat(1); END;'],
    ['rolled back', 'ROLLBACK'],
  ])('on Oracle is %s after `%s`', async (state, sql) => {
    const runner = Object.assign(new Runner(), { dataSource: { driver: { options: { type: 'oracle' } } } });
    expect(await stateAfter(runner, () => runner.query(sql))).toBe(state);
  });

  it('is rolled back after a COMMIT that fails, whose error reaches the caller', async () => {
    const runner = Object.assign(new Runner(), { query: fail });
    expect(await stateAfter(runner, () => expect(runner.commit()).rejects.toBe(FAILURE))).toBe('rolled back');
  });

  it('undoes the work since an outer savepoint whose name a released one had too', async () => {
    const runner = new Runner();
    const watch = await watchOf(runner);
    const before = watch.workEnded();
    for (const sql of ['SAVEPOINT a', 'SAVEPOINT b', 'RELEASE b']) await runner.query(sql);
    const since = watch.workEnded();
    for (const sql of ['SAVEPOINT a', 'RELEASE a', 'ROLLBACK TO a']) await runner.query(sql);
    expect([before.isUndone, since.isUndone]).toEqual([false, true]);
  });
});

describe('A transaction of pg', () => {
  function createClient() {
    const connection = new EventEmitter();
    return { connection, escapeIdentifier: String, getTransactionStatus: () => 'T', query: succeed };
  }

  it('is committed when the server says so', async () => {
    const commit = ({ connection }: { connection: EventEmitter }): void => {
      connection.emit('commandComplete', { text: 'COMMIT' });
      connection.emit('readyForQuery', { status: 'I' });
    };
    expect(await stateAfter(createClient(), commit)).toBe('committed');
  });

  it('is rolled back when its connection ends, and leaves no listener there', async () => {
    const client = createClient();
    expect(await stateAfter(client, ({ connection }) => connection.emit('end'))).toBe('rolled back');
    expect(client.connection.eventNames()).toEqual([]);
  });

  it('counts as ended for a call that begins while its keys are released', async () => {
    const [client, released] = [createClient(), deferred()];
    (await watchOf(client)).onEnd(() => released.promise);
    client.connection.emit('end');
    await setImmediate();
    expect(stateOf(await watchOf(client))).toBe('rolled back');
    released.resolve();
  });

  it('is found through Drizzle, also if this version of pg has no status', async () => {
    const client = { ...createClient(), getTransactionStatus: undefined };
    const tx = { $with: succeed, rollback: succeed, session: { client } };
    expect(await stateAfter(tx, () => client.connection.emit('end'))).toBe('rolled back');
  });

  it('shows a savepoint in a statement that is an object', async () => {
    const client = createClient();
    const work = (await watchOf(client)).workEnded();
    await client.query({ text: 'ROLLBACK TO a' });
    expect(work.isUndone).toBe(true);
  });
});

describe('A transaction of Drizzle on mysql2 without a provider', () => {
  const createClient = () => ({ beginTransaction: succeed, query: async (_query: object) => [{}], release: succeed });

  it.each<[string, string, (client: ReturnType<typeof createClient>) => unknown]>([
    ['committed', 'its commit', (client) => client.query({ sql: 'commit' })],
    ['rolled back', 'its rollback', (client) => client.query({ sql: 'rollback' })],
    ['rolled back', 'the release of its connection', (client) => client.release()],
  ])('is %s after %s', async (state, _end, end) => {
    const client = createClient();
    expect(await stateAfter({ $with: succeed, rollback: succeed, session: { client } }, () => end(client))).toBe(state);
  });
});

describe('A transaction of Kysely', () => {
  const createConnection = () => ({
    executeQuery: async (_query: object) => ({ rows: [] }),
    commitTransaction: succeed,
    rollbackTransaction: succeed,
  });
  const createTrx = (connection: unknown): object => ({
    selectFrom: succeed,
    withoutPlugins: succeed,
    isTransaction: true,
    getExecutor: () => ({ provideConnection: async (use: (given: unknown) => unknown) => use(await connection) }),
  });

  it.each<[string, string, (connection: ReturnType<typeof createConnection>) => unknown]>([
    ['committed', 'a COMMIT', (connection) => connection.executeQuery({ sql: 'commit' })],
    ['committed', 'a commit without a statement', (connection) => connection.commitTransaction()],
    ['rolled back', 'a rollback without a statement', (connection) => connection.rollbackTransaction()],
    ['open', 'the rollback of a savepoint', (connection) => connection.rollbackTransaction('a')],
  ])('is %s after %s', async (state, _end, end) => {
    const connection = createConnection();
    expect(await stateAfter(createTrx(connection), () => end(connection))).toBe(state);
  });

  it('sends no statement of its own if no marker waits', async () => {
    const sent: string[] = [];
    const connection = { executeQuery: async ({ sql }: { sql: string }) => sent.push(sql) };
    await stateAfter(createTrx(connection), () => connection.executeQuery({ sql: 'commit' }));
    expect(sent).toEqual(['commit']);
  });

  it('keeps no key and saves no marker once it refuses its connection', async () => {
    expect(stateOf(await watchOf(createTrx(fail())))).toBe('rolled back');
  });

  it('also ends for a copy whose connection a stream has kept', async () => {
    const [connection, streamEnded] = [createConnection(), deferred()];
    await watchOf(createTrx(connection));
    const ofCopy = await watchOf(createTrx(streamEnded.promise.then(() => connection)));
    streamEnded.resolve();
    await setImmediate();
    await connection.commitTransaction();
    expect(stateOf(ofCopy)).toBe('committed');
  });
});

describe('A transaction of Knex', () => {
  function createTrx(parentTransaction?: object) {
    let settle!: (outcome?: unknown) => void;
    const executionPromise = new Promise((resolve) => (settle = resolve));
    const client = Object.assign(new EventEmitter(), { query: succeed });
    return {
      queryBuilder: succeed,
      isCompleted: () => false,
      rollback: succeed,
      client,
      parentTransaction,
      executionPromise,
      settle,
    };
  }

  it.each<[string, string, (trx: ReturnType<typeof createTrx>) => unknown]>([
    ['committed', 'its promise resolves', (trx) => trx.settle()],
    ['rolled back', 'its promise rejects', (trx) => trx.settle(fail())],
    ['rolled back', 'its promise resolves after a rollback', (trx) => trx.rollback().then(trx.settle)],
    ['committed', 'it sends a COMMIT', (trx) => trx.client.query({}, 'COMMIT;')],
    ['rolled back', 'the application sends a ROLLBACK', (trx) => trx.client.emit('query', { sql: 'ROLLBACK' })],
  ])('is %s when %s', async (state, _end, end) => expect(await stateAfter(createTrx(), end)).toBe(state));

  it('is open for a savepoint that has ended', () => {
    expect(readTransaction({ ...createTrx(createTrx()), isCompleted: () => true })!.isOpen()).toBe(true);
  });
});

describe('A transaction of Sequelize', () => {
  class Transaction {
    readonly sequelize = {};
    readonly connection = { query: succeed };
    /** Version 5 lacks it. */
    forceCleanup: unknown = succeed;
    afterCommit = succeed;
    commit = succeed;
    rollback = succeed;

    constructor(readonly parent?: Transaction) {}

    cleanup(): void {}
  }

  it('is rolled back after its rollback, also if that cleans up first', async () => {
    expect(await stateAfter(new Transaction(), (tx) => tx.rollback())).toBe('rolled back');
    expect(await stateAfter(new Transaction(), (tx) => tx.cleanup())).toBe('rolled back');
  });

  it.each([
    [6, 'committed', succeed],
    [5, 'open', undefined],
  ])('in version %i is %s when its commit cleans up, before the hooks run', async (_version, state, forceCleanup) => {
    const tx = Object.assign(new Transaction(), { forceCleanup, commit: () => new Promise(() => tx.cleanup()) });
    expect(await stateAfter(tx, () => void tx.commit())).toBe(state);
  });

  it('outlasts its savepoint', async () => {
    expect(await stateAfter(new Transaction(new Transaction()), (savepoint) => savepoint.commit())).toBe('open');
  });

  it('has ended when it is finished, but not when its savepoint is', () => {
    const finished = (parent?: Transaction) => Object.assign(new Transaction(parent), { finished: 'commit' });
    expect(readTransaction(finished())!.isOpen()).toBe(false);
    expect(readTransaction(finished(new Transaction()))!.isOpen()).toBe(true);
  });

  it('counts each statement as a use, because a SELECT can write too', async () => {
    const tx = new Transaction();
    const watch = await watchOf(tx);
    const readUse = watch.watchUse();
    await tx.connection.query('SAVEPOINT a');
    expect(readUse()).toBe('unused');
    await tx.connection.query('SELECT book_seat(1)');
    expect(readUse()).toBe('unknown');
  });

  it('shows the savepoints of SQL Server', async () => {
    const connection = { query: succeed, saveTransaction: succeed, rollbackTransaction: succeed };
    const watch = await watchOf(Object.assign(new Transaction(), { connection }));
    const before = watch.workEnded();
    await connection.saveTransaction(succeed, 'a');
    const inside = watch.workEnded();
    await connection.rollbackTransaction(succeed, 'a');
    expect([before.isUndone, inside.isUndone]).toEqual([false, true]);
  });
});

describe('A transaction of Prisma', () => {
  /** @param stack the open levels. Version 6 has none. */
  function createTx(stack?: string[], $queryRawUnsafe = succeed, _engine = { transaction: succeed }) {
    const members = {
      _clientVersion: '7.0.0',
      _activeProvider: 'postgresql',
      _engine,
      _createPrismaPromise: (run: (transaction: object) => unknown) => run({ id: 'a' }),
      $queryRawUnsafe,
      $executeRawUnsafe: succeed,
      [Symbol.for('prisma.client.transaction.scope_context')]: stack && { scopeState: { stack } },
    };
    const send = (action: string): Promise<unknown> =>
      _engine.transaction(action, {}, action === 'start' ? { newTxId: 'a' } : { id: 'a' });
    return new Proxy({ ...members, send }, {});
  }

  it.each([
    [6, undefined],
    [7, ['outer']],
  ])('of version %i ends with its commit or rollback', async (_version, stack) => {
    expect(await stateAfter(createTx(stack), (tx) => tx.send('commit'))).toBe('committed');
    expect(await stateAfter(createTx(stack), (tx) => tx.send('rollback'))).toBe('rolled back');
  });

  it.each([
    ['rolled back', 'P2028'],
    ['open', 'P2010'],
  ])('of version 6 is %s if a statement fails with %s', async (state, code) => {
    const tx = createTx(undefined, () => Promise.reject(Object.assign(new Error('It fails.'), { code })));
    expect(stateOf(await watchOf(tx))).toBe(state);
  });

  it.each([
    ['rolled back', 'with', true],
    ['committed', 'without', false],
  ])('is %s %s work that waits for it, because only then the server is asked', async (state, _word, hasWork) => {
    const tx = createTx(['outer'], () => Promise.reject(Object.assign(new Error('It fails.'), { code: '25P02' })));
    if (hasWork) (await watchOf(tx)).workEnded();
    expect(await stateAfter(tx, () => tx.send('commit'))).toBe(state);
  });

  it('is the same for all of its calls', async () => {
    const tx = createTx(['outer']);
    expect(await watchOf(tx)).toBe(await watchOf(tx));
  });

  it('keeps no key after its end', async () => {
    expect(await watchOf(createTx([]))).toBeUndefined();
  });

  it('undoes only the work of the nested transaction that is rolled back', async () => {
    const stack = ['outer'];
    const tx = createTx(stack);
    const watch = await watchOf(tx);
    const work = [watch.workEnded()];
    for (const level of ['first', 'second', 'third']) {
      stack.push(level);
      await tx.send('start');
      work.push(watch.workEnded());
    }
    for (const action of ['commit', 'rollback', 'commit']) await tx.send(action).then(() => stack.pop());
    await setImmediate();
    expect([stateOf(watch), ...work.map(({ isUndone }) => isUndone)]).toEqual(['open', false, false, true, true]);
  });

  it('is rolled back if its callback ends before a nested one', async () => {
    const stack = ['outer', 'nested'];
    const rollBackAll = (tx: ReturnType<typeof createTx>) => tx.send('rollback').then(() => stack.splice(0));
    expect(await stateAfter(createTx(stack), rollBackAll)).toBe('rolled back');
  });

  it('leaves nothing in its engine', async () => {
    const first = createTx(['outer']);
    await stateAfter(first, (tx) => tx.send('commit'));
    const { transaction } = first._engine;
    expect(stateOf(await watchOf(createTx(['outer'], succeed, first._engine)))).toBe('open');
    expect(first._engine.transaction).toBe(transaction);
  });
});

describe('A savepoint that a provider begins', () => {
  it('neither ends its transaction nor undoes earlier work, also if it fails to begin', async () => {
    const [tx, begin] = [{}, () => new TransactionWatch()];
    const run = async (register: (tx: object) => TransactionWatch): Promise<unknown[]> => {
      const before = register(tx).workEnded();
      await watchPromise(async (inner) => inner({}), begin, tx);
      await expect(watchPromise(fail, begin, tx)).rejects.toBe(FAILURE);
      return [readProvided(tx)!.isOpen(), before.isUndone];
    };
    expect(await watchPromise(run, begin)).toEqual([true, false]);
  });
});

describe('A failed statement on MySQL', () => {
  const errors: [string, number][] = [
    ['rolled back', 1213],
    ['rolled back', 1020],
    ['open', 1062],
  ];

  it.each(errors)('leaves a transaction %s with the code %i, and reaches its caller', async (state, errno) => {
    const error = Object.assign(new Error('It fails.'), { errno });
    const runner = Object.assign(new FakeTransaction(), {
      dataSource: { driver: { options: { type: 'mysql' } } },
      query: (_sql: string) => Promise.reject(error),
    });
    expect(await stateAfter(runner, () => expect(runner.query('UPDATE')).rejects.toBe(error))).toBe(state);
  });

  it.each(errors)('leaves it %s with the code %i in a callback', (state, errno) => {
    const watch = new TransactionWatch(() => ({ dialect: 'mysql', run: succeed }));
    const received: unknown[] = [];
    watch.readStatements()(([, callback]) => callback({ errno }), ['UPDATE', (error: unknown) => received.push(error)]);
    expect([stateOf(watch), received]).toEqual([state, [{ errno }]]);
  });
});

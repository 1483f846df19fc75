import { expect, it } from '@jest/globals';
import { fencedTransaction } from 'nestjs-fenced-lock';

const fence = { resource: 'a', token: 7 };
const KNEX = { client: {} };
const KYSELY = { selectFrom() {}, getExecutor: () => ({}) };

/** Returns the statements of a guarded transaction on PostgreSQL. */
async function statementsWith(transaction: object, connection: object): Promise<string> {
  const statements: string[] = [];
  const em = {
    config: { get() {} },
    getContext: () => em,
    getPlatform: () => new (class PostgreSqlPlatform {})(),
    getConnection: () => connection,
    getUnitOfWork: () => ({ getIdentityMap: () => ({ keys: () => [] }) }),
    getTransactionContext: () => transaction,
    isInTransaction: () => false,
    transactional: (work: (tx: object) => unknown) => work({ ...em, isInTransaction: () => true }),
    flush() {},
    async execute(sql: string) {
      statements.push(sql);
      return [sql.includes('version()') ? { value: 'PostgreSQL 17' } : { token: fence.token }];
    },
  };
  await fencedTransaction(em as any, fence, () => undefined);
  return statements.join('\n');
}

it.each([
  { version: '6', transaction: KNEX, connection: {}, hasTimeout: true },
  { version: '7.0', transaction: KYSELY, connection: {}, hasTimeout: false },
  { version: '7.2', transaction: KYSELY, connection: { handlePoolErrors() {} }, hasTimeout: true },
])(
  'A transaction gets an idle timeout only if the process survives a closed connection: MikroORM $version',
  async ({ transaction, connection, hasTimeout }) => {
    const statements = await statementsWith(transaction, connection);
    expect(statements.includes('idle_in_transaction_session_timeout')).toBe(hasTimeout);
  },
);

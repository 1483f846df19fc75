import { describe, expect, it, jest } from '@jest/globals';
import { fencedTransaction } from 'nestjs-fenced-lock';
import { PatchCheck } from '../../../lib/fencing/transactions/patch-check.js';

const fence = { resource: 'a', token: 7 };
const query = async (): Promise<unknown> => [{ token: fence.token }];
const passing = (tx: object) => (work: (given: object) => unknown) => work(tx);

describe('The warning about a changed library', () => {
  it('appears once, and says what is no longer refused', () => {
    using warn = jest.spyOn(process, 'emitWarning').mockReturnValue();
    for (const check of [new PatchCheck('ms', true), new PatchCheck('ms', true)]) check.requireMethods({}, ['query']);
    const message =
      'This version of ms is not supported. fencedTransaction() no longer refuses each statement that comes after the end of its work, ' +
      'or after a COMMIT or ROLLBACK of the work. Such a statement can run without the claim. ' +
      'Update nestjs-fenced-lock, or install an earlier version of that package.';
    expect(warn.mock.calls).toEqual([[message, 'LockOptionsWarning']]);
  });
});

it('A wrapper of `$transaction` that is bound to the first client gets one warning, which names it', async () => {
  using warn = jest.spyOn(process, 'emitWarning').mockReturnValue();
  const internals = { _clientVersion: '7', _activeProvider: 'postgresql', _engineConfig: {}, _executeRequest: query };
  const tx = { ...internals, $queryRawUnsafe: query, $executeRawUnsafe: query };
  const db: object = { ...tx, $connect() {}, $extends: () => ({ ...db }), $transaction: passing(tx) };
  expect(await fencedTransaction(db as any, fence, () => 'done')).toBe('done');
  expect(warn.mock.calls).toEqual([
    [expect.stringMatching(/^A wrapper of `\$transaction`.*pass on its `this`/), 'LockOptionsWarning'],
  ]);
});

describe('A mock that answers the claim itself causes no warning:', () => {
  const driver = { options: { type: 'postgres' } };
  const manager = { connection: { driver }, queryRunner: { isTransactionActive: true }, query };
  const prisma = { _activeProvider: 'postgresql', $queryRawUnsafe: query, $executeRawUnsafe: query };
  const knex = { raw: query, queryBuilder() {}, client: { dialect: 'postgresql' } };
  const dialect = { sqlToQuery() {}, escapeName: () => '"c"', escapeParam: () => '$1' };
  const postgres = { unsafe: () => ({ values: async () => [[fence.token]] }), json() {} };
  const sequelize: object = {
    getDialect: () => 'postgres',
    getQueryInterface() {},
    options: {},
    query,
    transaction: (_options: object, work: (tx: object) => unknown) => work({ sequelize, rollback() {} }),
  };

  it.each<[string, object]>([
    ['TypeORM', { driver, getRepository() {}, transaction: passing(manager) }],
    ['Prisma', { ...prisma, $connect() {}, $transaction: passing(prisma) }],
    ['Knex', { ...knex, transaction: passing({ ...knex, isTransaction: true }) }],
    ['Drizzle', { dialect, transaction: passing({ dialect, session: {}, execute: query, rollback() {} }) }],
    ['Sequelize', sequelize],
    [
      'postgres.js',
      { ...postgres, begin: (_mode: string, work: (tx: object) => unknown) => work({ ...postgres, savepoint() {} }) },
    ],
  ])('%s', async (_, db) => {
    using warn = jest.spyOn(process, 'emitWarning').mockReturnValue();
    expect(await fencedTransaction(db as any, fence, () => 'done')).toBe('done');
    expect(warn).not.toHaveBeenCalled();
  });
});

import { describe, expect, it } from '@jest/globals';
import { claimFence, fencedFindOne, fencedUpdateOne, fencingSchemaSql, LockOptionsError } from 'nestjs-fenced-lock';

const fence = { resource: 'a', token: 7 };

describe('Guarded writes', () => {
  it.each([
    [undefined],
    [[]],
    [[{ affectedRows: 1 }, undefined]],
    [[{ token: 6 }]],
    [{ ok: 1 }],
    [{ value: { _id: 1 } }],
  ])('take the reply %j for no claim', async (reply) => {
    const query = async () => reply;
    const collection = { findOneAndUpdate: query };
    const mongo = { db: { collection: () => collection }, session: { inTransaction: () => true } };
    for (const db of [{ dialect: 'mysql', query }, { dialect: 'sqlite', query }, mongo]) {
      await expect(claimFence(db, fence)).rejects.toThrow(LockOptionsError);
    }
    await expect(fencedFindOne(collection, { _id: 1 }, fence)).rejects.toThrow(LockOptionsError);
  });

  it('refuse an unsupported database', async () => {
    const db = { driver: { options: { type: 'mssql' } }, query: async () => [{ token: 7 }] };
    await expect(claimFence(db, fence)).rejects.toThrow('Invalid database "mssql"');
    expect(() => fencingSchemaSql('mssql' as never)).toThrow('Invalid dialect "mssql"');
  });

  it.each([
    ['filter', {}, { $set: { a: 1 } }],
    ['filter', { _id: undefined }, { $set: { a: 1 } }],
    ['update', { _id: 1 }, { a: 1 }],
    ['update', { _id: 1 }, [{ $set: { a: 1 } }]],
    ['update', { _id: 1 }, { $unset: { fence: 1 } }],
    ['update', { _id: 1 }, { $rename: { a: 'fence' } }],
  ])('refuse the %s of (%j, %j) before they send a command', async (option, filter, update) => {
    const collection = { findOneAndUpdate: () => Promise.reject(new Error('The collection was called.')) };
    await expect(fencedUpdateOne(collection, filter, update, fence)).rejects.toMatchObject({ option });
  });
});

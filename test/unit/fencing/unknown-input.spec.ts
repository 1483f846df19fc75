import { describe, expect, it, jest } from '@jest/globals';
import {
  claimFence,
  fencedFindOne,
  fencedGet,
  fencedSet,
  fencedTransaction,
  fencedUpdateOne,
  fencingSchemaSql,
  LockManager,
  LockOptionsError,
  MemoryStore,
  type Lock,
} from 'nestjs-fenced-lock';
import { PHRASES } from '../../support/phrases.js';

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

  describe('with a lock', () => {
    const SENT = new Error('A command was sent.');
    const send = (): Promise<never> => Promise.reject(SENT);
    const redis = { eval: send };
    const collection = { findOneAndUpdate: send };
    const locks = new LockManager(new MemoryStore());

    it.each<[string, (lock: Lock | undefined) => Promise<unknown>]>([
      ['fencedTransaction', (lock) => fencedTransaction({ connect: send }, lock, () => undefined)],
      ['claimFence', (lock) => claimFence({ query: send }, lock)],
      ['fencedGet', (lock) => fencedGet(redis, 'a', lock)],
      ['fencedSet', (lock) => fencedSet(redis, 'a', { value: 'a', lock })],
      ['fencedFindOne', (lock) => fencedFindOne(collection, { _id: 1 }, lock)],
      ['fencedUpdateOne', (lock) => fencedUpdateOne(collection, { _id: 1 }, { $set: { a: 1 } }, lock)],
    ])('%s takes it, and refuses a missing one, and one without a token', async (_, guard) => {
      await expect(locks.withLock('a', guard)).rejects.toBe(SENT);
      for (const missing of [undefined, null, 7, {}, Promise.resolve()]) {
        await expect(guard(missing as never)).rejects.toThrow(/^Invalid lock .*`@CurrentLock\(\)`/);
      }
      await expect(locks.withLock('a', { slots: 2 }, guard)).rejects.toThrow(PHRASES.parallelHolders);
      await expect(locks.withLock('a', { mode: 'shared' }, guard)).rejects.toThrow(PHRASES.parallelHolders);
    });

    it.each<[string, (token?: number) => Promise<unknown>]>([
      ['fencedTransaction', (token) => fencedTransaction({ connect: send }, { resource: 'a', token }, () => undefined)],
      ['claimFence', (token) => claimFence({ query: send }, { resource: 'a', token })],
      ['fencedGet', (token) => fencedGet(redis, 'a', { token })],
      ['fencedSet', (token) => fencedSet(redis, 'a', { value: 'a', token })],
      ['fencedFindOne', (token) => fencedFindOne(collection, { _id: 1 }, { token })],
      ['fencedUpdateOne', (token) => fencedUpdateOne(collection, { _id: 1 }, { $set: { a: 1 } }, { token })],
    ])('%s takes the token of an optional parameter, and refuses a missing one', async (_, write) => {
      await expect(write(7)).rejects.toBe(SENT);
      await expect(write(undefined)).rejects.toThrow(/^Invalid token undefined.*don't mock the lock/);
    });

    it('say how to pass a bare token', async () => {
      const token = 7 as never;
      await expect(fencedTransaction({ connect: send }, token, () => 1)).rejects.toThrow('Give `{ resource, token }`');
      await expect(fencedGet(redis, 'a', token)).rejects.toThrow('Give `{ token }`');
    });
  });

  it.each(['close', 'end', 'destroy'])('refuse an unknown client, and do not call %s() on it', async (name) => {
    const end = jest.fn();
    const runtime = { query: end, [name]: end };
    const client = { connect: async () => runtime, [name]: end };
    await expect(fencedTransaction(client as never, fence, () => 1)).rejects.toThrow(/^Invalid pool.*`claimFence`/);
    expect(end).not.toHaveBeenCalled();
  });

  it('give a connection back that cannot run a statement', async () => {
    const release = jest.fn();
    const pool = { connect: async () => ({ release }) };
    await expect(fencedTransaction(pool as never, fence, () => 1)).rejects.toThrow('have no `query()`');
    expect(release.mock.calls).toEqual([[]]);
  });

  it('take an adapter with the methods of pg, whatever else it has', async () => {
    const [release, close] = [jest.fn(), jest.fn()];
    const query = async () => ({ rows: [{ token: 7 }] });
    const connect = async () => ({ query, release, close });
    const adapter = { connect, query, execute: query, transaction: query, raw: query, close };
    expect(await fencedTransaction(adapter, fence, () => 1)).toBe(1);
    expect([release.mock.calls, close.mock.calls]).toEqual([[[false]], []]);
  });

  it.each(['', 'a"b', 'a`b', 'a?', '$1', 7])('refuse the schema %j', (schema) => {
    expect(() => fencingSchemaSql('postgres', { schema: schema as string })).toThrow(/^Invalid schema/);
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

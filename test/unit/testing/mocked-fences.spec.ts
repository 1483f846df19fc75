import { describe, expect, it, jest } from '@jest/globals';
import { claimFence, fencedTransaction, StaleTokenError } from 'nestjs-fenced-lock';
import { mockFences } from 'nestjs-fenced-lock/testing';

const fence = { resource: 'invoice:5', token: 1 };

describe('mockFences', () => {
  it('is advised for a mock that answers no claim', async () => {
    const manager = { query: async () => [] };
    await expect(claimFence(manager, fence)).rejects.toThrow('`mockFences()`');
    await expect(fencedTransaction({ transaction: jest.fn() }, fence, () => 1)).rejects.toThrow('`mockFences()`');
  });

  it('gives the work its mock, also in a nested call, and calls no method', async () => {
    const [db, tx] = [{ transaction: jest.fn() }, { query: jest.fn(async () => []) }];
    mockFences(db, tx);
    await claimFence(tx, fence);
    expect(await fencedTransaction(db, fence, () => fencedTransaction(db, fence, (inner) => inner))).toBe(tx);
    expect([db.transaction.mock.calls, tx.query.mock.calls]).toEqual([[], []]);
  });

  it('refuses only the resource that is claimed elsewhere, before the work', async () => {
    const db = { transaction: jest.fn(), query: jest.fn(async () => []) };
    const work = jest.fn(() => 'done');
    mockFences(db).claimElsewhere('invoice:5');
    await expect(fencedTransaction(db, fence, work)).rejects.toThrow(StaleTokenError);
    await expect(claimFence(db, fence)).rejects.toThrow(StaleTokenError);
    expect(work).not.toHaveBeenCalled();
    expect(await fencedTransaction(db, { ...fence, resource: 'invoice:6' }, work)).toBe('done');
  });
});

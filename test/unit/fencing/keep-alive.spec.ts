import { describe, expect, it, jest } from '@jest/globals';
import { toClaim } from '../../../lib/fencing/fence.js';
import { claimInSql } from '../../../lib/fencing/sql-claim.js';
import { keepAlive } from '../../../lib/fencing/transactions/keep-alive.js';
import { eventually } from '../../support/eventually.js';

const claim = toClaim({ resource: 'a', token: 7 });

describe('The signs of life of a transaction with a bare token', () => {
  it.each([
    [true, '30s'],
    [false, null],
  ])('begin (%s) if the claim returns the timeout %j in an array, as with Bun.SQL', async (isSet, timeout) => {
    expect(await claimInSql({ dialect: 'postgres', run: () => [[7, timeout]] }, claim, 30_000)).toBe(isSet);
  });

  it('continue until the transaction ends, and no longer', async () => {
    const [ended, running] = [jest.fn(async () => undefined), jest.fn(async () => undefined)];
    await keepAlive(3, claim, AbortSignal.abort(), ended);
    const closed = new AbortController();
    const keptAlive = keepAlive(3, claim, closed.signal, running);
    await eventually(() => expect(running.mock.calls.length).toBeGreaterThan(2)).finally(() => closed.abort());
    await keptAlive;
    expect(ended).not.toHaveBeenCalled();
  });
});

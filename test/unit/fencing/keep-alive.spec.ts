import { describe, expect, it, jest } from '@jest/globals';
import { toClaim } from '../../../lib/fencing/fence.js';
import { claimInSql } from '../../../lib/fencing/sql-claim.js';
import { keepAlive } from '../../../lib/fencing/transactions/keep-alive.js';
import { eventually } from '../../support/eventually.js';

describe('The signs of life of a transaction with a bare token', () => {
  it.each([
    [1, '30s'],
    [0, null],
  ])('begin %i times if the claim returns the timeout %j in an array, as with Bun.SQL', async (times, timeout) => {
    const onSet = jest.fn();
    const claim = toClaim({ resource: 'a', token: 7 });
    await claimInSql({ dialect: 'postgres', run: () => [[7, timeout]] }, claim, { ms: 30_000, onSet });
    expect(onSet).toHaveBeenCalledTimes(times);
  });

  it('continue until the transaction ends, and no longer', async () => {
    const [ended, running] = [jest.fn(async () => undefined), jest.fn(async () => undefined)];
    await keepAlive({ timeoutMs: 3, lock: undefined }, ended)();
    const stop = keepAlive({ timeoutMs: 3, lock: undefined }, running);
    await eventually(() => expect(running.mock.calls.length).toBeGreaterThan(2)).finally(stop);
    expect(ended).not.toHaveBeenCalled();
  });
});

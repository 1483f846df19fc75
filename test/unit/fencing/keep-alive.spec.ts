import { describe, expect, it, jest } from '@jest/globals';
import { keepAlive } from '../../../lib/fencing/transactions/keep-alive.js';
import { eventually } from '../../support/eventually.js';

describe('The signs of life of a transaction with a bare token', () => {
  it('continue until the transaction ends, and no longer', async () => {
    const [ended, running] = [jest.fn(async () => undefined), jest.fn(async () => undefined)];
    await keepAlive({ timeoutMs: 3, lock: undefined }, ended)();
    const stop = keepAlive({ timeoutMs: 3, lock: undefined }, running);
    await eventually(() => expect(running.mock.calls.length).toBeGreaterThan(2)).finally(stop);
    expect(ended).not.toHaveBeenCalled();
  });
});

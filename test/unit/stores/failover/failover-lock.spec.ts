import { describe, expect, it, jest } from '@jest/globals';
import { FailoverLock } from '../../../../lib/stores/failover/failover-lock.js';

describe('FailoverLock', () => {
  it('reports a loss that happened before the subscription', () => {
    const lock = new FailoverLock('k', 'o', 1);
    let lose!: () => void;
    lock.recordPostgres('postgres', (lost) => {
      lose = lost;
      return () => undefined;
    });
    lose();
    const lost = jest.fn();
    lock.onLoss(lost);
    expect(lost).toHaveBeenCalledTimes(1);
  });

  it('subscribes to losses once, until PostgreSQL has the lock no longer', () => {
    const lock = new FailoverLock('k', 'o', 1);
    const stop = jest.fn();
    const subscribe = jest.fn(() => stop);
    lock.recordPostgres('both', subscribe);
    lock.recordPostgres('postgres', subscribe);
    expect(subscribe).toHaveBeenCalledTimes(1);
    lock.forgetPostgres();
    expect(stop).toHaveBeenCalledTimes(1);
    lock.recordPostgres('both', subscribe);
    expect(subscribe).toHaveBeenCalledTimes(2);
  });

  it('does not report a loss after the unsubscription', () => {
    const lock = new FailoverLock('k', 'o', 1);
    let lose!: () => void;
    lock.recordPostgres('postgres', (lost) => {
      lose = lost;
      return () => undefined;
    });
    const lost = jest.fn();
    lock.onLoss(lost)();
    lose();
    expect(lost).not.toHaveBeenCalled();
  });
});

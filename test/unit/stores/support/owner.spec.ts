import { describe, expect, it, jest } from '@jest/globals';
import { hostname } from 'node:os';
import { systemRuntime } from '../../../../lib/common/runtime.js';
import { Owners, readOwner, ticketOwner } from '../../../../lib/stores/support/owner.js';

const AT = { monotonic: 5, wall: Date.UTC(2031, 4, 6, 7, 8, 9, 10) };

describe('An owner id', () => {
  it('is never created twice', () => {
    const makers = [new Owners(systemRuntime.random), new Owners(systemRuntime.random)];
    const made = Array.from({ length: 2000 }, (_, index) => makers[index % 2]!.next(AT));
    expect(new Set(made).size).toBe(made.length);
  });

  it("can't be guessed from values of `Math.random`", () => {
    const guess = jest.spyOn(Math, 'random').mockReturnValue(0.5);
    try {
      const made = Array.from({ length: 1000 }, () => new Owners(systemRuntime.random, 'host').next(AT));
      expect(new Set(made.map((owner) => /-([0-9a-f]{12})\//.exec(owner)![1])).size).toBe(made.length);
      expect(guess).not.toHaveBeenCalled();
    } finally {
      guess.mockRestore();
    }
  });

  it('tells who requested the lock, and when', () => {
    const owner = new Owners(systemRuntime.random, 'billing-7c9-x2x9k').next(AT);
    expect(readOwner(owner)).toEqual({ pod: 'billing-7c9-x2x9k', pid: process.pid, since: new Date(AT.wall) });
    // On the way back from Postgres to Redis it gets a second one there.
    expect(readOwner(`${owner}/again`)).toEqual(readOwner(owner));
  });

  it('tells whether the key belongs to a leader or to a semaphore', () => {
    const owners = new Owners(systemRuntime.random, 'pod');
    const holder = { pod: 'pod', pid: process.pid, since: new Date(AT.wall) };
    expect(readOwner(owners.next(AT, 0, { isElection: true }))).toEqual({ ...holder, leader: true });
    expect(readOwner(`${owners.next(AT, 0, { slots: 12 })}/again`)).toEqual({ ...holder, slots: 12 });
  });

  it('tells whether the lock is in transfer', () => {
    const owner = new Owners(systemRuntime.random).next(AT);
    expect(readOwner(ticketOwner(owner, 'af09'))).toEqual({ ...readOwner(owner), inTransfer: true });
  });

  it('begins with the same text for all attempts of a manager, which includes the host name', () => {
    const owners = new Owners(systemRuntime.random);
    const [one, other] = [owners.next(AT), owners.next({ ...AT, wall: AT.wall + 1 })];
    expect(one.split('/')[0]).toBe(other.split('/')[0]);
    expect(
      one.startsWith(
        hostname()
          .replace(/[^\w.-]/g, '-')
          .slice(-48),
      ),
    ).toBe(true);
  });

  it.each([
    ['a host/with spaces', 'a-host-with-spaces'],
    ['x'.repeat(60) + 'end', 'x'.repeat(45) + 'end'],
    ['ключ', '----'],
    ['', 'unnamed'],
  ])('contains neither spaces nor slashes of the host name, and is short (%j)', (host, pod) => {
    const owner = new Owners(systemRuntime.random, host).next(AT);
    expect(owner).toMatch(/^[\w.-]+\/[0-9a-z]+-[0-9a-z]+$/);
    expect(owner.length).toBeLessThan(100);
    expect(readOwner(owner)?.pod).toBe(pod);
  });

  it.each(['', 'o', 'a/b', 'contract/4f', 'released/x', '3fa9c1d2/0b9e'])(
    'that was not made here says nothing (%j)',
    (owner) => {
      expect(readOwner(owner)).toBeUndefined();
    },
  );
});

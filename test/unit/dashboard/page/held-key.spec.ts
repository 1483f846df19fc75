import { describe, expect, it } from '@jest/globals';
import { heldSince, holdsOf, mostUrgentLock, toHeldKeys, waitersOf } from '../../../../lib/dashboard/page/held-key.js';
import { describeKind } from '../../../../lib/dashboard/page/lock-columns.js';
import type { LockRow, PastHold } from '../../../../lib/dashboard/protocol.js';

const NOW = 1_800_000_000_000;
const lock = (key: string, more: Partial<LockRow> = {}): LockRow => ({ key, holderId: '1', ...more });

describe('toHeldKeys', () => {
  it('groups the slots of a semaphore, and nothing else', () => {
    const keys = toHeldKeys([
      lock('photos#slot-2', { slots: 4 }),
      lock('photos', { slots: 4 }),
      lock('report#slot-2'),
      lock('report'),
    ]);
    expect([...keys.keys()]).toEqual(['photos', 'report#slot-2', 'report']);
    expect(keys.get('photos')).toMatchObject({ slots: 4, locks: [{ key: 'photos#slot-2' }, { key: 'photos' }] });
    expect([...keys.values()].map(describeKind)).toEqual(['2 of 4 slots', undefined, undefined]);
  });

  it('counts a lock without slots as a holder of the semaphore', () => {
    const [photos] = toHeldKeys([lock('photos'), lock('photos#slot-2', { slots: 3 })]).values();
    expect(describeKind(photos!)).toBe('2 of 3 slots');
  });

  it('marks leaders', () => {
    const [feed] = toHeldKeys([lock('feed', { leader: true })]).values();
    expect(describeKind(feed!)).toBe('leader');
  });
});

describe('A semaphore', () => {
  const slots = [
    lock('photos', { slots: 3, since: NOW - 10, expiresAt: NOW + 2000, leaseMs: 2000, waiters: 1 }),
    lock('photos#slot-2', { slots: 3, since: NOW - 30, expiresAt: NOW + 5000, leaseMs: 30_000, waiters: 1 }),
    lock('photos#slot-3', { slots: 3, since: NOW - 20, expiresAt: NOW + 1000, leaseMs: 9000, keptByMinHold: true }),
  ];
  const [photos] = toHeldKeys(slots).values();

  it('has the condition of its most urgent slot, not of one that is kept by minHold', () => {
    expect(mostUrgentLock(photos!, NOW).key).toBe('photos#slot-2');
    expect(mostUrgentLock(toHeldKeys([slots[0]!, slots[2]!]).get('photos')!, NOW).key).toBe('photos');
  });

  it('is held since its first holder got it, and counts a waiting process once', () => {
    expect([heldSince(photos!), waitersOf(photos!)]).toEqual([NOW - 30, 1]);
  });

  it('has the past holds of all slots', () => {
    const hold = (key: string, to: number): [string, PastHold] => [key, { key, to, end: 'released' }];
    const pastHolds = new Map([hold('photos#slot-2', 2), hold('photos', 1), hold('other', 3)]);
    expect(holdsOf('photos', pastHolds).map(({ key }) => key)).toEqual(['photos', 'photos#slot-2']);
  });
});

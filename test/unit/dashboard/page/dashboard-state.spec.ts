import { beforeEach, describe, expect, it } from '@jest/globals';
import {
  applyUpdate,
  conditionOf,
  findLosses,
  INITIAL_STATE,
  type DashboardState,
} from '../../../../lib/dashboard/page/dashboard-state.js';
import { holdsOf } from '../../../../lib/dashboard/page/held-key.js';
import type { LockRow, PastHold, Update } from '../../../../lib/dashboard/protocol.js';

const SERVER_TIME = 1_800_000_000_000;
/** The clock of the browser is wrong. */
const BROWSER_TIME = 5_000_000;

let state: DashboardState;
beforeEach(() => {
  state = INITIAL_STATE;
});

const lock = (key: string, more: Partial<LockRow> = {}): LockRow => ({
  key,
  holderId: `id of ${key}`,
  token: 1,
  ...more,
});
const hold = (more: Partial<PastHold> = {}): PastHold => ({
  key: 'a',
  token: 1,
  from: SERVER_TIME - 5000,
  to: SERVER_TIME,
  end: 'ended',
  ...more,
});
const tokensOf = (key: string): unknown[] => holdsOf(key, state.pastHolds).map(({ token, end }) => `${token} ${end}`);

function apply(update: Partial<Update>): void {
  const rest = { changed: [], removed: [], truncated: false, readAt: SERVER_TIME, pastHolds: [] };
  state = applyUpdate(state, { now: SERVER_TIME, ...rest, ...update }, BROWSER_TIME);
}

describe('applyUpdate', () => {
  it('keeps a past hold when its key is handed over, and still has its token', () => {
    apply({ full: true, changed: [lock('a')] });
    apply({ changed: [lock('a', { holderId: 'waiter' })], pastHolds: [hold()] });
    expect(tokensOf('a')).toEqual(['1 ended']);
  });

  it('changes single locks, or replaces all of them', () => {
    apply({ full: true, changed: [lock('a'), lock('b')] });
    apply({ changed: [lock('b', { waiters: 2 }), lock('c')], removed: ['a'] });
    expect([...state.locks.values()]).toEqual([lock('b', { waiters: 2 }), lock('c')]);
    apply({ full: true, changed: [lock('d')] });
    expect([...state.locks.keys()]).toEqual(['d']);
  });

  it('measures how far the clock of the server is ahead', () => {
    apply({});
    expect(BROWSER_TIME + state.clockOffsetMs).toBe(SERVER_TIME);
  });

  it('keeps what an update does not contain, except a read error', () => {
    apply({ jobs: [{ name: 'job', schedule: '* * * * *', runs: [], missed: [] }], readError: 'unreachable' });
    expect(state.readError).toBe('unreachable');
    apply({});
    expect([state.jobs.length, state.readError]).toEqual([1, undefined]);
  });

  it('keeps past holds in order, without those that have not ended after all', () => {
    apply({ pastHolds: [hold({ token: 1 }), hold({ token: 2, to: SERVER_TIME + 5 }), hold({ key: 'b' })] });
    apply({ pastHolds: [hold({ token: 1, to: SERVER_TIME + 10, end: 'released' })] });
    expect(tokensOf('a')).toEqual(['2 ended', '1 released']);
    apply({ changed: [lock('a', { token: 2 })] });
    expect(tokensOf('a')).toEqual(['1 released']);
  });

  it('keeps a limited number of past holds and latencies', () => {
    for (let round = 0; round < 20; round++) {
      apply({
        pastHolds: Array.from({ length: 1000 }, (_, index) => hold({ token: round * 1000 + index })),
        health: { status: 'up', nodes: [{ node: `node-${round}`, state: 'up', latencyMs: 1 }] },
      });
    }
    expect(state.pastHolds.size).toBe(5000);
    expect(holdsOf('a', state.pastHolds)[0]).toMatchObject({ token: 15_000 });
    expect([...state.latencies.keys()]).toEqual(['node-19']);
    for (let round = 0; round < 100; round++) {
      apply({ health: { status: 'down', nodes: [{ node: 'node-19', state: 'down' }] } });
    }
    expect(state.latencies.get('node-19')).toHaveLength(60);
  });
});

describe('conditionOf', () => {
  it.each([
    [30_000, 'well'],
    [16_600, 'well'],
    [16_400, 'late'],
    [9100, 'late'],
    [8900, 'critical'],
    [0, 'critical'],
  ])('rates a lease of 30 s with %i ms left as %s', (leftMs, condition) => {
    const leased = lock('a', { expiresAt: SERVER_TIME + leftMs, leaseMs: 30_000 });
    expect(conditionOf(leased, SERVER_TIME)).toBe(condition);
    expect(conditionOf({ ...leased, keptByMinHold: true }, SERVER_TIME)).toBe('well');
    expect(conditionOf({ ...leased, inTransfer: true }, SERVER_TIME)).toBe('well');
    expect(conditionOf(lock('a'), SERVER_TIME)).toBe('well');
  });
});

describe('findLosses', () => {
  it('returns each loss once, the latest first', () => {
    const statistics = { waitHistogram: [], intervals: [], labels: [], lossCount: 2 };
    apply({
      server: { manager: 'default', pod: 'p', pid: 7, release: false },
      pastHolds: [
        hold({ token: 1, end: 'expired', to: SERVER_TIME + 1 }),
        hold({ token: 2, end: 'lost', reason: 'taken', to: SERVER_TIME + 3 }),
        hold({ token: 3, end: 'released' }),
        hold({ token: 4, end: 'forced' }),
      ],
      statistics: {
        ...statistics,
        losses: [
          { at: SERVER_TIME + 2, key: 'old', token: 9, heldMs: 10, reason: 'expired' },
          { at: SERVER_TIME + 3, key: 'a', token: 2, heldMs: 10, reason: 'taken' },
        ],
      },
    });
    const losses = findLosses(state);
    expect(losses.map(({ key, token }) => `${key} ${token}`)).toEqual(['a 2', 'old 9', 'a 1']);
    expect(losses[1]).toMatchObject({ pod: 'p', pid: 7, from: SERVER_TIME - 8, end: 'lost' });
  });
});

it('A lock of the server process that this dashboard has released is no loss', () => {
  const losses = [{ at: SERVER_TIME, key: 'a', token: 1, heldMs: 5000, reason: 'taken' }] as const;
  apply({
    server: { manager: 'default', pod: 'shop', pid: 1, release: true },
    statistics: { waitHistogram: [], intervals: [], labels: [], losses, lossCount: 1 },
  });
  expect(findLosses(state)).toHaveLength(1);
  apply({ pastHolds: [hold({ end: 'forced' })] });
  expect(findLosses(state)).toEqual([]);
});

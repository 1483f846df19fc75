import { describe, expect, it } from '@jest/globals';
import { toHeldKeys } from '../../../../lib/dashboard/page/held-key.js';
import { KEY_COLUMN, LOCK_COLUMNS } from '../../../../lib/dashboard/page/lock-columns.js';
import { selectKeys, type LockSelection } from '../../../../lib/dashboard/page/lock-selection.js';
import type { LockRow } from '../../../../lib/dashboard/protocol.js';

const NOW = 1_800_000_000_000;
const SERVER = { manager: 'default', pod: 'blue', pid: 1, release: false };
const well = { expiresAt: NOW + 30_000, leaseMs: 30_000 };
const late = { expiresAt: NOW + 5000, leaseMs: 30_000 };
const locks: readonly LockRow[] = [
  { key: 'job:b', holderId: '1', pod: 'blue', pid: 1, since: NOW - 10, ...well, token: 3, waiters: 2 },
  { key: 'JOB:a', holderId: '2', pod: 'green', pid: 1, since: NOW - 30, ...late, token: 2, waiters: 0 },
  { key: 'ticket:1', holderId: '3', pod: 'blue', pid: 2, since: NOW - 20, token: 1 },
  { key: '<b>', holderId: '4' },
];

function select(selection: Partial<LockSelection>): readonly string[] {
  const all: LockSelection = { query: '', filter: 'all', sortedBy: KEY_COLUMN, isDescending: false };
  const selected = selectKeys(toHeldKeys(locks).values(), { ...all, ...selection }, SERVER, NOW);
  return selected.map(({ key }) => key);
}

const column = (id: string) => LOCK_COLUMNS.find((each) => each.id === id)!;

describe('selectKeys', () => {
  it('returns all keys in order', () => {
    expect(select({})).toEqual(['<b>', 'JOB:a', 'job:b', 'ticket:1']);
  });

  it.each([
    ['job', ['JOB:a', 'job:b']],
    [' Ticket ', ['ticket:1']],
    ['blue', ['job:b', 'ticket:1']],
    ['blue (2)', ['ticket:1']],
    ['<', ['<b>']],
    ['.*', []],
  ])('finds %j in keys and holders, in any case, and not as a pattern', (query, keys) => {
    expect(select({ query })).toEqual(keys);
  });

  it.each([
    ['late', ['JOB:a']],
    ['waited', ['job:b']],
    ['own', ['job:b']],
  ] as const)('has the filter %j', (filter, keys) => {
    expect(select({ filter })).toEqual(keys);
  });

  it.each([
    ['holder', ['job:b', 'ticket:1', 'JOB:a', '<b>']],
    ['held', ['job:b', 'ticket:1', 'JOB:a', '<b>']],
    ['left', ['JOB:a', 'job:b', '<b>', 'ticket:1']],
    ['token', ['ticket:1', 'JOB:a', 'job:b', '<b>']],
    ['waiters', ['JOB:a', 'job:b', '<b>', 'ticket:1']],
  ])('sorts by the column %j, with unknown values last', (id, keys) => {
    expect(select({ sortedBy: column(id) })).toEqual(keys);
  });

  it('keeps unknown values last in descending order', () => {
    expect(select({ sortedBy: column('token'), isDescending: true })).toEqual(['job:b', 'JOB:a', 'ticket:1', '<b>']);
  });
});

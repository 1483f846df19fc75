import { describe, expect, it } from '@jest/globals';
import { ADD, ARCHIVE_PREFIX, REMOVE } from '../../../../../lib/stores/postgres/sql/log-statements.js';

const MANY = Array.from({ length: 10_000 }, (_, index) => String(index));

describe('Two waiting changes of a log', () => {
  it('become one that removes the entries of both', () => {
    const merged = REMOVE.merge!({ name: 'log', removed: ['a'] }, { name: 'log', removed: ['b'] });
    expect(merged).toEqual({ name: 'log', removed: ['a', 'b'] });
  });

  it('stay apart if one statement would remove very many entries', () => {
    const change = { name: 'log', added: ['new'], ms: 1000, removed: MANY };
    expect(REMOVE.merge!(change, change)).toBeUndefined();
    expect(ADD.merge!(change, change)).toBeUndefined();
  });
});

it('Two waiting additions to the archive become one with the entries of both, and the longer time', () => {
  const first = { name: `${ARCHIVE_PREFIX}runs`, added: ['2'], ms: 5000, removed: [] };
  expect(ADD.merge!(first, { ...first, added: ['1'], ms: 1000 })).toEqual({ ...first, added: ['1', '2'] });
});

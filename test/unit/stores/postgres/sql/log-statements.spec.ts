import { describe, expect, it } from '@jest/globals';
import { ADD, REMOVE } from '../../../../../lib/stores/postgres/sql/log-statements.js';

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

import { describe, expect, it } from '@jest/globals';
import { checkRecords, InvariantChecker, type Grant, type Lease, type Reliance } from './invariant-checker.js';

function grant(token: number, startedAt: number, grantedAt = startedAt + 1, key = 'a'): Grant {
  return { key, token, startedAt, grantedAt };
}

function reliance(from: number, until: number, key = 'a'): Reliance {
  return { key, holder: `holder from ${from}`, from, until };
}

function lease(name: string, keys: string[], isShared = false): Lease & { isValid: boolean } {
  return { keys, isShared, isValid: true, toString: () => name };
}

describe('The check of recorded tokens', () => {
  it.each([
    ['rising tokens with gaps', [grant(7, 0), grant(8, 2), grant(12, 4)]],
    ['a lower token of an attempt that started before the other grant', [grant(8, 0, 5), grant(7, 4, 9)]],
    ['equal tokens of different keys', [grant(1, 0), grant(1, 2, 3, 'b')]],
  ])('accepts %s', (_, grants) => {
    expect(checkRecords(grants, []).violations).toEqual([]);
  });

  it.each([
    ['equal tokens of overlapping attempts', [grant(1, 0, 5), grant(1, 1, 6)], 1, 0],
    ['a lower token', [grant(2, 0), grant(1, 6)], 0, 1],
    ['a lower token in records of another order', [grant(1, 6), grant(2, 0)], 0, 1],
    ['a token that only exceeds the last one', [grant(9, 0, 3), grant(2, 1, 4), grant(5, 6)], 0, 1],
    ['a token that returns', [grant(2, 0), grant(3, 6), grant(2, 12)], 1, 1],
  ])('reports %s', (_, grants, repeatedTokens, fallingTokens) => {
    const result = checkRecords(grants, []);
    expect(result).toMatchObject({ repeatedTokens, fallingTokens });
    expect(result.violations).toHaveLength(repeatedTokens + fallingTokens);
  });
});

describe('The check of recorded holders', () => {
  it.each([
    ['a holder that starts when another one ends', [reliance(5, 9), reliance(0, 5), reliance(5, 5)]],
    ['holders of different keys', [reliance(0, 5), reliance(1, 4, 'b')]],
    ['a grant that arrived after the end of its lease', [reliance(0, 9), reliance(5, 3)]],
  ])('accepts %s', (_, reliances) => {
    expect(checkRecords([], reliances).violations).toEqual([]);
  });

  it.each([
    ['overlapping holders', [reliance(0, 5), reliance(3, 9)], 2],
    ['holders during a longer one', [reliance(50, 60), reliance(0, 90), reliance(10, 11)], 11],
    ['a holder for an instant', [reliance(0, 5), reliance(3, 3)], 0],
  ])('reports %s', (_, reliances, overlapMs) => {
    const result = checkRecords([], reliances);
    expect(result.violations[0]).toContain('two holders of a');
    expect(result.overlapMs).toBe(overlapMs);
  });
});

describe('InvariantChecker', () => {
  it('reports a lease beside a valid one with a common key, unless both are shared', () => {
    const checker = new InvariantChecker();
    const first = lease('first', ['a', 'b']);
    for (const each of [first, first, lease('reader', ['c'], true), lease('reader', ['c'], true)]) {
      checker.addLease(each);
    }
    expect(checker.violations).toEqual([]);
    checker.addLease(lease('late reader', ['b'], true));
    expect(checker.violations).toEqual(['two holders of b: first, then late reader']);
  });

  it('reports a lease that a renewal makes valid again after the next grant', () => {
    const checker = new InvariantChecker();
    const first = lease('first', ['a']);
    checker.addLease(first);
    first.isValid = false;
    checker.addLease(lease('second', ['a']));
    first.isValid = true;
    checker.addLease(first);
    expect(checker.violations).toEqual(['two holders of a: second, then first']);
  });

  it('checks only the guarantees of a run', () => {
    const checker = new InvariantChecker({ uniqueTokens: false, tokensRiseAfterMs: 10, mutualExclusion: false });
    for (const each of [grant(5, 0), grant(5, 11)]) checker.addGrant(each);
    for (const name of ['first', 'second']) checker.addLease(lease(name, ['a']));
    expect(checker.violations).toEqual([]);
    checker.addGrant(grant(5, 12));
    expect(checker.violations).toEqual([expect.stringContaining('did not rise')]);
  });
});

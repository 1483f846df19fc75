import { describe, expect, it } from '@jest/globals';
import { LockBusyError } from 'nestjs-fenced-lock';
import { allTaken } from '../../../../lib/locks/acquiring/slot-finder.js';

describe('A semaphore', () => {
  it('does not count as taken if the vote on one slot was split, so that the attempt is repeated', () => {
    const busy = { busyKey: 'a', kind: 'busy', retryAfterMs: 1, error: () => new LockBusyError('a', 1, 0) } as const;
    expect(allTaken('a', 2, [busy, busy]).kind).toBe('busy');
    expect(allTaken('a', 2, [busy, { ...busy, kind: 'splitVote' }]).kind).toBe('splitVote');
  });
});

import { afterEach, beforeEach, describe, expect, it, jest } from '@jest/globals';
import { LockManager, MemoryStore } from 'nestjs-fenced-lock';
import type { QueueJob } from '../../../lib/nest/calls/postponed-job.js';
import { PostponedJobs } from '../../../lib/nest/calls/postponed-jobs.js';

beforeEach(() => void jest.useFakeTimers());
afterEach(() => void jest.useRealTimers());

async function postpone(delays: Record<string, number>, hasSlots = false) {
  const locks = new LockManager(new MemoryStore());
  const lock = await locks.acquire('key');
  const jobs = new PostponedJobs(locks);
  const promoted: string[] = [];
  for (const [name, delayMs] of Object.entries(delays)) {
    const promote = async (): Promise<void> => {
      if (name === 'removed') throw new Error('The job is not delayed.');
      promoted.push(name);
    };
    jobs.add('key', { promote } as QueueJob, delayMs, hasSlots);
  }
  return { locks, lock, jobs, promoted };
}

describe('Postponed jobs', () => {
  it('are promoted one for each release, except for those that are due or removed', async () => {
    const { jobs, promoted } = await postpone({ due: 5, removed: 9000, first: 9000, second: 9000 });
    await jest.advanceTimersByTimeAsync(10);
    jobs.onReleased('key');
    await jest.advanceTimersByTimeAsync(5000);
    expect(promoted).toEqual(['first']);
  });

  it('wait for the release by another holder, and then start one by one', async () => {
    const { locks, lock, promoted } = await postpone({ first: 9000, second: 9000 });
    await jest.advanceTimersByTimeAsync(100);
    expect(promoted).toEqual([]);
    await lock.release();
    await jest.advanceTimersByTimeAsync(50);
    await locks.acquire('key');
    await jest.advanceTimersByTimeAsync(5000);
    expect(promoted).toEqual(['first']);
  });

  it('cause no requests to the store after their delay, or for a key with slots', async () => {
    for (const { locks, promoted } of [await postpone({ job: 10 }), await postpone({ job: 9000 }, true)]) {
      const isLocked = jest.spyOn(locks, 'isLocked');
      await jest.advanceTimersByTimeAsync(10_000);
      expect([isLocked.mock.calls, promoted]).toEqual([[], []]);
    }
  });
});

import { afterEach, beforeEach, describe, expect, it, jest } from '@jest/globals';
import { Processor, WorkerHost } from '@nestjs/bullmq';
import { Test } from '@nestjs/testing';
import { DistributedLockModule, LockBusyError, LockManager, MemoryStore, WithLock } from 'nestjs-fenced-lock';
import { withLocks } from 'nestjs-fenced-lock/testing';
import type { QueueJob } from '../../../../lib/nest/queues/postponement.js';
import { PostponedQueueJobs } from '../../../../lib/nest/queues/postponed-queue-jobs.js';
import { manualLocks, watch } from '../../../support/locks/manual-locks.js';

beforeEach(() => void jest.useFakeTimers());
afterEach(() => void jest.useRealTimers());

async function postpone(delays: Record<string, number>, slots?: number) {
  const locks = new LockManager(new MemoryStore());
  const lock = await locks.acquire('key');
  const jobs = new PostponedQueueJobs(locks);
  const promoted: string[] = [];
  for (const [name, delayMs] of Object.entries(delays)) {
    const promote = async (): Promise<void> => {
      if (name === 'removed') throw new Error('The job is not delayed.');
      promoted.push(name);
    };
    jobs.add('key', { promote } as QueueJob, delayMs, slots);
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

  it('cause no requests to the store after their delay', async () => {
    const { locks, promoted } = await postpone({ job: 10 });
    const isLocked = jest.spyOn(locks, 'isLocked');
    await jest.advanceTimersByTimeAsync(10_000);
    expect([isLocked.mock.calls, promoted]).toEqual([[], []]);
  });

  it('find a free slot while a slow holder has the first one', async () => {
    const { promoted } = await postpone({ job: 9000 }, 2);
    await jest.advanceTimersByTimeAsync(50);
    expect(promoted).toEqual(['job']);
  });

  it.each([1, 50])('look 23 times in ten seconds at %i busy slots', async (slots) => {
    const { locks } = await postpone({ job: 30_000 }, slots);
    const isLocked = jest.spyOn(locks, 'isLocked').mockResolvedValue(true);
    await jest.advanceTimersByTimeAsync(10_000);
    expect(isLocked).toHaveBeenCalledTimes(23);
  });

  it('run with a mock of the manager that passes no lock', async () => {
    @Processor('mails')
    class Mails extends WorkerHost {
      @WithLock('key', { onBusy: 'postpone', minHold: 1 })
      async process(): Promise<string> {
        return 'sent';
      }
    }
    const manager: any = { withLock: (_key: string, _options: object, work: () => unknown) => work() };
    expect(await withLocks(new Mails(), manager).process()).toBe('sent');
  });

  it('are promoted when the minHold of a job of this process ends, without a look at the store', async () => {
    @Processor('mails')
    class Mails extends WorkerHost {
      @WithLock('key', { onBusy: 'postpone', slots: 2, minHold: '200ms' })
      async process(_job: unknown): Promise<void> {
        await new Promise((resolve) => setTimeout(resolve, 10));
      }
    }
    const imports = [DistributedLockModule.forRoot({ store: new MemoryStore() })];
    const app = await Test.createTestingModule({ imports, providers: [Mails] }).compile();
    await app.init();
    jest.spyOn(app.get(LockManager), 'isLocked').mockResolvedValue(true);
    const promote = jest.fn(async () => undefined);
    const job = { token: 't', attemptsStarted: 5, attemptsMade: 0, moveToDelayed: async () => undefined, promote };
    void Promise.allSettled(Array.from({ length: 5 }, () => app.get(Mails).process(job)));
    await jest.advanceTimersByTimeAsync(199);
    expect(promote).not.toHaveBeenCalled();
    await jest.advanceTimersByTimeAsync(1);
    expect(promote).toHaveBeenCalledTimes(2);
    await app.close();
  });
});

describe("A job with `onBusy: 'postpone'`", () => {
  it.each([
    ['goes back to its queue while the lock store is down', 'ada', 'DelayedError', 1],
    ['fails if it has no key, because it would return without end', undefined, 'LockOptionsError', 0],
  ])('%s', async (_, to, name, delays) => {
    @Processor('mails')
    class Mails extends WorkerHost {
      @WithLock('mail:{0.data.to}', { onBusy: 'postpone' })
      async process(_job: unknown): Promise<void> {}
    }
    const { locks, store, runtime } = manualLocks();
    store.fail('acquire', 'reject');
    const moveToDelayed = jest.fn(async () => undefined);
    const job = { data: { to }, token: 't', attemptsStarted: 1, attemptsMade: 0, moveToDelayed };
    const processed = watch(withLocks(new Mails(), locks).process(job));
    await runtime.advance(60_000);
    expect(processed.outcome).toMatchObject({ error: { name } });
    expect(moveToDelayed).toHaveBeenCalledTimes(delays);
  });

  it('fails for a refusal that other code throws, because it could return without end', async () => {
    const refusal = new LockBusyError('elsewhere', undefined, 0);
    @Processor('mails')
    class Mails extends WorkerHost {
      @WithLock('mail', { onBusy: 'postpone' })
      async process(_job: unknown): Promise<void> {
        throw refusal;
      }
    }
    const job = { token: 't', attemptsStarted: 1, attemptsMade: 0, moveToDelayed: async () => undefined };
    await expect(withLocks(new Mails(), manualLocks().locks).process(job)).rejects.toBe(refusal);
  });
});

describe('A job of BullMQ whose own key is busy', () => {
  it.each([{}, { onBusy: 'postpone' }] as const)('waits before BullMQ 5, with %j', async (outer) => {
    const steps: string[] = [];
    @Processor('exports')
    class Exports extends WorkerHost {
      @WithLock('outer', outer)
      async process(_job: unknown): Promise<void> {
        steps.push('charged');
        await this.write();
      }

      @WithLock('inner')
      async write(): Promise<void> {
        steps.push('written');
      }
    }
    const { locks, runtime } = manualLocks();
    const lock = await locks.acquire('outer');
    const processed = watch(withLocks(new Exports(), locks).process({ token: 'worker:1' }));
    await runtime.advance(290_000);
    await lock.release();
    await runtime.advance(5000);
    expect([processed.outcome, steps]).toEqual([{ value: undefined }, ['charged', 'written']]);
  });
});

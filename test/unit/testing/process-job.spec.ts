import { describe, expect, it } from '@jest/globals';
import { Processor, WorkerHost } from '@nestjs/bullmq';
import { Test } from '@nestjs/testing';
import type { Job } from 'bullmq';
import { FencingToken, LockBusyError, WithLock } from 'nestjs-fenced-lock';
import { LockingTestingModule, ManualRuntime, TestLocks } from 'nestjs-fenced-lock/testing';
import { onTestFinished } from '../../support/on-test-finished.js';

@Processor('invoices')
class Invoices extends WorkerHost {
  @WithLock('customer')
  async process(job: Job<{ fails?: true }>, _token?: string, _signal?: AbortSignal, @FencingToken() fence = 0) {
    if (job.data.fails) throw new RangeError(`attempt ${job.attemptsMade + 1}`);
    return { attemptsMade: job.attemptsMade, hasFence: fence > 0 };
  }
}

@Processor('mails')
class Mails extends WorkerHost {
  @WithLock('customer', { onBusy: 'throw' })
  async process(): Promise<void> {}
}

async function setUp() {
  // Nobody advances this clock, so a call that waits would not end.
  const imports = [LockingTestingModule.forRoot({ clock: new ManualRuntime() })];
  const app = await (await Test.createTestingModule({ imports, providers: [Invoices, Mails] }).compile()).init();
  onTestFinished(() => app.close());
  return { locks: app.get(TestLocks), invoices: app.get(Invoices), mails: app.get(Mails) };
}

describe('TestLocks.processJob', () => {
  it('shows a delay that doubles for each job up to its limit, and uses no attempt', async () => {
    const { locks, invoices } = await setUp();
    const job = Object.freeze({ data: {} });
    const elsewhere = await locks.holdElsewhere('customer');
    for (const postponedMs of [500, 1000, 2000, 4000, 8000, 16_000, 30_000, 30_000])
      expect(await locks.processJob(invoices, job)).toEqual({ postponedMs });
    expect(await locks.processJob(invoices, { data: {} })).toEqual({ postponedMs: 500 });
    await elsewhere.release();
    expect(await locks.processJob(invoices, job)).toEqual({ result: { attemptsMade: 0, hasFence: true } });
  });

  it('rejects with the error of the processor, which uses an attempt and lengthens no delay', async () => {
    const { locks, invoices } = await setUp();
    const job = { data: { fails: true as const }, attemptsMade: 2 };
    await expect(locks.processJob(invoices, job)).rejects.toThrow('attempt 3');
    await expect(locks.processJob(invoices, job)).rejects.toThrow('attempt 4');
    await using _elsewhere = await locks.holdElsewhere('customer');
    expect(await locks.processJob(invoices, job)).toEqual({ postponedMs: 500 });
  });

  it("rejects if a processor with `onBusy: 'throw'` finds its key busy", async () => {
    const { locks, mails } = await setUp();
    await using _elsewhere = await locks.holdElsewhere('customer');
    await expect(locks.processJob(mails, {})).rejects.toThrow(LockBusyError);
  });

  it('ends with the error that each version of BullMQ 5 takes for a delay', async () => {
    const { locks, invoices } = await setUp();
    await using _elsewhere = await locks.holdElsewhere('customer');
    const process = (job: Job) => invoices.process(job).catch((error: unknown) => error);
    const { result } = await locks.processJob({ process }, { data: {} });
    expect(result).toMatchObject({ name: 'DelayedError', message: 'DelayedError' });
  });

  it('refuses a job that is no object', async () => {
    const { locks, invoices } = await setUp();
    await expect(locks.processJob(invoices, 7 as never)).rejects.toThrow('Give the job as an object');
  });
});

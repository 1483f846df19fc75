import { describe, expect, it, jest } from '@jest/globals';
import { Process } from '@nestjs/bull';
import { Logger } from '@nestjs/common';
import { FencingToken, LockShutdownError, WithLock } from 'nestjs-fenced-lock';
import { withLocks } from 'nestjs-fenced-lock/testing';
import { manualLocks, watch } from '../../../support/locks/manual-locks.js';

type Done = (error?: unknown, result?: unknown) => void;

const DECLINED = new Error('Declined.');

class Bills {
  /** The callbacks that the processors have got. */
  readonly callbacks: Done[] = [];

  @Process('callback')
  @WithLock('bill', { once: 'send', rememberFor: '1d' })
  async withCallback(_job: object, done: Done): Promise<void> {
    this.callbacks.push(done);
  }

  @Process('token')
  @WithLock('bill', { once: 'send', rememberFor: '1d' })
  async withToken(_job: object, @FencingToken() token: unknown): Promise<string> {
    return typeof token;
  }

  @Process('all')
  @WithLock('bill')
  async sendAll(job: object): Promise<string[]> {
    return [await this.sendOne(job)];
  }

  @Process('one')
  @WithLock('bill', { reentrant: true })
  async sendOne(_job: object): Promise<string> {
    return 'sent';
  }
}

/** Bull passes its callback to each processor with two parameters, and ignores the promise. */
function setUp() {
  const { locks, memory, runtime } = manualLocks();
  const bills = withLocks(new Bills(), locks);
  const done = jest.fn<Done>();
  const stateOfJob = async () => {
    await runtime.advance(0);
    const [isBusy, isDone] = [await locks.isLocked('bill'), await locks.isDone('bill', 'send')];
    return { reports: done.mock.calls, isBusy, isDone };
  };
  return { locks, memory, runtime, bills, done, stateOfJob };
}

describe('A locked processor that gets a callback from Bull', () => {
  it.each<[string, Parameters<Done>, boolean]>([
    ['a result', [null, 'sent'], true],
    ['an error', [DECLINED], false],
  ])('keeps its key until it reports %s, which decides whether its work is done', async (_, report, isDone) => {
    const { bills, done, stateOfJob } = setUp();
    void bills.withCallback({}, done);
    expect(await stateOfJob()).toEqual({ reports: [], isBusy: true, isDone: false });
    bills.callbacks[0]!(...report);
    expect(await stateOfJob()).toEqual({ reports: [report], isBusy: false, isDone });
  });

  it('ends its job when it returns, if it has a lock parameter in place of the callback', async () => {
    const { bills, done, stateOfJob } = setUp();
    void bills.withToken({}, done);
    expect(await stateOfJob()).toEqual({ reports: [[null, 'number']], isBusy: false, isDone: true });
  });

  it('waits while the key is busy', async () => {
    const { locks, bills, done, stateOfJob } = setUp();
    const lock = await locks.acquire('bill');
    void bills.withToken({}, done);
    expect(await stateOfJob()).toMatchObject({ reports: [], isDone: false });
    await lock.release();
    expect(await stateOfJob()).toMatchObject({ reports: [[null, 'number']], isDone: true });
  });

  it('fails its job with an error in the log if a shutdown ends its wait', async () => {
    using logged = jest.spyOn(Logger.prototype, 'error').mockReturnValue();
    const { locks, memory, runtime, bills, done, stateOfJob } = setUp();
    await memory.acquire('bill', 'another instance', 3_600_000);
    void bills.withCallback({}, done);
    await stateOfJob();
    await Promise.all([locks.shutdown(), runtime.advance(0)]);
    expect(done.mock.calls).toEqual([[expect.any(LockShutdownError)]]);
    expect(logged.mock.calls).toEqual([[expect.stringContaining('A job of Bills.withCallback has failed')]]);
  });
});

it('A locked processor of Bull can re-enter the lock of one that awaits it', async () => {
  const { bills, runtime } = setUp();
  const job = watch(bills.sendAll({}));
  await runtime.advance(0);
  expect(job.outcome).toEqual({ value: ['sent'] });
});

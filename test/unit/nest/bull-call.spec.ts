import { describe, expect, it, jest } from '@jest/globals';
import { Process } from '@nestjs/bull';
import { FencingToken, LockBusyError, WithLock } from 'nestjs-fenced-lock';
import { withLocks } from 'nestjs-fenced-lock/testing';
import { manualLocks } from '../../support/locks/manual-locks.js';

type Done = (error?: unknown, result?: unknown) => void;

const DECLINED = new Error('Declined.');

class Bills {
  /** The callbacks that the processors have got. */
  readonly callbacks: Done[] = [];

  @Process('callback')
  @WithLock('bill', { once: 'send' })
  async withCallback(_job: object, done: Done): Promise<void> {
    this.callbacks.push(done);
  }

  @Process('token')
  @WithLock('bill', { once: 'send' })
  async withToken(_job: object, @FencingToken() token: unknown): Promise<string> {
    return typeof token;
  }
}

/** Bull passes its callback to each processor with two parameters, and ignores the promise. */
function setUp() {
  const { locks, runtime } = manualLocks();
  const bills = withLocks(new Bills(), locks);
  const done = jest.fn<Done>();
  const stateOfJob = async () => {
    await runtime.advance(0);
    const [isBusy, isDone] = [await locks.isLocked('bill'), await locks.isDone('bill', 'send')];
    return { reports: done.mock.calls, isBusy, isDone };
  };
  return { locks, bills, done, stateOfJob };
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

  it('fails its job while the key is busy, so that Bull can repeat it', async () => {
    const { locks, bills, done, stateOfJob } = setUp();
    await using _ = await locks.acquire('bill');
    void bills.withCallback({}, done);
    expect(await stateOfJob()).toMatchObject({ reports: [[expect.any(LockBusyError)]], isDone: false });
  });
});

import { describe, expect, it, jest } from '@jest/globals';
import { LockManager } from 'nestjs-fenced-lock';
import type { FaultyStore } from 'nestjs-fenced-lock/testing';
import { MAX_LOG_ENTRIES } from '../../../../lib/stores/support/shared-logs.js';
import { ArchivingStore } from '../../../support/locks/archiving-store.js';
import { setUpBilling } from '../billing-job.js';
import { NAME, setUpInvoices, type Call, type LoopOptions } from '../invoice-loop.js';
import { DUE, pass, passUntil, setUpApplications, sleep } from '../../../support/locks/job-application.js';

const world = setUpApplications();
const { started, startLoop, status } = setUpInvoices(world);
const billing = setUpBilling(world);
const CATCH_UP = { catchUp: '3d' } as const;
const fail = () => Promise.reject(new RangeError());
const failOnce = () => started.length === 1 && fail();
const billEach = (tenants: string) => async (bill: Call) => {
  for (const tenant of tenants) await bill(tenant).catch(() => undefined);
};
const result = async () => (await status()).incomplete?.result;

async function retry() {
  await world.operator.retryJob(NAME);
  await pass(8000);
}

async function billEachWithPause(bill: Call, tenants: string) {
  for (const tenant of tenants) await bill(tenant).catch(() => sleep(10));
}

describe('A retry of a loop', () => {
  it('repeats only the failed call if its marks do not tell, as those of an earlier release', async () => {
    const markDone = world.memory.markDone.bind(world.memory);
    const earlier = jest
      .spyOn(world.memory, 'markDone')
      .mockImplementation(async (...call) => /^(success|failure) of/.test(call[2]) || markDone(...call));
    await startLoop(billEach('ab'), { options: CATCH_UP, work: failOnce });
    await pass(12_000);
    earlier.mockRestore();
    await retry();
    expect([started, (await status()).incomplete]).toEqual([['a', 'b', 'a'], undefined]);
  });

  it('finds each failed call in the record, also one whose key has a former spelling', async () => {
    const tenants = ['a', '0B6F1C1E-7A52-4C3D-9E11-5D2A8F4B7C90', 'c'];
    const markDone = world.memory.markDone.bind(world.memory);
    jest
      .spyOn(world.memory, 'markDone')
      .mockImplementation(async (...call) => /^(success|failure) of/.test(call[2]) || markDone(...call));
    const loop = async (bill: Call) => {
      for (const tenant of tenants) await bill(tenant).catch(() => undefined);
    };
    await startLoop(loop, { options: CATCH_UP, work: () => started.length <= 2 && fail() });
    await pass(12_000);
    await retry();
    expect(started.slice(3)).toEqual(tenants.slice(0, 2));
  });

  it('ends a failure if the call succeeds, also if its mark is unreadable then', async () => {
    const work = () => failOnce() || store.fail('isDone', 'reject');
    const { store } = await startLoop(billEach('a'), { options: CATCH_UP, work });
    await pass(12_000);
    await retry();
    expect([started, (await status()).incomplete]).toEqual([['a', 'a'], undefined]);
  });

  it('makes no call if the run is resolved before the loop has read the record', async () => {
    let loops = 0;
    const loop = (bill: Call) => {
      if (++loops === 2) store.fail('readLogs', 'hang');
      return billEach(loops === 1 ? 'a' : 'ab')(bill);
    };
    const { store } = await startLoop(loop, { options: CATCH_UP, work: failOnce });
    await pass(12_000);
    await world.operator.retryJob(NAME);
    for (let step = 0; step < 50 && loops < 2; step++) await pass(100);
    await world.operator.resolveJob(NAME);
    store.heal();
    await pass(5000);
    expect([loops, started]).toEqual([2, ['a']]);
  });

  it('makes a call that fails for the first time on only one instance', async () => {
    let tenants = 'a';
    const settings = { options: CATCH_UP, work: fail };
    let loops = 0;
    // Each instance waits for the other one, and the second makes its calls later.
    const loop = async (bill: Call) => {
      const isSecond = ++loops % 2 === 0;
      while (loops % 2 === 1) await sleep(100);
      await sleep(isSecond ? 1000 : 0);
      await billEachWithPause(bill, tenants);
    };
    const instances = [await startLoop(loop, settings), await startLoop(loop, settings)];
    await pass(25_000);
    tenants = 'ab';
    await world.operator.retryJob(NAME);
    for (const { store } of instances) store.fail('appendToLog', 'hang');
    await billing.passUntil(() => loops === 4);
    for (const { store } of instances) store.heal();
    await pass(15_000);
    expect(started.join('')).toBe('aab');
  });

  it('ends the report of many failures beside a success', async () => {
    const work = (tenant: string) => tenant !== 'a' && started.length <= 9 && fail();
    await startLoop((bill) => billEachWithPause(bill, 'abcdefghi'), { options: CATCH_UP, work });
    await pass(15_000);
    await world.operator.retryJob(NAME);
    await pass(15_000);
    expect([started.slice(9).join(''), await result()]).toEqual(['bcdefghi', undefined]);
  });
});

describe('A loop that throws on one instance, and outlasts its next runs on another,', () => {
  interface Loops {
    /** The calls of the first instance for `TIME`, after which its loop throws. */
    readonly quick: (bill: Call) => Promise<unknown>;
    /** Its calls for the two later times. */
    readonly later?: (bill: Call) => Promise<unknown>;
    /** The calls of the second instance for `TIME`, before and after its long pause. */
    readonly early?: (bill: Call) => Promise<unknown>;
    readonly late?: (bill: Call, store: FaultyStore) => unknown;
  }

  const BROKEN = 'x';
  const SLOW = 's';
  /** The run at `DUE` only makes the loop known to both instances. */
  const TIME = Number(DUE) + 5000;
  const isDue = () => Date.now() >= TIME && Date.now() < TIME + 5000;
  const work = (tenant: string) => (tenant.startsWith(BROKEN) ? fail() : tenant === SLOW && sleep(3000));

  async function resultOfRun(
    { quick, later = billEach('l'), early = billEach('a'), late }: Loops,
    store?: LoopOptions['store'],
  ) {
    const settings = { schedule: '0,5,10,15 0 3 1 * *', options: CATCH_UP, work, ...(store && { store }) };
    async function slowLoop(bill: Call) {
      if (Date.now() < TIME) return bill('w');
      if (!isDue()) return;
      await early(bill);
      await sleep(25_000);
      await late?.(bill, slow.store);
    }
    function quickLoop(bill: Call) {
      if (Date.now() < TIME) return bill('w');
      return isDue() ? quick(bill).then(fail) : later(bill);
    }
    await startLoop(quickLoop, settings);
    const slow = await startLoop(slowLoop, settings);
    await passUntil(TIME, 30_000);
    return (await status()).notDone?.find(({ first }) => Number(first) === TIME)?.result;
  }

  async function loseLock(bill: Call) {
    setTimeout(() => void world.operator.forceRelease(SLOW), 100);
    await billEach(SLOW)(bill);
  }

  async function failUnlogged(bill: Call, store: FaultyStore) {
    store.fail('appendToLog', 'reject');
    await billEach(BROKEN)(bill);
    store.heal();
  }

  async function fillHistory(bill: Call) {
    for (let index = 0; index < MAX_LOG_ENTRIES / 2; index++) await bill(BROKEN + index).catch(() => undefined);
  }

  it('is done if each call has succeeded on one of them', async () => {
    expect(await resultOfRun({ quick: billEach('b'), late: billEach('bc') })).toBeUndefined();
  });

  it.each<[string, Loops]>([
    ['a call has failed that only the first instance makes', { quick: billEach(BROKEN) }],
    ['such a call has lost its lock', { quick: loseLock }],
    ['later failures have pushed such a call out of the history', { quick: billEach(BROKEN), later: fillHistory }],
    ['the history lacks the failure of its late call', { quick: billEach('b'), late: failUnlogged }],
    ['the second instance has made no call', { quick: billEach('b'), early: billEach('') }],
    ['its history is unreadable', { quick: billEach('b'), late: (_, store) => store.fail('readLogs', 'reject') }],
  ])('stays failed if %s', async (_, loops) => {
    expect(await resultOfRun(loops)).toBe('failed');
  });

  it('stays failed if an archive has the failed call behind many later events', async () => {
    const store = new ArchivingStore();
    world.operator = new LockManager(store);
    expect(await resultOfRun({ quick: billEach(BROKEN), later: billEach('cdefghijkl') }, store)).toBe('failed');
  });
});

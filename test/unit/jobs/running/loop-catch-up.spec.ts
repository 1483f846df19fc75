import { describe, expect, it } from '@jest/globals';
import type { WithLockDecoratorOptions } from 'nestjs-fenced-lock';
import { NAME, setUpInvoices, type Call } from '../invoice-loop.js';
import { pass, setUpApplications, sleep } from '../../../support/locks/job-application.js';
import { DAY } from '../record-fixtures.js';

const world = setUpApplications();
const { started, startLoop, status } = setUpInvoices(world);
const CATCH_UP = { catchUp: '3d' } as const;
const MAIL = 'Letters.mail';
const REPEATS_ERRORS = { catchUp: { within: '3d', retryErrors: true } } as const;
const attempts = (count: number) => ({ catchUp: { within: '3d', attempts: count } }) as const;
const billOne = (bill: Call) => bill('a');
const ignoreError = (bill: Call) => bill('a').catch(() => undefined);
const fail = () => Promise.reject(new RangeError());
const hang = () => sleep(DAY);
const failOnce = () => started.length === 1 && fail();
const billEach = (tenants: string) => async (bill: Call) => {
  for (const tenant of tenants) await bill(tenant).catch(() => undefined);
};
const result = async () => (await status()).incomplete?.result;

async function workUntilAborted(_: string, signal: AbortSignal) {
  for (let step = 0; step < 10 && !signal.aborted; step++) await sleep(500);
}

async function billEachWithPause(bill: Call, tenants: string) {
  for (const tenant of tenants) await bill(tenant).catch(() => sleep(10));
}

describe('An attempt of `catchUp`', () => {
  it('is used by a loop whose call loses its lock', async () => {
    await startLoop(ignoreError, { options: attempts(1), work: workUntilAborted });
    await pass(11_000);
    await world.operator.forceRelease('a');
    await pass(10_000);
    expect([started, (await status()).incomplete?.result]).toEqual([['a'], 'lost']);
  });

  it('is not used by a loop that ignores the error of its last call during a shutdown', async () => {
    const first = await startLoop(ignoreError, { options: attempts(1), work: () => sleep(300).then(fail) });
    await pass(10_100);
    await first.stop();
    await startLoop(billOne, { options: attempts(1) });
    await pass(10_000);
    expect([started, (await status()).incomplete]).toEqual([['a', 'a'], undefined]);
  });

  it('is not used by a loop that crashes before its first call', async () => {
    const settings = { options: attempts(1), schedule: '* * * * *' };
    const first = await startLoop((bill) => (started.length === 0 ? bill('a') : hang()), settings);
    await pass(72_000);
    first.crash();
    await startLoop(billOne, settings);
    await pass(40_000);
    expect(started).toEqual(['a', 'a']);
  });

  it.each([
    ['is used by a repetition that crashes before its first call', 'crash', ['a']],
    ['is not used by a repetition that a shutdown stops before its first call', 'stop', ['a', 'a']],
  ] as const)('%s', async (_, end, expected) => {
    const options = attempts(2);
    let isRepeating = false;
    const first = await startLoop(ignoreError, { options, work: workUntilAborted });
    await pass(11_000);
    first.crash();
    const prepare = (bill: Call) => {
      isRepeating = true;
      return sleep(1000).then(() => (end === 'stop' ? bill('a') : hang()));
    };
    const second = await startLoop(prepare, { options });
    for (let step = 0; step < 120 && !isRepeating; step++) await pass(500);
    await second[end]();
    await startLoop(billOne, { options });
    await pass(40_000);
    expect([isRepeating, started]).toEqual([true, expected]);
  });
});

describe('A loop that `catchUp` repeats for one method', () => {
  const loop = async (bill: Call, mail: Call) => {
    for (const tenant of ['a', 'b']) await bill(tenant).then(() => mail(tenant));
  };

  it.each<[string, WithLockDecoratorOptions, string[]]>([
    ['within its window', CATCH_UP, ['a', 'a', 'mail a', 'b', 'mail b']],
    ['after its window', { catchUp: '2s' }, ['a', 'a', 'b']],
    ['without `catchUp`', {}, ['a', 'a', 'b']],
  ])('calls another method only while that could be caught up itself: %s', async (_, mailOptions, expected) => {
    const options = { catchUp: { within: '2s', retryErrors: true } } as const;
    await startLoop(loop, { options, mailOptions, work: () => started.length === 1 && fail() });
    await pass(25_000);
    expect(started).toEqual(expected);
  });
});

describe('A loop that `catchUp` repeats', () => {
  const loop = async (bill: Call, mail: Call) => {
    await mail('a');
    await bill('a');
    await mail('b');
  };
  const work = () => started.length === 2 && fail();

  it('does not complete another method whose calls it leaves out', async () => {
    await startLoop(loop, { options: REPEATS_ERRORS, work });
    await pass(25_000);
    expect([started, (await status(MAIL)).incomplete?.result]).toEqual([['mail a', 'a', 'a'], 'failed']);
  });

  it('does not call another method that has been paused since the scheduled time', async () => {
    await startLoop(loop, { options: REPEATS_ERRORS, mailOptions: CATCH_UP, work });
    await pass(11_000);
    await world.operator.pauseJob(MAIL);
    await pass(14_000);
    expect(started).toEqual(['mail a', 'a', 'a']);
  });

  it('does not make a failed call on a later instance before its next execution', async () => {
    const settings = { options: REPEATS_ERRORS, work: failOnce };
    for (const lateMs of [0, 500]) await startLoop((bill) => sleep(lateMs).then(() => billEach('a')(bill)), settings);
    await pass(11_000);
    expect(started).toEqual(['a']);
    await pass(15_000);
    expect([started, (await status()).incomplete]).toEqual([['a', 'a'], undefined]);
  });

  it('is not held back by the resolved run of an earlier time', async () => {
    const settings = { options: REPEATS_ERRORS, work: () => started.length <= 2 && fail(), schedule: '0,2 0 3 1 * *' };
    await startLoop(billEach('a'), settings);
    await pass(11_000);
    await world.operator.resolveJob(NAME);
    await pass(20_000);
    expect([started, (await status()).incomplete]).toEqual([['a', 'a', 'a'], undefined]);
  });
});

it('`catchUp` repeats a loop although an operator has resolved an earlier time', async () => {
  const options = { catchUp: { within: '3d', retryErrors: () => started.length > 1 } } as const;
  const work = () => started.length <= 2 && fail();
  await startLoop((bill) => billEachWithPause(bill, 'a'), { options, work, schedule: '0,20 0 3 1 * *' });
  await pass(15_000);
  await world.operator.resolveJob(NAME);
  await pass(30_000);
  expect([started.join(''), await result()]).toEqual(['aaa', undefined]);
});

it('A loop that `catchUp` repeats for one method leaves out another one whose run is resolved', async () => {
  const options = { catchUp: { within: '3d', retryErrors: true } } as const;
  const loop = (bill: Call, mail: Call) => mail('a').then(() => bill('a').then(() => mail('b')));
  await startLoop(loop, { options, mailOptions: CATCH_UP, work: () => started.length === 2 && fail() });
  await pass(11_000);
  await world.operator.resolveJob('Letters.mail');
  await pass(15_000);
  expect(started).toEqual(['mail a', 'a', 'a']);
});

it("A loop with `times: 'all'` reports a time of a new schedule that an earlier loop has held up before the first check", async () => {
  const options = { catchUp: { within: '3d', times: 'all' } } as const;
  await startLoop(billOne, { options, work: () => sleep(20_000) });
  await pass(19_950);
  await startLoop((bill) => bill('b'), { options, schedule: '10 0 3 * * *' });
  await pass(200_000);
  expect([started, (await status()).incomplete?.result]).toEqual([['a'], 'skipped']);
});

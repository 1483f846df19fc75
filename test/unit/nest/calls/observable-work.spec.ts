import { afterEach, beforeEach, describe, expect, it, jest } from '@jest/globals';
import { Logger } from '@nestjs/common';
import { Mutation } from '@nestjs/graphql';
import { MessagePattern } from '@nestjs/microservices';
import { LockLostError, LockManager, WithLock } from 'nestjs-fenced-lock';
import { setTimeout } from 'node:timers/promises';
import * as rx from 'rxjs';
import { Observable } from 'rxjs';
import { managerProperty } from '../../../../lib/nest/decorators/inject-lock-manager.decorator.js';
import { manualLocks, steal } from '../../../support/locks/manual-locks.js';

type Source = () => Observable<unknown>;

const ONCE = { once: 'pay', rememberFor: '1d' };
const GOES_ON = expect.stringMatching(/Wallet\.pay has unsubscribed.*goes on.*inside the method.*remove `once`/);
const NO_MARKER = expect.stringMatching(/Wallet\.pay has unsubscribed.*no completion marker.*async service/);

let setup: ReturnType<typeof manualLocks>;
let logs: string[];
let signal: AbortSignal;
let startedSteps: number;

beforeEach(() => {
  setup = manualLocks();
  logs = [];
  startedSteps = 0;
  jest.spyOn(Logger.prototype, 'debug').mockReturnValue();
  for (const level of ['warn', 'error'] as const) {
    jest.spyOn(Logger.prototype, level).mockImplementation((message) => void logs.push(message));
  }
});
afterEach(() => void jest.restoreAllMocks());

function locked(source: Source, options = {}, key = 'account', decorator: MethodDecorator = () => undefined) {
  class Wallet {
    @decorator
    @WithLock(key, options)
    pay(): Observable<unknown> {
      signal = LockManager.current()!.signal;
      return source();
    }
  }
  return Object.assign(new Wallet(), { [managerProperty()]: setup.locks }).pay();
}

function step(ms = 1000): Promise<void> {
  startedSteps++;
  return new Promise((resolve) => setup.runtime.timers.start(resolve, ms));
}

/** Unlike a step, it stops when its subscriber leaves. */
const request = (ms: number) =>
  new Observable((subscriber) => setup.runtime.timers.start(() => rx.of('reply').subscribe(subscriber), ms));
const failingStep = (ms: number) => step(ms).then(() => Promise.reject(new Error('Declined.')));
const threeSteps = () => rx.range(0, 3).pipe(rx.concatMap(() => step()));
const warningsFor = (options: object) => (options === ONCE ? [GOES_ON] : []);
const advance = (ms: number) => setup.runtime.advance(ms);
const isBusy = async () => (await setup.memory.inspect('account')).locked;
const isDone = (key = 'account') => setup.locks.isDone(key, 'pay');

async function* endlessSteps() {
  for (;;) yield await step();
}

async function leaveAfter(ms: number, values: Observable<unknown>): Promise<void> {
  const subscription = values.subscribe();
  await advance(ms);
  subscription.unsubscribe();
  await advance(0);
}

async function expectBusyFor(ms: number): Promise<void> {
  await advance(ms - 1);
  expect(await isBusy()).toBe(true);
  await advance(1);
  expect(await isBusy()).toBe(false);
}

describe('A locked Observable whose caller leaves while a promise runs', () => {
  it.each<[string, Source, number]>([
    ['a promise', () => rx.from(step()), 1],
    ['a promise behind operators', () => rx.defer(step).pipe(rx.map(String), rx.retry(1)), 1],
    ['a promise after a promise', () => rx.from(step(50)).pipe(rx.switchMap(() => step(950))), 2],
    ['a promise before a promise', () => rx.from(step()).pipe(rx.switchMap(() => step())), 1],
    ['a promise before a stream', () => rx.from(step()).pipe(rx.switchMap(() => new rx.BehaviorSubject(1))), 1],
    ['a poll that finds nothing', () => rx.defer(step).pipe(rx.repeat(), rx.filter(Boolean)), 1],
    ['the first of several steps', threeSteps, 1],
    ['forkJoin', () => rx.forkJoin([step(), request(10)]), 1],
    ['parallel promises', () => rx.of(200, 1000, 600, 5000).pipe(rx.mergeMap((ms) => step(ms), 3)), 3],
    ['a promise beside a progress report', () => rx.merge(step(), request(500)), 1],
    ['an async iterator', () => rx.from(endlessSteps()), 1],
    ['another locked Observable', () => locked(() => rx.from(step()), {}, 'inner'), 1],
    ['a locked Observable with the same key', () => locked(() => rx.from(step()), { reentrant: true }), 1],
    [
      'parallel locked Observables',
      () => rx.of(200, 1000).pipe(rx.mergeMap((ms) => locked(() => rx.from(step(ms)), {}, `inner:${ms}`))),
      2,
    ],
  ])('keeps its key for %s, and starts no further step', async (_, source, steps) => {
    await leaveAfter(100, locked(source));
    await expectBusyFor(900);
    await advance(60_000);
    expect({ startedSteps, logs, isAborted: signal.aborted }).toEqual({
      startedSteps: steps,
      logs: [],
      isAborted: false,
    });
  });

  it('keeps its key if the method itself makes the caller leave', async () => {
    const left = new rx.Subject<void>();
    const source = () => {
      left.next();
      return rx.from(step());
    };
    locked(source).pipe(rx.takeUntil(left)).subscribe();
    await expectBusyFor(1000);
  });

  it('completes work with `once`, and leaves its marker', async () => {
    await leaveAfter(100, locked(threeSteps, ONCE));
    await expectBusyFor(2900);
    expect([await isDone(), logs]).toEqual([true, [GOES_ON]]);
  });

  it('completes the work with `once` of a locked Observable that it calls', async () => {
    const source = () => locked(threeSteps, ONCE, 'inner');
    await leaveAfter(100, locked(source));
    await expectBusyFor(2900);
    expect([await isDone('inner'), startedSteps, logs]).toEqual([true, 3, [GOES_ON]]);
  });

  it.each<[string, Source, object]>([
    ['a promise', () => rx.from(failingStep(1000)), {}],
    ['work with `once`', () => rx.from(failingStep(1000)), ONCE],
    ['a parallel promise', () => rx.merge(step(500), failingStep(1000)), {}],
  ])('logs the error of %s', async (_, source, options) => {
    await leaveAfter(100, locked(source, options));
    await expectBusyFor(900);
    expect([await isDone(), logs]).toEqual([
      false,
      [...warningsFor(options), expect.stringMatching(/^Wallet\.pay has failed.*Declined/)],
    ]);
  });

  it.each<[string, Source, object]>([
    ['a source that never ends', () => rx.NEVER, {}],
    ['endless work with `once`', () => rx.from(endlessSteps()), ONCE],
    ['a parallel promise', () => rx.merge(step(), step(60_000)), {}],
  ])('gives up on %s after 30 seconds, and warns', async (_, source, options) => {
    await leaveAfter(100, locked(source, options));
    await expectBusyFor(30_000);
    expect([await isDone(), signal.aborted]).toEqual([false, true]);
    expect(logs).toEqual([
      ...warningsFor(options),
      expect.stringMatching(/Wallet\.pay has not ended.*async.*`finalize`/),
    ]);
  });

  it('starts no further step after it has lost its lock', async () => {
    const source = () => rx.from(step(20_000)).pipe(rx.switchMap(() => step()));
    await leaveAfter(100, locked(source, ONCE));
    await steal(setup.memory, 'account');
    await advance(60_000);
    expect([startedSteps, await isDone(), logs]).toEqual([1, false, [GOES_ON]]);
  });

  it('is completed during a shutdown', async () => {
    await leaveAfter(100, locked(threeSteps, ONCE));
    const closed = setup.locks.shutdown();
    await expectBusyFor(2900);
    await closed;
    expect([startedSteps, signal.aborted, setup.warnings]).toEqual([3, false, []]);
  });

  it('keeps its key until its promise has ended, if a shutdown stops it', async () => {
    const source = () => rx.from(step(9600)).pipe(rx.switchMap(() => step()));
    await leaveAfter(100, locked(source, ONCE));
    const closed = setup.locks.shutdown();
    await expectBusyFor(9500);
    await closed;
    expect([startedSteps, signal.aborted, await setup.memory.isDone('account', 'pay')]).toEqual([1, true, false]);
  });
});

describe('A locked Observable with its own teardown, whose caller leaves while a promise runs', () => {
  const withFinalize = (values: Observable<unknown>, teardown: () => void) => values.pipe(rx.finalize(teardown));
  const twoSteps = () => rx.from(step()).pipe(rx.concatMap(() => step()));

  it.each<[string, typeof withFinalize]>([
    ['`finalize`', withFinalize],
    ['`tap`', (values, unsubscribe) => values.pipe(rx.tap({ unsubscribe }))],
    ['a constructor', (values, teardown) => new Observable((subscriber) => (values.subscribe(subscriber), teardown))],
    ['another locked Observable', (values, teardown) => locked(() => withFinalize(values, teardown), {}, 'inner')],
  ])('can abort that promise in %s', async (_, addTeardown) => {
    let abort!: (error: Error) => void;
    const download = rx.from(new Promise((_resolve, reject) => (abort = reject))).pipe(rx.map(String));
    const source = () => addTeardown(download, () => abort(AbortSignal.abort().reason));
    await leaveAfter(100, locked(source));
    expect([await isBusy(), logs]).toEqual([false, []]);
  });

  it('frees its key if its source ends during the teardown', async () => {
    let end!: () => void;
    const job = new Observable((subscriber) => void (end = () => subscriber.complete())).pipe(rx.map(String));
    const source = () => withFinalize(job, () => end());
    await leaveAfter(100, locked(source));
    expect([await isBusy(), logs]).toEqual([false, []]);
  });

  it.each<[string, (subscriber: rx.Subscriber<unknown>) => void, unknown]>([
    ['last value', (subscriber) => rx.of('partial result').subscribe(subscriber), 'partial result'],
    ['error', (subscriber) => subscriber.error(new Error('Cancelled.')), 'rollback'],
  ])('still handles the %s that the teardown of another source causes', async (_, cancel, expected) => {
    const save = jest.fn();
    let cancelJob!: () => void;
    const job = new Observable((subscriber) => void (cancelJob = () => cancel(subscriber)));
    const savedJob = job.pipe(
      rx.catchError(() => rx.of('rollback')),
      rx.tap((value) => save(value)),
    );
    const source = () => rx.forkJoin([request(1000).pipe(rx.finalize(() => cancelJob())), savedJob]);
    await leaveAfter(100, locked(source));
    expect([save.mock.calls, await isBusy(), logs]).toEqual([[[expected]], false, []]);
  });

  it('keeps its key for a source that emits during the teardown, and ends later', async () => {
    let report!: () => void;
    const job = new Observable((subscriber) => {
      report = () => subscriber.next('rolling back');
      void step().then(() => subscriber.complete());
    });
    const source = () => withFinalize(job.pipe(rx.last()), () => report());
    await leaveAfter(100, locked(source));
    await expectBusyFor(900);
  });

  it('keeps its key for a promise that runs on, and starts no further step', async () => {
    const source = () => withFinalize(twoSteps(), jest.fn());
    await leaveAfter(100, locked(source));
    await expectBusyFor(900);
    expect([startedSteps, logs]).toEqual([1, []]);
  });

  it('completes work with `once`', async () => {
    const source = () => withFinalize(twoSteps(), jest.fn());
    await leaveAfter(100, locked(source, ONCE));
    await expectBusyFor(1900);
    expect([await isDone(), logs]).toEqual([true, [GOES_ON]]);
  });
});

describe('A locked Observable that is cancelled', () => {
  describe.each([{}, ONCE])('before its first value, with the options %j', (options) => {
    it.each<[string, Source]>([
      ['a request', () => request(1000)],
      ['a subject', () => new rx.Subject().pipe(rx.first())],
      ['a request after a promise that has ended', () => rx.from(step(10)).pipe(rx.switchMap(() => request(1000)))],
      ['an endless source with `finalize`', () => rx.NEVER.pipe(rx.finalize(() => undefined))],
      ['a locked request', () => locked(() => request(1000), {}, 'inner')],
    ])('frees the key of %s at once, and aborts the signal', async (_, source) => {
      await leaveAfter(100, locked(source, options));
      expect([await isBusy(), await isDone(), logs, setup.warnings]).toEqual([false, false, [], []]);
      expect(signal.reason).toMatchObject({ reason: 'released', fullMessage: expect.stringContaining('unsubscribed') });
    });
  });

  it('is done if its caller leaves while it receives a value', async () => {
    const result = rx.firstValueFrom(locked(threeSteps, ONCE));
    await expectBusyFor(1000);
    await result;
    expect([await isDone(), startedSteps, signal.aborted, logs]).toEqual([true, 1, false, []]);
  });

  it.each([
    ['message handler', MessagePattern('pay')],
    ['resolver', Mutation('pay')],
  ])('leaves no marker after the first value of a %s', async (_, decorator) => {
    await leaveAfter(1500, locked(threeSteps, ONCE, 'account', decorator));
    expect([await isBusy(), await isDone(), signal.aborted, logs]).toEqual([false, false, true, [NO_MARKER]]);
  });

  it('leaves its marker after the first value of a service, and warns once', async () => {
    const names = ['other', 'pay'];
    const values = locked(threeSteps, { once: () => names.shift(), rememberFor: '1d' });
    await leaveAfter(1500, values);
    await leaveAfter(1500, values);
    expect([await isBusy(), await isDone(), signal.aborted]).toEqual([false, true, true]);
    expect(logs).toEqual([expect.stringMatching(/Wallet\.pay has unsubscribed.*`take\(1\)`.*async/)]);
  });

  it.each<[string, Source, object]>([
    ['without `once`', threeSteps, {}],
    ['with `take(1)`', () => threeSteps().pipe(rx.take(1)), ONCE],
  ])("doesn't warn of a service %s", async (_, source, options) => {
    await leaveAfter(1500, locked(source, options));
    expect([await isBusy(), logs]).toEqual([false, []]);
  });

  it('frees its key if a teardown throws', async () => {
    const source = () =>
      new Observable(() => () => {
        throw new Error('Already closed.');
      });
    await leaveAfter(100, locked(source));
    expect([await isBusy(), logs]).toEqual([false, [expect.stringContaining('Already closed.')]]);
  });
});

describe('The warning about a caller that has left', () => {
  function asyncService() {
    class Payments {
      readonly saved: string[] = [];

      @WithLock('payment', { ...ONCE, wait: '5s' })
      async pay(): Promise<void> {
        await step();
        this.saved.push('receipt');
      }
    }
    return Object.assign(new Payments(), { [managerProperty()]: setup.locks });
  }

  it('appears once for each decision about a method', async () => {
    let calls = 0;
    const values = locked(
      threeSteps,
      { once: () => `pay ${calls++}`, rememberFor: '1d' },
      'account',
      MessagePattern('pay'),
    );
    for (const ms of [100, 100, 1500, 1500]) {
      await leaveAfter(ms, values);
      await advance(3000);
    }
    expect(logs).toEqual([GOES_ON, NO_MARKER]);
  });

  it.each<[string, Source, object]>([
    ['has no `once`', threeSteps, {}],
    ['has completed', () => rx.from(step()), ONCE],
    ['has saved its marker itself', () => rx.concat(LockManager.current()!.complete(), threeSteps()), ONCE],
  ])("doesn't appear for a handler that %s", async (_, source, options) => {
    await leaveAfter(1500, locked(source, options, 'account', MessagePattern('pay')));
    expect([await isBusy(), logs]).toEqual([false, []]);
  });

  it('ends with an async method that saves its result, which a retry then skips', async () => {
    const payments = asyncService();
    const values = rx.defer(() => payments.pay());
    await leaveAfter(100, values);
    await leaveAfter(3000, values);
    expect([payments.saved, logs]).toEqual([['receipt'], []]);
  });

  it('ends if a handler moves `once` to an async service, which then runs once', async () => {
    const payments = asyncService();
    const source = () => rx.from(payments.pay()).pipe(rx.startWith('accepted'));
    const values = locked(source, {}, 'account', MessagePattern('pay'));
    await leaveAfter(100, values);
    await leaveAfter(3000, values);
    expect([payments.saved, logs]).toEqual([['receipt'], []]);
  });

  it('ends without `once`, so that `finalize` can abort the promise', async () => {
    const controller = new AbortController();
    const source = () =>
      rx.from(setTimeout(60_000, 'answer', { signal: controller.signal })).pipe(
        rx.switchMap(() => step()),
        rx.finalize(() => controller.abort()),
      );
    await leaveAfter(100, locked(source));
    expect([controller.signal.aborted, await isBusy(), startedSteps, logs]).toEqual([true, false, 0, []]);
  });
});

describe('A locked Observable whose caller leaves early', () => {
  it('frees its key if the method itself makes the caller leave, and no promise runs', async () => {
    const left = new rx.Subject<void>();
    const source = () => {
      left.next();
      return request(60_000);
    };
    locked(source).pipe(rx.takeUntil(left)).subscribe();
    await advance(0);
    expect(await isBusy()).toBe(false);
  });

  it.each([{}, ONCE])("frees its key, also with `onLost: 'ignore'` and %j", async (options) => {
    await leaveAfter(
      100,
      locked(() => request(60_000), { ...options, onLost: 'ignore' }),
    );
    expect([await isBusy(), await isDone()]).toEqual([false, false]);
  });

  it('leaves no marker if that happens at the moment of the grant', async () => {
    const subscription = locked(() => threeSteps().pipe(rx.startWith('accepted')), ONCE).subscribe();
    setup.locks.on('granted', () => subscription.unsubscribe());
    await advance(0);
    expect([await isBusy(), await isDone()]).toEqual([false, false]);
  });
});

describe('A locked Observable that a shutdown stops', () => {
  it('ends, so that no other instance starts beside it', async () => {
    const values = new rx.Subject();
    const error = jest.fn();
    locked(() => values).subscribe({ error });
    await advance(0);
    const closed = setup.locks.shutdown();
    await advance(60_000);
    await closed;
    expect([values.observed, error.mock.calls]).toEqual([false, [[expect.any(LockLostError)]]]);
  });

  it('keeps its key until its last promise has ended, also without `once`', async () => {
    await leaveAfter(
      100,
      locked(() => rx.from(step(9600))),
    );
    const closed = setup.locks.shutdown();
    await expectBusyFor(9500);
    await closed;
  });
});

import { describe, expect, it, jest } from '@jest/globals';
import { Readable } from 'node:stream';
import { Get, Logger } from '@nestjs/common';
import { Cron } from '@nestjs/schedule';
import { WithLock } from 'nestjs-fenced-lock';
import { withLocks } from 'nestjs-fenced-lock/testing';
import { defer, lastValueFrom, of, Subject } from 'rxjs';
import { DUE, jobClass, passUntil, setUpApplications, UTC } from '../../support/locks/job-application.js';
import { manualLocks } from '../../support/locks/manual-locks.js';

Logger.overrideLogger(false);

describe('An argument after the callback of withLock', () => {
  async function callTwice(argument: unknown): Promise<[runs: number, warnings: string[]]> {
    const { locks, warnings } = manualLocks();
    let runs = 0;
    for (const key of ['a', 'a'])
      await Reflect.apply(locks.withLock.bind(locks), undefined, [key, () => runs++, argument]);
    return [runs, warnings];
  }

  it('is ignored with one warning if it has options', async () => {
    expect(await callTwice({ once: 'pay' })).toEqual([
      2,
      [expect.stringContaining('withLock(key, options, callback)')],
    ]);
  });

  it.each([undefined, null, {}])('causes no warning if it is %j', async (argument) => {
    expect(await callTwice(argument)).toEqual([2, []]);
  });
});

describe('A callback of withLock that returns work for later', () => {
  function* rows(): Generator<number> {
    yield 1;
  }
  async function* asyncRows(): AsyncGenerator<number> {
    yield 1;
  }

  it.each<[string, unknown, RegExp]>([
    ['an Observable', of(1), /an Observable.*"export:1".*without the lock.*lastValueFrom/],
    ['a generator', rows(), /a generator.*"export:1".*to its end/],
    ['an async generator', asyncRows(), /a generator.*"export:1".*to its end/],
  ])('returns %s as it is, and warns once', async (_, result, message) => {
    const { locks, warnings } = manualLocks();
    for (const id of [1, 2]) expect(await locks.withLock(`export:${id}`, async () => result)).toBe(result);
    expect(warnings).toEqual([expect.stringMatching(message)]);
  });

  it('warns once for each bound function', async () => {
    const { locks, warnings } = manualLocks();
    for (const work of [rows, rows, asyncRows]) await locks.withLock<unknown>('export', work.bind(undefined));
    expect(warnings).toHaveLength(2);
  });

  it('does that work under the lock, in silence, if it follows the advice', async () => {
    const { locks, warnings } = manualLocks();
    expect(await locks.withLock('export', () => lastValueFrom(defer(() => locks.isLocked('export'))))).toBe(true);
    expect(await locks.withLock('export', () => [...rows()])).toEqual([1]);
    expect(warnings).toEqual([]);
  });

  it('is silent for similar results, and runs none of their getters', async () => {
    const { locks, warnings } = manualLocks();
    const get = jest.fn();
    const results = [
      new Subject(),
      Readable.from([]),
      [1].values(),
      { subscribe() {} },
      Object.defineProperty({}, 'lift', { get }),
    ];
    for (const result of results) await locks.withLock('export', () => result);
    expect(warnings).toEqual([]);
    expect(get).not.toHaveBeenCalled();
  });

  it('is silent under the lock of its caller, and for a decorated method', async () => {
    class Exports {
      @Get()
      @WithLock('export')
      async download(): Promise<unknown> {
        return of(1);
      }
    }
    const { locks, warnings } = manualLocks();
    await locks.withLock('export', async () => [...(await locks.withLock('export', { reentrant: true }, rows))]);
    await withLocks(new Exports(), locks).download();
    expect(warnings).toEqual([]);
  });
});

describe('A call that `once` skips', () => {
  class Payments {
    @WithLock('wallet', { once: (event: { id?: string }) => `deposit:${event.id}` })
    async deposit(_event: object): Promise<string> {
      return 'saved';
    }

    @WithLock('wallet', { once: (event: { id?: string }) => `refund:${event.id}` })
    async refund(_event: object): Promise<void> {}
  }

  it.each(['pay:undefined', 'pay_undefined', 'pay:null', 'pay-NaN', 'pay:[object Promise]', 'pay:Invalid Date'])(
    'warns once of the key %s',
    async (key) => {
      const { locks, warnings } = manualLocks();
      const pay = () => locks.withLock(['account', key], { once: 'pay' }, () => 'paid');
      expect([await pay(), await pay(), await pay()]).toEqual(['paid', undefined, undefined]);
      expect(warnings).toEqual([expect.stringContaining(`its key "${key}" seems to lack an id`)]);
    },
  );

  it('warns in tryAcquire', async () => {
    const { locks, warnings } = manualLocks();
    await locks.withLock('pay:undefined', { once: 'pay' }, () => undefined);
    expect(await locks.tryAcquire('pay:undefined', { once: 'pay' })).toBeNull();
    expect(warnings).toHaveLength(1);
  });

  it('names each method, also if they have the same key', async () => {
    const { locks, warnings } = manualLocks();
    const payments = withLocks(new Payments(), locks);
    for (const eventId of ['a', 'b', 'c']) {
      await payments.deposit({ eventId });
      await payments.refund({ eventId });
    }
    expect(warnings).toEqual([
      expect.stringMatching(/Payments.deposit.*`once` name "deposit:undefined".*Pass the id/),
      expect.stringContaining('Payments.refund'),
    ]);
  });

  it('is only a real repeat, and silent, once the method gets the id', async () => {
    const { locks, warnings } = manualLocks();
    const payments = withLocks(new Payments(), locks);
    await payments.deposit({ eventId: 'a' });
    const deposit = (id: string) => payments.deposit({ id });
    expect([await deposit('b'), await deposit('c'), await deposit('b')]).toEqual(['saved', 'saved', undefined]);
    expect(warnings).toEqual([]);
  });

  it('is silent for similar ids, and so is an optional part without a skip', async () => {
    const { locks, warnings } = manualLocks();
    const work = jest.fn();
    for (const id of [1, 2]) {
      for (const key of ['pay:x-NaN_7', 'pay:xNaN', 'add-not-null']) await locks.withLock(key, { once: 'run' }, work);
      await locks.withLock('stock:undefined', { once: `order:${id}` }, work);
    }
    expect(work).toHaveBeenCalledTimes(5);
    expect(warnings).toEqual([]);
  });
});

describe('A scheduled job whose key has `undefined`', () => {
  const world = setUpApplications();

  it.each([
    ['is silent if another instance has made the run', {}, 2, 0],
    ['warns on each instance if its own `once` skips it', { once: 'send' }, 1, 2],
  ])('%s', async (_, options, runs, warnings) => {
    const send = jest.fn();
    const decorators = [Cron('* * * * *', UTC), WithLock('report:undefined', { wait: 5, ...options })];
    const Reports = jobClass('Reports.send', decorators, send);
    await world.start(Reports);
    await world.start(Reports);
    await passUntil(DUE, 70_000);
    expect(send).toHaveBeenCalledTimes(runs);
    expect(world.linesWith('seems to lack an id')).toHaveLength(warnings);
  });
});

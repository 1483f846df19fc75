import { describe, expect, it, jest } from '@jest/globals';
import { Logger } from '@nestjs/common';
import { Cron } from '@nestjs/schedule';
import { WithLock } from 'nestjs-fenced-lock';
import { withLocks } from 'nestjs-fenced-lock/testing';
import { DUE, jobClass, passUntil, setUpApplications, UTC } from '../../support/locks/job-application.js';
import { manualLocks } from '../../support/locks/manual-locks.js';

Logger.overrideLogger(false);

describe('A call that `once` skips', () => {
  class Payments {
    @WithLock('wallet', { once: (event: { id?: string }) => `deposit:${event.id}`, rememberFor: '1d' })
    async deposit(_event: object): Promise<string> {
      return 'saved';
    }

    @WithLock('wallet', { once: (event: { id?: string }) => `refund:${event.id}`, rememberFor: '1d' })
    async refund(_event: object): Promise<void> {}
  }

  it.each(['pay:undefined', 'pay_undefined', 'pay:null', 'pay-NaN', 'pay:[object Promise]', 'pay:Invalid Date'])(
    'warns once of the key %s',
    async (key) => {
      const { locks, warnings } = manualLocks();
      const pay = () => locks.withLock(['account', key], { once: 'pay', rememberFor: '1d' }, () => 'paid');
      expect([await pay(), await pay(), await pay()]).toEqual(['paid', undefined, undefined]);
      expect(warnings).toEqual([expect.stringContaining(`its key "${key}" seems to lack an id`)]);
    },
  );

  it('warns in tryAcquire', async () => {
    const { locks, warnings } = manualLocks();
    await locks.withLock('pay:undefined', { once: 'pay', rememberFor: '1d' }, () => undefined);
    expect(await locks.tryAcquire('pay:undefined', { once: 'pay', rememberFor: '1d' })).toBeNull();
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
      for (const key of ['pay:x-NaN_7', 'pay:xNaN', 'add-not-null'])
        await locks.withLock(key, { once: 'run', rememberFor: '1d' }, work);
      await locks.withLock('stock:undefined', { once: `order:${id}`, rememberFor: '1d' }, work);
    }
    expect(work).toHaveBeenCalledTimes(5);
    expect(warnings).toEqual([]);
  });
});

describe('A scheduled job whose key has `undefined`', () => {
  const world = setUpApplications();

  it.each([
    ['is silent if another instance has made the run', {}, 2, 0],
    ['warns on each instance if its own `once` skips it', { once: 'send', rememberFor: '1d' }, 1, 2],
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

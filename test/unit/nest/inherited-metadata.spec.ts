import { afterEach, beforeEach, describe, expect, it, jest } from '@jest/globals';
import { Logger, type Type } from '@nestjs/common';
import { OnEvent } from '@nestjs/event-emitter';
import { Cron, Interval, ScheduleModule, SchedulerRegistry } from '@nestjs/schedule';
import { Test } from '@nestjs/testing';
import { DistributedLockModule, LockManager, MemoryStore, WithLock } from 'nestjs-fenced-lock';
import { EMPTY, Observable } from 'rxjs';
import { decorate, type Decorator } from '../../integration/nest/route-application.js';
import { onTestFinished } from '../../support/on-test-finished.js';

const Aspect: Decorator = (_, __, descriptor) => {
  const method = descriptor.value;
  descriptor.value = function (this: unknown, ...args: unknown[]) {
    return method.apply(this, args);
  };
  Object.setPrototypeOf(descriptor.value, method);
};

let warnings: unknown[];
let runs: number;
beforeEach(() => {
  [warnings, runs] = [[], 0];
  jest.spyOn(Logger.prototype, 'warn').mockImplementation((message) => void warnings.push(message));
});
afterEach(() => {
  jest.restoreAllMocks();
  jest.useRealTimers();
});

function declare(decorators: unknown[], returnType: unknown = Promise): Type {
  class Billing {
    bill(): unknown {
      runs++;
      return returnType === Observable ? EMPTY : Promise.resolve();
    }
  }
  decorate(Billing, 'bill', [...decorators, Reflect.metadata('design:returntype', returnType)]);
  return Billing;
}

async function start(provider: Type, store = new MemoryStore()) {
  const imports = [DistributedLockModule.forRoot({ store }), ScheduleModule.forRoot()];
  const app = await Test.createTestingModule({ imports, providers: [provider] }).compile();
  await app.init();
  onTestFinished(() => app.close());
  return app;
}

describe('A method whose decorator only inherits its schedule', () => {
  it.each([
    ['above', () => [Aspect, Cron('0 * * * *'), WithLock('billing')]],
    ['below', () => [WithLock('billing'), Aspect, Cron('0 * * * *')]],
  ])('is a job, with that decorator %s the lock', async (_, decorators) => {
    const app = await start(declare(decorators()));
    expect(await app.get(LockManager).jobs()).toMatchObject([{ name: 'Billing.bill', schedule: '0 * * * *' }]);
  });

  it('keeps the key of an interval until its next run', async () => {
    jest.useFakeTimers({ doNotFake: ['nextTick', 'queueMicrotask', 'setImmediate'] });
    const app = await start(declare([Aspect, Interval(10_000), WithLock('billing')]));
    await jest.advanceTimersByTimeAsync(11_000);
    expect([runs, await app.get(LockManager).tryAcquire('billing')]).toEqual([1, null]);
  });

  it.each([
    ['`slots`', () => [Cron('0 * * * *'), WithLock('billing', { slots: 2 })], Promise, 'has one holder'],
    [
      '`catchUp`',
      () => [Interval(9e6), WithLock('billing', { oncePerTick: true, catchUp: '1h' })],
      Promise,
      'needs @Cron',
    ],
    ['an Observable', () => [Cron('0 * * * *'), WithLock('billing')], Observable, 'never subscribes'],
    ['an Observable for events', () => [OnEvent('paid'), WithLock('billing')], Observable, 'never subscribes'],
  ])('starts with a warning if %s would be refused', async (_, decorators, returnType, reason) => {
    await expect(start(declare(decorators(), returnType))).rejects.toThrow(reason);
    await start(declare([Aspect, ...decorators()], returnType));
    expect(warnings).toContainEqual(expect.stringMatching(`^Check @WithLock on Billing.bill: .*${reason}`));
  });

  it('still fails on a busy key if the application calls it', async () => {
    const billing = declare([Aspect, Cron('0 0 1 1 *'), WithLock('billing')]);
    const app = await start(billing);
    const holder = await app.get(LockManager).acquire('billing');
    await expect(app.get(billing).bill()).rejects.toMatchObject({ code: 'LOCK_BUSY' });
    await holder.release();
  });

  it('runs as a plain locked method then', async () => {
    const app = await start(declare([Aspect, Cron('0 0 1 1 *', { name: 'bill' }), WithLock('billing', { slots: 2 })]));
    const released = new Promise((resolve) => app.get(LockManager).on('released', resolve));
    await app.get(SchedulerRegistry).getCronJob('bill').fireOnTick();
    await released;
    expect(runs).toBe(1);
  });

  it('is still refused with options that fit no method', async () => {
    const decorators = [Aspect, Interval(9e6), WithLock('billing', { onBusy: 'rerun' })];
    await expect(start(declare(decorators))).rejects.toThrow('works only with @Cron');
  });
});

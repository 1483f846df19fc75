import { afterEach, beforeEach, describe, expect, it, jest } from '@jest/globals';
import type { Type } from '@nestjs/common';
import { OnEvent } from '@nestjs/event-emitter';
import { Cron, Interval, ScheduleModule } from '@nestjs/schedule';
import { Test } from '@nestjs/testing';
import { DistributedLockModule, LockManager, MemoryStore, WithLock } from 'nestjs-fenced-lock';
import { EMPTY, Observable } from 'rxjs';
import { decorate, type Decorator } from '../../../integration/nest/route-application.js';
import { onTestFinished } from '../../../support/on-test-finished.js';

const Aspect: Decorator = (_, __, descriptor) => {
  const method = descriptor.value;
  descriptor.value = function (this: unknown, ...args: unknown[]) {
    return method.apply(this, args);
  };
  Object.setPrototypeOf(descriptor.value, method);
};

let runs: number;
beforeEach(() => {
  runs = 0;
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

  it('spaces the runs of an interval', async () => {
    jest.useFakeTimers({ doNotFake: ['nextTick', 'queueMicrotask', 'setImmediate'] });
    const app = await start(declare([Aspect, Interval(10_000), WithLock('billing')]));
    await jest.advanceTimersByTimeAsync(11_000);
    expect([runs, (await app.get(LockManager).inspect('billing')).lastDone]).toEqual([
      1,
      expect.stringContaining('interval of'),
    ]);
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
  ])('is refused with %s, as without that decorator', async (_, decorators, returnType, reason) => {
    await expect(start(declare(decorators(), returnType))).rejects.toThrow(reason);
    await expect(start(declare([Aspect, ...decorators()], returnType))).rejects.toThrow(reason);
  });

  it('still fails on a busy key if the application calls it', async () => {
    const billing = declare([Aspect, Cron('0 0 1 1 *'), WithLock('billing')]);
    const app = await start(billing);
    const holder = await app.get(LockManager).acquire('billing');
    await expect(app.get(billing).bill()).rejects.toMatchObject({ code: 'LOCK_BUSY' });
    await holder.release();
  });
});

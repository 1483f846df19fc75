import { describe, expect, it, jest } from '@jest/globals';
import { Module, type Provider } from '@nestjs/common';
import { LazyModuleLoader } from '@nestjs/core';
import { Cron } from '@nestjs/schedule';
import { Test, type TestingModule } from '@nestjs/testing';
import { DistributedLockModule, LockManager, MemoryStore, WithLock, type LockDefaults } from 'nestjs-fenced-lock';
import { onTestFinished } from '../../support/on-test-finished.js';

const HOUR_MS = 3_600_000;
const NAMES_METHOD = 'Payments.credit has `once` without `rememberFor`';

class Payments {
  @WithLock('event', { once: 'credit' })
  async credit(): Promise<void> {}
}

class Reports {
  @Cron('0 2 * * *')
  @WithLock('report', { once: 'January' })
  async send(): Promise<void> {}
}

async function start(providers: Provider[], defaults: LockDefaults = {}) {
  const store = new MemoryStore();
  const markDone = jest.spyOn(store, 'markDone');
  const imports = [DistributedLockModule.forRoot({ store, defaults })];
  const module: TestingModule = await (await Test.createTestingModule({ imports, providers }).compile()).init();
  onTestFinished(() => module.close());
  return { module, hoursOfMarker: () => Math.round(markDone.mock.calls[0]![3] / HOUR_MS) };
}

describe('`once` without `rememberFor`', () => {
  it.each([Payments, { provide: Payments, useFactory: () => new Payments() }])('fails the start', async (provider) => {
    await expect(start([provider])).rejects.toThrow(NAMES_METHOD);
  });

  it('fails the load of a lazy module', async () => {
    @Module({ providers: [Payments] })
    class PaymentsModule {}
    const { module } = await start([]);
    await expect(module.get(LazyModuleLoader).load(() => PaymentsModule)).rejects.toThrow(NAMES_METHOD);
  });

  it('fails a call of the manager before it runs', async () => {
    const [locks, work] = [new LockManager(new MemoryStore()), jest.fn()];
    const refusal = { name: 'LockOptionsError', option: 'rememberFor' };
    await expect(locks.withLock('event', { once: 'credit' }, work)).rejects.toMatchObject(refusal);
    await expect(locks.acquire('event', { once: 'credit' })).rejects.toMatchObject(refusal);
    await expect(locks.tryAcquire('event', { once: 'credit' })).rejects.toMatchObject(refusal);
    expect(work).not.toHaveBeenCalled();
  });

  it('uses the default of the module', async () => {
    const { module, hoursOfMarker } = await start([Payments], { rememberFor: '7d' });
    await module.get(Payments).credit();
    expect(hoursOfMarker()).toBe(7 * 24);
  });

  it.each([
    [{}, 24],
    [{ rememberFor: '2d' }, 48],
  ])('keeps the marker of a @Cron method with the defaults %j for %d hours', async (defaults, hours) => {
    const { module, hoursOfMarker } = await start([Reports], defaults);
    await module.get(Reports).send();
    expect(hoursOfMarker()).toBe(hours);
  });
});

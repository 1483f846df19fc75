import { describe, expect, it } from '@jest/globals';
import { Injectable, Module, Scope, type ModuleMetadata } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { Test } from '@nestjs/testing';
import { LockManager, WithLock } from 'nestjs-fenced-lock';
import { LockingTestingModule, withLocks } from 'nestjs-fenced-lock/testing';

@Injectable()
class Invoices {
  @WithLock('invoices')
  async send(): Promise<string> {
    return 'sent';
  }

  count(): number {
    return 3;
  }
}

@Injectable({ scope: Scope.REQUEST })
class ScopedInvoices extends Invoices {}

const named = LockingTestingModule.forRoot({ name: 'other' });
const FIX = /call of "Invoices\.send".*LockingTestingModule\.forRoot\(\)/;

describe('Without the lock module', () => {
  it.each([[Invoices], [ScopedInvoices]])('a test fails only when it calls a locked method (%#)', async (type) => {
    const module = await Test.createTestingModule({ providers: [type] }).compile();
    const invoices = await module.resolve(type);
    expect(invoices.count()).toBe(3);
    await expect(invoices.send()).rejects.toThrow(FIX);
    await module.close();
  });

  it.each<[string, ModuleMetadata]>([
    ['a singleton', { providers: [Invoices] }],
    ['a request-scoped class, beside a manager with another name', { imports: [named], providers: [ScopedInvoices] }],
  ])('an application does not start with %s', async (_, metadata) => {
    @Module(metadata)
    class App {}
    const start = NestFactory.createApplicationContext(App, { logger: false, abortOnError: false });
    await expect(start).rejects.toThrow(/Invoices.*import DistributedLockModule\.forRoot\(\)/);
  });
});

describe('With useMocker, a locked method', () => {
  const deepMock = (): unknown =>
    new Proxy(() => undefined, { get: (_, name) => (name === 'then' ? undefined : deepMock()), apply: deepMock });

  async function send(mock: unknown, imports: any[] = []): Promise<string> {
    const module = await Test.createTestingModule({ imports, providers: [Invoices] })
      .useMocker((token) => (token === LockManager ? mock : undefined))
      .compile();
    return module
      .get(Invoices)
      .send()
      .finally(() => module.close());
  }

  it.each<[string, object]>([
    ['no methods', {}],
    ['empty methods', { withLock: () => undefined }],
    ['methods that return mocks', { withLock: deepMock(), context: deepMock(), defaults: deepMock() }],
  ])('fails with a fix that works, if the mock has %s', async (_, mock) => {
    await expect(send(mock)).rejects.toThrow(FIX);
    expect(await send(mock, [LockingTestingModule.forRoot()])).toBe('sent');
  });

  it('names `withLocks`, which replaces the mock', async () => {
    const module = await Test.createTestingModule({ providers: [Invoices] })
      .useMocker(() => ({}))
      .compile();
    const invoices = module.get(Invoices);
    await expect(invoices.send()).rejects.toThrow(/is a mock.*call withLocks\(instance\)/);
    expect(await withLocks(invoices).send()).toBe('sent');
    await module.close();
  });

  it('uses a mock that has an implementation', async () => {
    const withLock = (_key: string, _options: object, work: (lock: object) => unknown) => work({});
    expect(await send({ withLock })).toBe('sent');
    expect(await send({ withLock: async () => 'stubbed' })).toBe('stubbed');
  });
});

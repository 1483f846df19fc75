import { afterEach, beforeEach, describe, expect, it, jest } from '@jest/globals';
import { Controller, Injectable, Logger, type ModuleMetadata } from '@nestjs/common';
import { BaseExceptionFilterContext } from '@nestjs/core/exceptions/base-exception-filter-context.js';
import { InstanceWrapper } from '@nestjs/core/injector/instance-wrapper.js';
import { Module } from '@nestjs/core/injector/module.js';
import { ModulesContainer } from '@nestjs/core';
import { EventEmitterModule } from '@nestjs/event-emitter';
import { MessagePattern } from '@nestjs/microservices';
import { Interval, ScheduleModule } from '@nestjs/schedule';
import { Test, type TestingModule } from '@nestjs/testing';
import { DistributedLockModule, MemoryStore, WithLock } from 'nestjs-fenced-lock';
import { checkInternals } from '../../../lib/nest/internals/startup-check.js';
import { onTestFinished } from '../../support/on-test-finished.js';

@Injectable()
class Poller {
  @Interval(3_600_000)
  @WithLock('poll')
  async poll(): Promise<void> {}
}

let warnings: unknown[];
beforeEach(() => {
  warnings = [];
  jest.spyOn(Logger.prototype, 'warn').mockImplementation((message) => void warnings.push(message));
});
afterEach(() => void jest.restoreAllMocks());

async function compile(metadata: ModuleMetadata = {}): Promise<TestingModule> {
  const locks = DistributedLockModule.forRoot({ store: new MemoryStore() });
  const imports = [locks, ScheduleModule.forRoot(), EventEmitterModule.forRoot()];
  const app = await Test.createTestingModule({ imports, providers: [Poller], ...metadata }).compile();
  onTestFinished(() => app.close());
  return app;
}

function providerOf(app: TestingModule, name: string): any {
  const wrappers = [...app.get(ModulesContainer).values()].flatMap(({ providers }) => [...providers.values()]);
  return wrappers.find((wrapper) => wrapper.name === name)!.instance;
}

/** Runs `check` as if a later version had no such member. */
function without(owner: object, member: string, check: () => void): void {
  const descriptor = Object.getOwnPropertyDescriptor(owner, member)!;
  Reflect.deleteProperty(owner, member);
  try {
    if (member in owner) without(Object.getPrototypeOf(owner), member, check);
    else check();
  } finally {
    Object.defineProperty(owner, member, descriptor);
  }
}

describe('The check of private members', () => {
  it('logs nothing with the supported versions', async () => {
    await (await compile()).init();
    expect(warnings).toEqual([]);
  });

  it.each([
    [Module.prototype, 'distance', /core is not supported\. Shutdown hooks/],
    [InstanceWrapper.prototype, 'getStaticTransientInstances', /core is not supported\. .*`useFactory`/],
    [BaseExceptionFilterContext.prototype, 'createContext', /core is not supported\. A filter/],
    [BaseExceptionFilterContext.prototype, 'reflectCatchExceptions', /core is not supported\. A filter/],
  ])('says what does not work without a member of Nest (%#)', async (owner, member, warning) => {
    const modules = (await compile()).get(ModulesContainer);
    without(owner, member, () => checkInternals(modules));
    expect(warnings).toEqual([expect.stringMatching(warning)]);
  });

  it.each(['method', '__sse__', '__routeArguments__', '__responsePassthrough__'])(
    'notices that Nest has renamed the metadata key %s',
    async (renamed) => {
      const modules = (await compile()).get(ModulesContainer);
      const define = Reflect.defineMetadata as (...args: unknown[]) => void;
      jest
        .spyOn(Reflect, 'defineMetadata')
        .mockImplementation((key: unknown, ...rest: unknown[]) => define(key === renamed ? 'new' : key, ...rest));
      checkInternals(modules);
      expect(warnings).toEqual([expect.stringMatching(/common is not supported\. A route handler/)]);
    },
  );

  it.each([
    ['SchedulerMetadataAccessor', 'getCronMetadata', /schedule is not supported\. Locked `@Cron`/],
    ['EventsMetadataAccessor', 'getEventHandlerMetadata', /event-emitter is not supported/],
  ])('notices at startup that %s reads another key', async (name, method, warning) => {
    const app = await compile();
    providerOf(app, name)[method] = (target: unknown) => target && Reflect.getMetadata('new', target);
    await app.init();
    expect(warnings).toEqual([expect.stringMatching(warning)]);
  });

  it('notices that a message handler has another key', async () => {
    @Controller()
    class Messages {
      @MessagePattern('pay')
      @WithLock('pay')
      async pay(): Promise<void> {}
    }
    Reflect.deleteMetadata('microservices:handler_type', Messages.prototype.pay);
    await (await compile({ controllers: [Messages] })).init();
    expect(warnings).toEqual([expect.stringMatching(/microservices .* is not supported/)]);
  });

  it('warns of a locked `@Interval` if the scheduler has renamed the method that finds it', async () => {
    const app = await compile();
    const explorer = providerOf(app, 'ScheduleExplorer');
    Object.setPrototypeOf(explorer, { onModuleInit: () => undefined });
    await app.init();
    expect(warnings).toEqual([expect.stringMatching(/schedule is not supported\. A locked `@Interval`/)]);
  });
});

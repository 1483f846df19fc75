import { afterEach, beforeEach, describe, expect, it, jest } from '@jest/globals';
import { BullModule } from '@nestjs/bull';
import { BullModule as BullMqModule } from '@nestjs/bullmq';
import { Controller, Injectable, Logger, type DynamicModule, type ModuleMetadata } from '@nestjs/common';
import { BaseExceptionFilterContext } from '@nestjs/core/exceptions/base-exception-filter-context.js';
import { InstanceWrapper } from '@nestjs/core/injector/instance-wrapper.js';
import { RouterExecutionContext } from '@nestjs/core/router/router-execution-context.js';
import { RouterResponseController } from '@nestjs/core/router/router-response-controller.js';
import { DiscoveryModule, ExternalContextCreator, ModulesContainer } from '@nestjs/core';
import { EventEmitterModule } from '@nestjs/event-emitter';
import { MessagePattern } from '@nestjs/microservices';
import { Cron, Interval, ScheduleModule, SchedulerRegistry } from '@nestjs/schedule';
import { Test, type TestingModule } from '@nestjs/testing';
import { CronJob, CronTime } from 'cron';
import { DistributedLockModule, MemoryStore, WithLock } from 'nestjs-fenced-lock';
import { LockingTestingModule } from 'nestjs-fenced-lock/testing';
import { Subscription } from 'rxjs';
import { tickAt } from '../../../../lib/nest/schedule/internals/cron-job.js';
import { checkInternals } from '../../../../lib/nest/lifecycle/startup-check.js';
import { onTestFinished } from '../../../support/on-test-finished.js';

@Injectable()
class Poller {
  @Interval(3_600_000)
  @WithLock('poll')
  async poll(): Promise<void> {}

  @Cron('0 0 29 2 *')
  @WithLock('leap')
  async leap(): Promise<void> {}
}

let warnings: unknown[];
beforeEach(() => {
  warnings = [];
  jest.spyOn(Logger.prototype, 'warn').mockImplementation((message) => void warnings.push(message));
});
afterEach(() => void jest.restoreAllMocks());

async function compile(metadata: ModuleMetadata = {}): Promise<TestingModule> {
  const locks = DistributedLockModule.forRoot({ store: new MemoryStore() });
  // Without a queue, these modules look for processors, but connect to no server.
  const queues = [BullModule.registerQueue(), BullMqModule.registerQueue()];
  const imports = [
    locks,
    ScheduleModule.forRoot(),
    EventEmitterModule.forRoot(),
    ...queues,
    ...(metadata.imports ?? []),
  ];
  const app = await Test.createTestingModule({ providers: [Poller], ...metadata, imports }).compile();
  onTestFinished(() => app.close());
  return app;
}

function providerWith(app: TestingModule, member: string): any {
  const wrappers = [...app.get(ModulesContainer).values()].flatMap(({ providers }) => [...providers.values()]);
  return wrappers.find(({ isNotMetatype, instance }) => !isNotMetatype && member in Object(instance))!.instance;
}

function rename(owner: any, member: string): void {
  owner.renamed = owner[member];
  Reflect.deleteProperty(owner, member);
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
    [InstanceWrapper.prototype, 'getStaticTransientInstances', /core is not supported\. .*`useFactory`/],
    [RouterExecutionContext.prototype, 'getMetadata', /core is not supported\. A locked route without/],
    [RouterExecutionContext.prototype, 'create', /core is not supported\. A locked route releases/],
    [RouterResponseController.prototype, 'sse', /core is not supported\. An `@Sse\(\)` route/],
    [BaseExceptionFilterContext.prototype, 'createContext', /core is not supported\. A filter/],
    [BaseExceptionFilterContext.prototype, 'reflectCatchExceptions', /core is not supported\. A filter/],
  ])('says what does not work without a member of Nest (%#)', async (owner, member, warning) => {
    const modules = (await compile()).get(ModulesContainer);
    without(owner, member, () => checkInternals(modules));
    expect(warnings).toEqual([expect.stringMatching(warning)]);
  });

  it('says which `externals` help if a bundle has its own copy of the classes that it patches', async () => {
    const app = await compile();
    Object.assign(app.get(ExternalContextCreator), { filtersContextCreator: new (class OfOtherCopy {})() });
    await app.init();
    expect(warnings).toEqual([expect.stringContaining('add /^@nestjs\\/core\\// to `externals`')]);
  });

  it('notices that rxjs keeps its teardowns in another place', async () => {
    const modules = (await compile()).get(ModulesContainer);
    const add = jest.spyOn(Subscription.prototype, 'add').mockReturnValue();
    checkInternals(modules);
    add.mockRestore();
    expect(warnings).toEqual([expect.stringMatching(/rxjs is not supported\. A caller that unsubscribes/)]);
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

  describe.each([
    ['getCronMetadata', /schedule is not supported\. Locked `@Cron`/],
    ['getEventHandlerMetadata', /event-emitter is not supported\. A locked `@OnEvent`/],
    ['getProcessorMetadata', /bullmq is not supported\. Workers keep fetching/],
    ['getProcessMetadata', /bull is not supported\. A job can stay active/],
  ])('of the provider with %s', (method, warning) => {
    it.each([
      ['reads another key', (target: object) => Reflect.getMetadata('new', target)],
      ['was renamed', undefined],
    ])('notices that the method %s', async (_, replacement) => {
      const app = await compile();
      providerWith(app, method)[method] = replacement;
      checkInternals(app.get(ModulesContainer));
      expect(warnings).toEqual([expect.stringMatching(warning)]);
    });

    it('does not depend on the name of the class', async () => {
      const app = await compile();
      const provider = providerWith(app, method);
      Object.setPrototypeOf(provider, class Renamed extends provider.constructor {}.prototype);
      checkInternals(app.get(ModulesContainer));
      expect(warnings).toEqual([]);
      provider[method] = () => undefined;
      checkInternals(app.get(ModulesContainer));
      expect(warnings).toEqual([expect.stringMatching(warning)]);
    });
  });

  it('takes no module of the application for that of a package', async () => {
    const imports = ['ScheduleModule', 'EventEmitterModule', 'BullModule'].map((name): DynamicModule => ({
      module: { [name]: class {} }[name]!,
      imports: [DiscoveryModule],
    }));
    await (await compile({ imports, providers: [Poller, SchedulerRegistry] })).init();
    expect(warnings).toEqual([]);
  });

  it('needs no `isFactory`, which Nest 10.0 lacks', async () => {
    const modules = (await compile()).get(ModulesContainer);
    without(InstanceWrapper.prototype, 'isFactory', () => checkInternals(modules));
    expect(warnings).toEqual([]);
  });

  it('notices that Nest marks aliases in another way', async () => {
    const modules = (await compile()).get(ModulesContainer);
    const [wrapper] = [...modules.values()][0]!.providers.values();
    without(wrapper!, 'isAlias', () => checkInternals(modules));
    expect(warnings).toEqual([expect.stringMatching(/core is not supported\. .*`useExisting`/)]);
  });

  it('notices that Nest orders hooks by another member', async () => {
    const { defineProperty } = Object;
    const spy = jest
      .spyOn(Object, 'defineProperty')
      .mockImplementation((owner, name, value) =>
        defineProperty(owner, name === 'hierarchyLevel' ? 'old' : name, value),
      );
    const app = await compile().finally(() => spy.mockRestore());
    await app.init();
    expect(warnings).toEqual([expect.stringMatching(/core is not supported\. The lifecycle hooks/)]);
  });

  it('stops a test without the lock module if Nest has renamed its root module, and names an import that works', async () => {
    const compileRenamed = (imports: DynamicModule[]): Promise<TestingModule> => {
      const builder = Test.createTestingModule({ imports, providers: [Poller] });
      const root: unknown = Object.values(builder).find((value) => value?.name === 'RootTestModule');
      Object.defineProperty(root, 'name', { value: 'Renamed' });
      return builder.compile();
    };
    await expect(compileRenamed([])).rejects.toThrow('in a test, import LockingTestingModule.forRoot()');
    const app = await (await compileRenamed([LockingTestingModule.forRoot()])).init();
    onTestFinished(() => app.close());
    await expect(app.get(Poller).poll()).resolves.toBeUndefined();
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
    const explorer = providerWith(app, 'lookupSchedulers');
    Object.setPrototypeOf(explorer, { onModuleInit: () => undefined });
    await app.init();
    expect(warnings).toEqual([expect.stringMatching(/schedule is not supported\. A locked `@Interval`/)]);
  });

  it.each([
    ['addInterval', 'intervals', 'target'],
    ['addInterval', 'intervals', 'timeout'],
    ['addCron', 'cronJobs', 'options'],
  ])('notices that %s stores its %s without `%s`', async (method, entries, member) => {
    const app = await compile();
    const orchestrator = providerWith(app, 'mountIntervals');
    const add = orchestrator[method].bind(orchestrator);
    orchestrator[method] = (...args: unknown[]) => {
      add(...args);
      for (const entry of Object.values(orchestrator[entries])) rename(entry, member);
    };
    // The installed version could not start such an entry.
    orchestrator.onApplicationBootstrap = () => undefined;
    await app.init();
    expect(warnings).toEqual([expect.stringMatching(/schedule is not supported\. A locked `@Interval`/)]);
  });

  it.each<[string, (app: TestingModule) => unknown]>([
    ['keeps its intervals in a Map', (app) => (providerWith(app, 'mountIntervals').intervals = new Map())],
    ['no longer calls the patched method', (app) => (providerWith(app, 'lookupSchedulers').explore = () => undefined)],
  ])('notices that the scheduler %s', async (_, change) => {
    const app = await compile();
    change(app);
    await app.init();
    expect(warnings).toEqual([expect.stringMatching(/schedule is not supported\. A locked `@Interval`/)]);
  });

  it('notices that the metadata of `@Interval` has another member', async () => {
    class Renamed {
      @Interval(3_600_000)
      @WithLock('renamed')
      async poll(): Promise<void> {}
    }
    rename(Reflect.getMetadata('SCHEDULE_INTERVAL_OPTIONS', Renamed.prototype.poll), 'timeout');
    const app = await compile({ providers: [Renamed] });
    providerWith(app, 'mountIntervals').onApplicationBootstrap = () => undefined;
    await app.init();
    expect(warnings).toEqual([expect.stringMatching(/schedule is not supported\. A locked `@Interval`/)]);
  });

  describe('of a cron job', () => {
    async function add(change: (job: any) => unknown): Promise<CronJob> {
      const app = await (await compile()).init();
      const job = new CronJob('0 0 29 2 *', () => undefined);
      change(job);
      app.get(SchedulerRegistry).addCronJob('added', job as never);
      return job;
    }

    it('notices that its callbacks have another name', async () => {
      await add((job) => rename(job, '_callbacks'));
      expect(warnings).toEqual([expect.stringMatching(/`cron` is not supported\. The end of a job/)]);
    });

    it('notices that it does not say whether it runs', async () => {
      const job = await add((each) => Object.defineProperty(each, 'isActive', { value: undefined }));
      expect(warnings).toEqual([]);
      job.start();
      expect(warnings).toEqual([expect.stringMatching(/`cron` is not supported\. Jobs count as stopped/)]);
    });

    it.each([
      ['source', '0 0 29 2 *'],
      ['realDate', new Date('2100-01-01')],
    ])('notices that its times have no `%s`', async (member, source) => {
      await add((job) => rename((job.cronTime = new CronTime(source)), member));
      expect(warnings).toEqual([expect.stringMatching(/"added" are unknown, because this version of `cron`/)]);
    });

    it('finds a zone that its times store under another name, as version 2 does', () => {
      const cronTime = new CronTime('0 3 * * *', 'Asia/Tokyo');
      const renamed = Object.assign(new CronTime('0 3 * * *'), {
        timeZone: undefined,
        sendAt: () => cronTime.sendAt(),
      });
      const { time, schedule } = tickAt(renamed, Date.parse('2030-01-01T18:00:00.010Z'));
      expect([schedule.zone, time]).toEqual(['Asia/Tokyo', Date.parse('2030-01-01T18:00Z')]);
    });
  });
});

import { afterEach, beforeEach, describe, expect, it, jest } from '@jest/globals';
import { Logger, type Type } from '@nestjs/common';
import { ModulesContainer } from '@nestjs/core';
import { Cron, Interval, ScheduleModule, SchedulerRegistry, Timeout, type CronOptions } from '@nestjs/schedule';
import { Test, type TestingModule } from '@nestjs/testing';
import { CronJob, CronTime } from 'cron';
import { AsyncResource } from 'node:async_hooks';
import { DistributedLockModule, LockManager, MemoryStore, WithLock } from 'nestjs-fenced-lock';
import { findTickScope } from '../../../../lib/jobs/job.js';
import { SchedulerObserver } from '../../../../lib/nest/schedule/internals/scheduler.js';
import { cacheCronSearches } from '../../../support/locks/cron-cache.js';
import { PHRASES } from '../../../support/phrases.js';

cacheCronSearches();

const RUNS_ON_EACH_INSTANCE = new RegExp(
  `${PHRASES.unsupportedVersion}\\. A locked \`@Cron\` method can run on each instance`,
);

let app: TestingModule;
let orchestrator: any;
let runs: string[];
let warnings: unknown[];

beforeEach(() => {
  [runs, warnings] = [[], []];
  jest.spyOn(Logger.prototype, 'warn').mockImplementation((message) => void warnings.push(message));
  jest.useFakeTimers({
    now: Date.UTC(2030, 0, 1, 0, 0, 55),
    doNotFake: ['nextTick', 'queueMicrotask', 'setImmediate', 'clearImmediate'],
  });
});

afterEach(async () => {
  await Promise.all([app.close(), jest.advanceTimersByTimeAsync(10_000)]);
  jest.useRealTimers();
  jest.restoreAllMocks();
});

function jobs(options: CronOptions & { runOnInit?: boolean } = {}): Type {
  class Jobs {
    @Cron('* * * * *', { ...options, name: 'locked' })
    @WithLock('job')
    async locked(): Promise<void> {
      runs.push('locked');
    }

    @Cron('* * * * *', options)
    plain(): void {
      runs.push('plain');
    }
  }
  return Jobs;
}

async function compile(providers = [jobs()], schedulers = [ScheduleModule.forRoot()]): Promise<void> {
  const imports = [...schedulers, DistributedLockModule.forRoot({ store: new MemoryStore() })];
  app = await Test.createTestingModule({ imports, providers }).compile();
  orchestrator = providerWith('mountCron');
}

function providerWith(member: string): any {
  const wrappers = [...app.get(ModulesContainer).values()].flatMap((module) => [...module.providers.values()]);
  return wrappers.find(({ instance }) => member in Object(instance))!.instance;
}

async function runsOfFirstMinute(): Promise<string[]> {
  await app.init();
  await jest.advanceTimersByTimeAsync(6000);
  return runs.sort();
}

/** Changes how the scheduler adds its jobs to the registry. */
function registerWith(addCronJob: (registry: SchedulerRegistry, name: string, job: any) => unknown): void {
  const { mountCron } = orchestrator;
  orchestrator.mountCron = () => {
    const schedulerRegistry = Object.create(orchestrator.schedulerRegistry);
    schedulerRegistry.addCronJob = (name: string, job: unknown) =>
      addCronJob(orchestrator.schedulerRegistry, name, job);
    mountCron.call({ cronJobs: orchestrator.cronJobs, schedulerRegistry });
  };
}

const bypassRegistry = (): void => registerWith((registry, name, job) => registry.getCronJobs().set(name, job));
const renameJobs = (): void => registerWith((registry, name, job) => registry.addCronJob(`cron:${name}`, job));

function mountLater(): void {
  const mountCron = orchestrator.mountCron.bind(orchestrator);
  orchestrator.mountCron = () => setTimeout(() => mountCron(), 100);
}

function mountEarlier(): void {
  const explorer = providerWith('explore');
  explorer.onModuleInit = () => {
    explorer.explore();
    orchestrator.mountCron();
  };
  orchestrator.onApplicationBootstrap = undefined;
}

function bypassFireOnTick(): void {
  const { start, fireOnTick } = CronJob.prototype;
  jest.spyOn(CronJob.prototype, 'start').mockImplementation(function (this: any) {
    const read = (name: string | symbol): unknown => (name === 'fireOnTick' ? fireOnTick : this[name]);
    const get = (_: object, name: string | symbol): unknown => {
      const member = read(name);
      return typeof member === 'function' ? member.bind(this) : member;
    };
    start.call(new Proxy(this, { get }));
  });
}

function restartWith(expression: string, job: CronJob): void {
  const wasActive = job.isActive;
  void job.stop();
  job.setTime(new CronTime(expression));
  if (wasActive) job.start();
}

describe('A later scheduler', () => {
  it.each([
    ['adds its jobs without `addCronJob`', [bypassRegistry]],
    ['adds its jobs under other names', [renameJobs]],
    ['adds its jobs without `addCronJob`, before its last hook', [bypassRegistry, mountEarlier]],
    ['adds its jobs without `addCronJob`, after its last hook', [bypassRegistry, mountLater]],
    ['has a timer that bypasses `fireOnTick` of the job', [bypassFireOnTick]],
  ])('runs all jobs, and causes one warning, if it %s', async (_, changes) => {
    await compile();
    for (const change of changes) change();
    expect(await runsOfFirstMinute()).toEqual(['locked', 'plain']);
    expect(warnings).toEqual([expect.stringMatching(RUNS_ON_EACH_INSTANCE)]);
  });

  it('also causes the warning for jobs that it starts after a delay', async () => {
    await compile([jobs({ initialDelay: 100 })]);
    bypassRegistry();
    expect(await runsOfFirstMinute()).toEqual(['locked', 'plain']);
    expect(warnings).toEqual([expect.stringMatching(RUNS_ON_EACH_INSTANCE)]);
  });

  it.each([
    ['before', mountEarlier],
    ['after', mountLater],
  ])('needs no warning if it only creates its jobs %s its last hook', async (_, change) => {
    await compile();
    change();
    expect([await runsOfFirstMinute(), warnings]).toEqual([['locked', 'plain'], []]);
  });

  it('wakes the monitor of the jobs when it creates them after its last hook', async () => {
    await compile();
    mountLater();
    await app.init();
    const onSwitch = jest.fn();
    app.get(SchedulerObserver).listeners.add({ onTick: () => undefined, onSwitch });
    await jest.advanceTimersByTimeAsync(100);
    expect(onSwitch).toHaveBeenCalled();
  });

  it('runs all jobs, and causes one warning, if its jobs can not be found', async () => {
    await compile();
    registerWith((registry, name, job) => {
      registry.addCronJob(`cron:${name}`, job);
      delete orchestrator.cronJobs[name].ref;
    });
    expect(await runsOfFirstMinute()).toEqual(['locked', 'plain']);
    expect(warnings).toEqual([expect.stringMatching(RUNS_ON_EACH_INSTANCE)]);
  });

  it('keeps `waitForCompletion` for a job that it adds without `addCronJob`', async () => {
    class Slow {
      @Cron('* * * * * *', { waitForCompletion: true })
      async run(): Promise<void> {
        runs.push('slow');
        await new Promise((resolve) => setTimeout(resolve, 8000));
      }
    }
    await compile([Slow]);
    bypassRegistry();
    expect(await runsOfFirstMinute()).toEqual(['slow']);
  });
});

describe('A later version that keeps its names, but loses the tick,', () => {
  class Poller {
    @Interval(4000)
    @WithLock('poll')
    async poll(): Promise<void> {
      runs.push('poll');
    }
  }

  function wrapMethods(wrap: (call: () => unknown) => () => unknown): void {
    const explorer = providerWith('explore');
    const original = explorer.wrapFunctionInTryCatchBlocks.bind(explorer);
    explorer.wrapFunctionInTryCatchBlocks = (...args: unknown[]) => wrap(original(...args));
  }

  const bindToStart = (): void => wrapMethods((call) => AsyncResource.bind(call));

  function callFromQueue(): void {
    const queue: (() => unknown)[] = [];
    setInterval(() => queue.splice(0).forEach((call) => call()), 100);
    wrapMethods((call) => () => queue.push(call));
  }

  function keepOwnCallbacks(): void {
    const addInterval = jest.spyOn(orchestrator, 'addInterval');
    orchestrator.mountIntervals = () => setInterval(addInterval.mock.calls[0]![0] as () => void, 4000);
  }

  function fillTablesLater(): void {
    const [pending, { addCron, addInterval }] = [[] as (() => void)[], orchestrator];
    orchestrator.addCron = (...args: unknown[]) => pending.push(() => addCron.apply(orchestrator, args));
    orchestrator.addInterval = (...args: unknown[]) => pending.push(() => addInterval.apply(orchestrator, args));
    const mountTimeouts = orchestrator.mountTimeouts.bind(orchestrator);
    orchestrator.mountTimeouts = () => (pending.forEach((add) => add()), mountTimeouts());
  }

  function bindCallbacksInCron(): void {
    const { addCallback } = CronJob.prototype;
    jest.spyOn(CronJob.prototype, 'addCallback').mockImplementation(function (this: CronJob, callback) {
      addCallback.call(this, AsyncResource.bind(callback as () => void));
    });
  }

  it.each([
    ['runs each method in the async context of the start', bindToStart],
    ['calls each method from a queue', callFromQueue],
    ['keeps the callback of an interval for itself', keepOwnCallbacks],
    ['fills its tables after the search', fillTablesLater],
  ])('causes a warning for `@Interval` if it %s', async (_, change) => {
    await compile([Poller]);
    change();
    expect(await runsOfFirstMinute()).toEqual(['poll']);
    expect(warnings).toEqual([expect.stringMatching(/of @nestjs\/schedule is not supported\. A locked `@Interval`/)]);
  });

  it.each([
    ['runs each method in the async context of the start', bindToStart, /of @nestjs\/schedule is .*`@Cron`/],
    ['calls each method from a queue', callFromQueue, /of @nestjs\/schedule is .*`@Cron`/],
    ['fills its tables after the search', fillTablesLater, /of @nestjs\/schedule is .*nor caught up/],
    ['is one of `cron` that binds its callbacks', bindCallbacksInCron, /of `cron` or @nestjs\/schedule is .*`@Cron`/],
  ])('causes a warning for `@Cron` if it %s', async (_, change, warning) => {
    await compile();
    change();
    expect(await runsOfFirstMinute()).toEqual(['locked', 'plain']);
    expect(warnings).toEqual([expect.stringMatching(warning)]);
  });
});

describe('An application that wraps `addCronJob`', () => {
  type Add = (name: string, job: CronJob) => void;

  const wrappers: [string, (add: Add) => Add, string[]][] = [
    [
      'stops a job and leaves it out',
      (add) => (name, job) => (name === 'locked' ? add(name, job) : void job.stop()),
      ['locked'],
    ],
    [
      'gives each job other times',
      (add) => (name, job) => (job.setTime(new CronTime('1 * * * * *')), add(name, job)),
      ['locked', 'plain'],
    ],
    ['stops each job and then adds it', (add) => (name, job) => void (job.stop(), add(name, job)), []],
    [
      'restarts each active job with other times',
      (add) => (name, job) => (restartWith('1 * * * * *', job), add(name, job)),
      ['locked', 'plain'],
    ],
    [
      'leaves out each job that is not active',
      (add) => (name, job) => (job.isActive ? add(name, job) : undefined),
      ['locked', 'plain'],
    ],
    [
      'fires each job before it adds it',
      (add) => (name, job) => (void job.fireOnTick(), add(name, job)),
      ['locked', 'locked', 'plain', 'plain'],
    ],
  ];

  describe.each(['before', 'after'])('%s this package', (order) => {
    it.each(wrappers)('and %s gets the same runs as without it', async (_, wrap, expected) => {
      const wrapRegistry = () => {
        const registry = app.get(SchedulerRegistry);
        registry.addCronJob = wrap(registry.addCronJob.bind(registry));
      };
      await compile([
        jobs(),
        class {
          onModuleInit = order === 'after' ? wrapRegistry : undefined;
        },
      ]);
      if (order === 'before') wrapRegistry();
      expect(await runsOfFirstMinute()).toEqual(expected);
      expect(warnings.join()).not.toContain(PHRASES.unsupportedVersion);
    });
  });
});

describe('A scheduled time that passes while `cron` starts a job', () => {
  const TIME = Date.UTC(2030, 0, 1, 0, 1);

  /** Lets the next scheduled time pass in the next start of a job, which then runs the job at once. */
  function passTimeInNextStart(): void {
    const { getTimeout } = CronTime.prototype;
    jest.spyOn(console, 'warn').mockReturnValue();
    jest.spyOn(CronTime.prototype, 'getTimeout').mockImplementationOnce(function (this: CronTime) {
      jest.setSystemTime(Date.now() + getTimeout.call(this) + 5);
      return -5;
    });
  }

  async function compileJob(options: CronOptions = {}): Promise<void> {
    class Job {
      @Cron('* * * * *', options)
      async run(): Promise<void> {
        runs.push(`for ${findTickScope()?.tick.time}`);
      }
    }
    await compile([Job]);
  }

  async function runsOfStart(): Promise<string[]> {
    await app.init();
    await new Promise((resolve) => setImmediate(resolve));
    return runsOfFirstMinute();
  }

  it.each([{}, { waitForCompletion: true }])('has one run with its tick, with the options %j', async (options) => {
    await compileJob(options);
    passTimeInNextStart();
    expect([await runsOfStart(), warnings]).toEqual([[`for ${TIME}`], []]);
  });

  it('also has it if the application restarts the job on its way to the registry', async () => {
    await compileJob();
    registerWith((registry, name, job) => {
      passTimeInNextStart();
      restartWith('0 * * * * *', job);
      registry.addCronJob(name, job);
    });
    expect([await runsOfStart(), warnings]).toEqual([[`for ${TIME}`], []]);
  });

  it.each<[string, Parameters<typeof registerWith>[0]]>([
    ['stops the job and leaves it out', (_registry, _name, job) => job.stop()],
    ['adds the job and then stops it', (registry, name, job) => (registry.addCronJob(name, job), job.stop())],
    ['gives it other times', (registry, name, job) => (restartWith('0 3 * * *', job), registry.addCronJob(name, job))],
    [
      'gives it a date',
      (registry, name, job) => (job.setTime(new CronTime(new Date(TIME + 60_000))), registry.addCronJob(name, job)),
    ],
  ])('has no run if the application %s', async (_, addCronJob) => {
    await compileJob();
    registerWith(addCronJob);
    passTimeInNextStart();
    expect([await runsOfStart(), warnings]).toEqual([[], []]);
  });

  it('has a run without a tick, and causes a warning, if the job never reaches the registry', async () => {
    await compileJob();
    bypassRegistry();
    passTimeInNextStart();
    expect(await runsOfStart()).toEqual(['for undefined']);
    expect(warnings).toEqual([expect.stringMatching(RUNS_ON_EACH_INSTANCE)]);
  });
});

describe('A scheduler before version 12, in which a method replaces an earlier one with its name,', () => {
  function allowReplacing(): void {
    const { addCron, addInterval } = Object.getPrototypeOf(orchestrator);
    orchestrator.addCron = (target: unknown, options: { name: string }) => {
      delete orchestrator.cronJobs[options.name];
      addCron.call(orchestrator, target, options);
    };
    orchestrator.addInterval = (target: unknown, timeout: number, name: string) => {
      delete orchestrator.intervals[name];
      addInterval.call(orchestrator, target, timeout, name);
    };
  }

  function sync(name: string, decorator: MethodDecorator): Type {
    class Sync {
      @decorator
      @WithLock(name)
      async run(): Promise<void> {
        runs.push(`${name} ${findTickScope() ? 'with' : 'without'} a tick`);
      }
    }
    return Object.defineProperty(Sync, 'name', { value: name });
  }

  it.each([
    ['@Interval', () => Interval('sync', 4000)],
    ['@Cron', () => Cron('* * * * *', { name: 'sync' })],
  ])('has only the later %s method observed', async (_, decorator) => {
    await compile([sync('earlier', decorator()), sync('later', decorator())]);
    allowReplacing();
    expect([await runsOfFirstMinute(), warnings]).toEqual([['later with a tick'], []]);
    expect((await app.get(LockManager).jobs()).map(({ name }) => name)).toEqual(['later.run']);
  });

  it('does not start a disabled job that has replaced another', async () => {
    const cron = (disabled: boolean) => Cron('* * * * *', { name: 'sync', disabled });
    await compile([sync('earlier', cron(false)), sync('later', cron(true))]);
    allowReplacing();
    expect(await runsOfFirstMinute()).toEqual([]);
  });
});

describe('The supported scheduler causes no warning about its version', () => {
  afterEach(() => expect(warnings.join()).not.toContain(PHRASES.unsupportedVersion));

  it('if a test keeps it from creating jobs', async () => {
    await compile();
    orchestrator.mountCron = () => undefined;
    expect(await runsOfFirstMinute()).toEqual([]);
  });

  it('if the application fires a job itself', async () => {
    await compile([jobs({ disabled: true })]);
    expect(await runsOfFirstMinute()).toEqual([]);
    await app.get(SchedulerRegistry).getCronJob('locked').fireOnTick();
    await jest.advanceTimersByTimeAsync(100);
    expect(runs).toEqual(['locked']);
  });

  it('if jobs have the option `runOnInit` of `cron`', async () => {
    await compile([jobs({ runOnInit: true, disabled: true })]);
    expect(await runsOfFirstMinute()).toEqual(['locked', 'plain']);
  });

  it('if the application fires a job after a scheduled run', async () => {
    await compile();
    await runsOfFirstMinute();
    await app.get(SchedulerRegistry).getCronJob('locked').fireOnTick();
    await jest.advanceTimersByTimeAsync(100);
    expect(runs).toEqual(['locked', 'plain', 'locked']);
  });

  it('if `@Timeout` has replaced the `@Interval` of a method', async () => {
    class Once {
      @Timeout(1000)
      @Interval(2000)
      run(): void {
        runs.push('once');
      }
    }
    await compile([Once]);
    expect(await runsOfFirstMinute()).toEqual(['once']);
  });

  it('if the application imports it twice', async () => {
    await compile([jobs()], [ScheduleModule.forRoot(), ScheduleModule.forRoot()]);
    expect(await runsOfFirstMinute()).toEqual(['locked', 'plain', 'plain']);
  });
});

describe('The search for scheduled methods', () => {
  it('does not read the table of the scheduler for other methods', async () => {
    class Service {}
    for (let index = 0; index < 200; index++) Object.assign(Service.prototype, { [`method${index}`]: () => undefined });
    await compile([jobs(), Service]);
    const ownKeys = jest.fn(Reflect.ownKeys);
    orchestrator.cronJobs = new Proxy(orchestrator.cronJobs, { ownKeys });
    expect(await runsOfFirstMinute()).toEqual(['locked', 'plain']);
    expect(ownKeys.mock.calls.length).toBeLessThan(10);
  });

  it('finds a method that inherits its metadata from the function that it wraps', async () => {
    class Poller {
      other(): void {}

      @Interval(4000)
      poll(): void {}
    }
    const wrapper = (): number => runs.push(`every ${findTickScope()?.tick.schedule.intervalMs} ms`);
    Poller.prototype.poll = Object.setPrototypeOf(wrapper, Poller.prototype.poll);
    await compile([Poller]);
    expect(await runsOfFirstMinute()).toEqual(['every 4000 ms']);
  });
});

describe('An `@Interval` method', () => {
  /** Returns the callback that the scheduler would give to its timer. */
  async function startWith(period: unknown, work: () => unknown = () => undefined): Promise<() => unknown> {
    class Poller {
      @Interval('poll', period as number)
      async poll(): Promise<void> {
        await work();
      }
    }
    await compile([Poller]);
    orchestrator.mountIntervals = () => undefined;
    await app.init();
    return orchestrator.intervals.poll.target;
  }

  it('can be awaited by the scheduler', async () => {
    const run = await startWith(4000, () =>
      new Promise((resolve) => setImmediate(resolve)).then(() => runs.push('poll')),
    );
    await run();
    expect(runs).toEqual(['poll']);
  });

  it.each(['1m', { minutes: 1 }])('causes a warning if its period is %j', async (period) => {
    await startWith(period);
    expect(warnings).toEqual([expect.stringContaining(`@nestjs/schedule ${PHRASES.unsupportedVersion}`)]);
  });

  it.each([
    ['comes from an environment variable', '4000'],
    ['is the duration of a date library', { valueOf: (): number => 4000 }],
  ])('knows its next time if its period %s', async (_, period) => {
    let nextTime: number | undefined;
    const run = await startWith(period, () => (nextTime = findTickScope()?.tick.nextTime));
    await run();
    expect([nextTime, warnings]).toEqual([Date.now() + 4000, []]);
  });
});

import { afterEach, beforeEach, describe, expect, it, jest } from '@jest/globals';
import { Logger } from '@nestjs/common';
import { NestApplicationContext } from '@nestjs/core';
import { Interval, ScheduleModule } from '@nestjs/schedule';
import { Test } from '@nestjs/testing';
import { DistributedLockModule, LeaderElection, LockManager, MemoryStore, WithLock } from 'nestjs-fenced-lock';
import { setTimeout as sleep } from 'node:timers/promises';
import { onTestFinished } from '../../../support/on-test-finished.js';

const nest = NestApplicationContext.prototype as any;
/** Read before the first application patches them. */
const UNPATCHED = { ...Object.getOwnPropertyDescriptors(nest) };
const IN_ORDER = ['started', 'leads', 'work ended', 'database closed', 'database closed', 'last hook', 'store closed'];
const START_WARNING = /of @nestjs\/core is not supported\. Locked jobs/;
const SHUTDOWN_WARNING = /of @nestjs\/core is not supported\. Shutdown hooks/;

let steps: string[];
let warnings: unknown[];

beforeEach(() => {
  [steps, warnings] = [[], []];
  jest.spyOn(Logger.prototype, 'warn').mockImplementation((message) => void warnings.push(message));
});
afterEach(() => void jest.restoreAllMocks());

@LeaderElection('leader')
class Service {
  @Interval(3_600_000)
  @WithLock('poll')
  async poll(): Promise<void> {}

  onLeadershipAcquired = (): unknown => steps.push('leads');
  onApplicationBootstrap = async (): Promise<unknown> => steps.push(await sleep(20, 'started'));
  onModuleDestroy = (): unknown => steps.push('database closed');
  beforeApplicationShutdown = (): unknown => steps.push('database closed');
  onApplicationShutdown = (): unknown => steps.push('last hook');
}

/** Starts an application, and closes it during a locked call. Returns the names of its jobs. */
async function run(change: (app: any) => unknown, afterStart?: (app: any) => unknown): Promise<string[]> {
  const store = Object.assign(new MemoryStore(), { close: async () => void steps.push('store closed') });
  const imports = [ScheduleModule.forRoot(), DistributedLockModule.forRoot({ store })];
  const app = await Test.createTestingModule({ imports, providers: [Service] }).compile();
  change(app);
  await app.init();
  await afterStart?.(app);
  const locks = app.get(LockManager);
  const jobs = await locks.jobs();
  await sleep(20);
  const work = locks.withLock('work', async () => steps.push(await sleep(50, 'work ended')));
  await Promise.all([app.close(), work]);
  return jobs.map(({ name }) => name);
}

function sortModules(sort: (modules: any[]) => any[]): (app: any) => void {
  return (app) => (app.getModulesToTriggerHooksOn = () => sort(nest.getModulesToTriggerHooksOn.call(app)));
}

function shutDownWith(...callers: string[]): (app: any) => void {
  return (app) => {
    app.runShutdownSequence = async () => {
      for (const caller of callers) await app[caller]();
    };
  };
}

function overlapHooks(app: any): void {
  app.runShutdownSequence = async () => {
    await Promise.all([app.callDestroyHook(), app.callBeforeShutdownHook()]);
    await app.callShutdownHook();
  };
}

describe('The start and the shutdown keep their order if Nest', () => {
  it.each([
    ['sorts the modules as it does today', sortModules((modules) => modules)],
    ['sorts them in reverse', sortModules((modules) => modules.toReversed())],
    ['sorts them by name', sortModules((modules) => modules.toSorted((a, b) => a.name.localeCompare(b.name)))],
    [
      'begins its shutdown with another hook',
      shutDownWith('callBeforeShutdownHook', 'callDestroyHook', 'callShutdownHook'),
    ],
    ['calls two hooks at the same time', overlapHooks],
  ])('%s', async (_, change) => {
    expect(await run(change)).toEqual(['Service.poll']);
    expect([steps, warnings]).toEqual([IN_ORDER, []]);
  });
});

describe('One warning names Nest, and no other package, if it', () => {
  const CALLERS: [string, RegExp][] = [
    ['callInitHook', START_WARNING],
    ['callBootstrapHook', START_WARNING],
    ['callDestroyHook', SHUTDOWN_WARNING],
    ['callBeforeShutdownHook', SHUTDOWN_WARNING],
    ['callShutdownHook', SHUTDOWN_WARNING],
  ];

  it.each(CALLERS)('calls the hooks without the patched %s', async (caller, warning) => {
    await run((app) => {
      // Then the scheduler starts before this package.
      sortModules((modules) => modules.toSorted((a, b) => b.name.localeCompare(a.name)))(app);
      app[caller] = UNPATCHED[caller]!.value;
    });
    expect(warnings).toEqual([expect.stringMatching(warning)]);
    expect(steps).toEqual(expect.arrayContaining(['leads', 'store closed']));
  });

  it('has renamed a method of the shutdown, and that warning appears at the start', async () => {
    const rename = (app: any): void => {
      const { callDestroyHook } = nest;
      onTestFinished(() => void Object.assign(nest, { callDestroyHook }));
      delete nest.callDestroyHook;
      app.callDestroyHook = UNPATCHED['callDestroyHook']!.value;
    };
    await run(rename, () => expect(warnings).toEqual([expect.stringMatching(SHUTDOWN_WARNING)]));
    expect(warnings).toHaveLength(1);
  });

  it('calls the last hook for one group of modules after the other', async () => {
    await run((app) => {
      app.callShutdownHook = async () => {
        const modules = nest.getModulesToTriggerHooksOn.call(app);
        for (const group of [modules.slice(-1), modules.slice(0, -1)]) {
          app.getModulesToTriggerHooksOn = () => group;
          await nest.callShutdownHook.call(app);
        }
      };
    });
    expect(warnings).toEqual([expect.stringMatching(SHUTDOWN_WARNING)]);
  });
});

it('An application can call the hooks of its modules once more', async () => {
  await run(
    () => undefined,
    (app) =>
      [...app.container.getModules().values()].find(({ name }) => name === 'LockHooksModule').instance.onModuleInit(),
  );
  expect([steps, warnings]).toEqual([IN_ORDER, []]);
});

it('The hooks of the application run even if a step of the shutdown fails', async () => {
  const error = jest.spyOn(Logger.prototype, 'error').mockReturnValue();
  const failure = new Error('The logger is closed.');
  await run((app) => jest.spyOn(app.get(LockManager).context.shutdown, 'drain').mockRejectedValueOnce(failure));
  expect([steps, error.mock.calls]).toEqual([IN_ORDER, [[failure.stack]]]);
});

import { afterEach, beforeEach, describe, expect, it, jest } from '@jest/globals';
import { Logger, type INestApplicationContext } from '@nestjs/common';
import { EventEmitter2, EventEmitterModule, OnEvent } from '@nestjs/event-emitter';
import { Server } from '@nestjs/microservices';
import { Interval, ScheduleModule, Timeout } from '@nestjs/schedule';
import { Test } from '@nestjs/testing';
import { DistributedLockModule, LockManager, MemoryStore, WithLock } from 'nestjs-fenced-lock';
import { AsyncResource } from 'node:async_hooks';
import { EventEmitter } from 'node:events';
import { setImmediate } from 'node:timers/promises';
import { config as rxjsConfig } from 'rxjs';
import { runQueueJob } from '../../../../lib/nest/queues/queue-job-unit.js';
import { onTestFinished } from '../../../support/on-test-finished.js';

/** Has the listeners of the process, apart from those of Jest. */
let events: EventEmitter;

beforeEach(() => {
  events = new EventEmitter();
  for (const name of ['prependListener', 'off', 'listenerCount'] as const)
    jest.spyOn(process, name).mockImplementation(events[name].bind(events) as never);
});
afterEach(() => void jest.restoreAllMocks());

class Consumer extends Server {
  listen = (ready: () => void) => ready();
  close(): void {}
  on(): void {}
  unwrap(): any {}
}

async function busyStore(): Promise<MemoryStore> {
  const store = new MemoryStore();
  await store.acquire('busy', 'another instance', 3_600_000);
  return store;
}

async function compile(onModuleInit: () => unknown = () => undefined) {
  const store = await busyStore();
  const providers = [{ provide: 'hook', useValue: { onModuleInit } }];
  return Test.createTestingModule({ imports: [DistributedLockModule.forRoot({ store })], providers }).compile();
}

function closedLater<T extends INestApplicationContext>(app: T): T {
  onTestFinished(() => app.close());
  return app;
}

async function listening() {
  const app = closedLater((await compile()).createNestApplication({ logger: false }));
  await app.listen(0, '127.0.0.1');
  return app;
}

const refusalOf = (app: INestApplicationContext): Promise<unknown> =>
  app
    .get(LockManager)
    .acquire('busy')
    .catch((error: unknown) => error);

/** Reports a rejection as Node does. The further listener keeps one that is passed on from being thrown again. */
function isPassedOn(reason: unknown): boolean {
  using logged = jest.spyOn(Logger.prototype, 'error').mockReturnValue();
  events.once('unhandledRejection', () => {}).emit('unhandledRejection', reason);
  const isLeftToOthers = events.listenerCount('unhandledRejection') === 0;
  expect(logged).toHaveBeenCalledTimes(isLeftToOthers ? 0 : 1);
  return isLeftToOthers;
}

describe('A refusal that nobody handles', () => {
  it('does not end a server, also as the reason of an aborted call or as the error of an Observable', async () => {
    const refusal = await refusalOf(await listening());
    expect(isPassedOn(refusal)).toBe(false);
    expect(isPassedOn(Object.assign(new Error('Aborted.', { cause: refusal }), { name: 'AbortError' }))).toBe(false);
    expect(() => rxjsConfig.onUnhandledError!(refusal)).not.toThrow();
  });

  it('does not end a microservice', async () => {
    const app = closedLater((await compile()).createNestMicroservice({ strategy: new Consumer(), logger: false }));
    await app.listen();
    expect(isPassedOn(await refusalOf(app))).toBe(false);
  });

  it('ends a process without a server, also in the work that a startup hook has begun', async () => {
    let inHook!: typeof isPassedOn;
    const app = await closedLater(await compile(() => (inHook = AsyncResource.bind(isPassedOn)))).init();
    const refusal = await refusalOf(app);
    expect(inHook(refusal)).toBe(true);
    expect(isPassedOn(await refusalOf(app))).toBe(true);
  });

  it('does not end an application that never listens, if a scheduled run has made the call', async () => {
    let onRun!: (inRun: typeof isPassedOn) => void;
    const ran = new Promise<typeof isPassedOn>((resolve) => (onRun = resolve));
    class Jobs {
      @Interval(10)
      @WithLock('job')
      async run(): Promise<void> {
        onRun(AsyncResource.bind(isPassedOn));
      }
    }
    const imports = [ScheduleModule.forRoot(), DistributedLockModule.forRoot({ store: await busyStore() })];
    const module = await Test.createTestingModule({ imports, providers: [Jobs] }).compile();
    const app = await closedLater(module.createNestApplication({ logger: false })).init();
    const [inRun, refusal] = [await ran, await refusalOf(app)];
    expect([inRun(refusal), isPassedOn(refusal)]).toEqual([false, true]);
  });

  it.each(['listener', 'queue job', '@Timeout method'])(
    'does not end a process without a server in a %s',
    async (place) => {
      const { promise: ran, resolve } = Promise.withResolvers<typeof isPassedOn>();
      const bind = (): void => resolve(AsyncResource.bind(isPassedOn));
      class Handlers {
        @OnEvent('listener')
        listen(): void {
          bind();
        }

        @Timeout(1)
        start(): void {
          if (place === '@Timeout method') bind();
        }
      }
      const locks = DistributedLockModule.forRoot({ store: await busyStore() });
      const imports = [ScheduleModule.forRoot(), EventEmitterModule.forRoot(), locks];
      const app = await closedLater(
        await Test.createTestingModule({ imports, providers: [Handlers] }).compile(),
      ).init();
      app.get(EventEmitter2).emit(place);
      if (place === 'queue job') await runQueueJob(bind);
      const [inHandler, refusal] = [await ran, await refusalOf(app)];
      expect([inHandler(refusal), isPassedOn(refusal)]).toEqual([false, true]);
    },
  );

  it('ends an application that has not finished its start', async () => {
    let wasPassedOn: boolean | undefined;
    const app: INestApplicationContext = await compile(async () => (wasPassedOn = isPassedOn(await refusalOf(app))));
    await closedLater(app).init();
    expect(wasPassedOn).toBe(true);
  });

  it('ends the process if it has failed a start, although another application serves', async () => {
    const refusal = await refusalOf(await listening());
    const failing = (await compile(() => Promise.reject(refusal as Error))).createNestApplication({ logger: false });
    await expect(closedLater(failing).init()).rejects.toBe(refusal);
    expect(isPassedOn(refusal)).toBe(true);
  });
});

it('Other errors that nobody handles are not hidden, and later refusals still do not end the server', async () => {
  const [refusal, bug] = [await refusalOf(await listening()), new TypeError('A bug.')];
  expect(() => rxjsConfig.onUnhandledError!(bug)).toThrow(bug);
  expect(isPassedOn(bug)).toBe(true);
  await setImmediate();
  expect(isPassedOn(refusal)).toBe(false);
});

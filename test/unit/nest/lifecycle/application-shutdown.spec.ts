import { afterEach, beforeEach, describe, expect, it, jest } from '@jest/globals';
import { Controller, SetMetadata, type INestApplication, type Type } from '@nestjs/common';
import { MessagePattern, Payload, Server } from '@nestjs/microservices';
import { Test } from '@nestjs/testing';
import { DistributedLockModule, LockManager, MemoryStore, WithLock } from 'nestjs-fenced-lock';
import { once } from 'node:events';
import type { Server as HttpServer } from 'node:http';
import { connect, type AddressInfo } from 'node:net';
import { runInUnit } from '../../../../lib/locks/units/unit.js';
import { runQueueJob } from '../../../../lib/nest/queues/queue-job-unit.js';
import { ApplicationShutdown } from '../../../../lib/nest/lifecycle/application-shutdown.js';
import { QueuePauses } from '../../../../lib/nest/queues/queue-pauses.js';
import { signalListener } from '../../../../lib/nest/lifecycle/signal-listener.js';
import { PROCESSOR_METADATA } from '../../../../lib/nest/queues/internals/queue-workers.js';
import { watch } from '../../../support/locks/manual-locks.js';
import { onTestFinished } from '../../../support/on-test-finished.js';

type Work = () => unknown;

const [FIRST_HOOK, LAST_HOOK, STORE_CLOSED] = ['onModuleDestroy', 'onApplicationShutdown', 'store closed'];
let steps: string[];

beforeEach(() => {
  steps = [];
  jest.useFakeTimers({ doNotFake: ['nextTick', 'queueMicrotask', 'setImmediate'] });
});
afterEach(() => void jest.useRealTimers());

const record = (step: string) => async () => void steps.push(step);
/** Returns work that takes this time, and then records its name. */
const lasting = (ms: number, name: string) => () =>
  new Promise((resolve) => setTimeout(resolve, ms)).then(record(name));

/** Has the members by which the package recognizes a consumer of NATS. */
class Consumer extends Server {
  listen(ready: () => void): void {
    this.bindEvents(this.createNatsClient());
    ready();
  }

  createNatsClient() {
    return { subscribe: (..._args: unknown[]) => ({ drain: record('consumer stopped') }), flush: record('flushed') };
  }

  bindEvents(client: ReturnType<Consumer['createNatsClient']>): void {
    client.subscribe('order', { queue: 'shop' });
  }

  /** The sender waits for an answer, so the message needs the server until its handler has ended. */
  async deliver(work: Work): Promise<void> {
    const result = this.getHandlerByPattern('order')!(work, { getSubject: () => 'order' });
    void result.then((answer) => this.transformToObservable(answer).subscribe());
    await jest.advanceTimersByTimeAsync(1);
  }

  close(): void {
    steps.push('consumer closed');
  }

  getPublisher(): void {}
  on(): void {}
  unwrap(): any {}
}

@Controller()
class Orders {
  @MessagePattern('order')
  handle(@Payload() work: Work): unknown {
    return work();
  }
}

@SetMetadata(PROCESSOR_METADATA, {})
class PlainProcessor {
  #paused: Promise<void> | undefined;
  readonly worker = {
    isRunning: () => true,
    isPaused: () => this.#paused !== undefined,
    pause: () => (this.#paused ??= lasting(100, 'worker paused')()),
  };
}

class LockedProcessor extends PlainProcessor {
  @WithLock('queue')
  async process(): Promise<void> {}
}

interface Settings {
  readonly controllers?: Type[];
  readonly providers?: Type[];
  readonly shutdownTimeout?: '1m';
  /** This hook starts locked work, and doesn't await it. */
  readonly startsWorkIn?: string;
}

async function compile({ controllers = [], providers = [], startsWorkIn, ...options }: Settings = {}) {
  async function runHook(name: string): Promise<void> {
    steps.push(name);
    if (name !== startsWorkIn) return;
    const lock = await locks.acquire('late');
    void lasting(500, 'late work')().then(() => lock.release());
  }
  class Database {
    onModuleDestroy = () => runHook(FIRST_HOOK);
    onApplicationShutdown = () => runHook(LAST_HOOK);
  }
  const store = Object.assign(new MemoryStore(), { close: record(STORE_CLOSED) });
  const imports = [DistributedLockModule.forRoot({ store, ...options })];
  const module = await Test.createTestingModule({
    imports,
    controllers,
    providers: [...providers, Database],
  }).compile();
  const locks = module.get(LockManager);
  return { module, locks };
}

async function start(settings: Settings = {}) {
  const { module, locks } = await compile(settings);
  const [app, consumer] = [module.createNestApplication({ logger: false }), new Consumer()];
  if (settings.controllers) app.connectMicroservice({ strategy: consumer });
  await (await app.init()).startAllMicroservices();
  return { app, locks, consumer };
}

/** Lets the time pass until the application is closed, and returns the steps. */
async function close(app: { close(): Promise<unknown> }): Promise<string[]> {
  const closed = watch(app.close());
  for (let passedMs = 0; closed.outcome === 'pending' && passedMs < 120_000; passedMs += 50) {
    await jest.advanceTimersByTimeAsync(50);
  }
  expect(closed.outcome).toHaveProperty('value');
  return steps;
}

const before = (step: string, all: string[]): string[] => all.slice(0, all.indexOf(step));

describe('The first step of a shutdown', () => {
  it('ends an election, and waits for the running work', async () => {
    const { app, locks } = await start();
    await locks.elect('leader', { onLeadershipAcquired() {}, onLeadershipLost: record('stepped down') });
    await jest.advanceTimersByTimeAsync(1);
    void locks.withLock('report', lasting(500, 'work'));
    expect(await close(app)).toEqual(['stepped down', 'work', FIRST_HOOK, LAST_HOOK, STORE_CLOSED]);
  });

  it('lasts until the requests that go on waiting for their key have had it', async () => {
    const { app, locks } = await start();
    const request = { isOpen: true, awaitedBy: 'client' } as const;
    const calls = ['first', 'second', 'third', 'fourth'];
    for (const name of calls)
      void runInUnit(request, () => locks.withLock('report', { wait: '1m' }, lasting(4000, name)));
    await jest.advanceTimersByTimeAsync(1);
    expect(before(FIRST_HOOK, await close(app))).toEqual(calls);
  });

  it('lasts until the queue job of the last such call has ended', async () => {
    const { app, locks } = await start();
    for (const name of ['first', 'second', 'third'])
      void runQueueJob(() => locks.withLock('report', lasting(4000, name)).then(lasting(100, `${name} saved`)));
    await jest.advanceTimersByTimeAsync(1);
    expect(before(FIRST_HOOK, await close(app)).slice(-2)).toEqual(['third', 'third saved']);
  });

  it('stops a consumer at once, and waits for its handler beyond the end of the lock', async () => {
    const { app, locks, consumer } = await start({ controllers: [Orders] });
    await consumer.deliver(() => locks.withLock('order', lasting(500, 'work')).then(lasting(500, 'handled')));
    expect(before(LAST_HOOK, await close(app))).toEqual([
      'consumer stopped',
      'work',
      'handled',
      FIRST_HOOK,
      'flushed',
      'consumer closed',
    ]);
  });

  it('waits for the work that a last message starts without awaiting it', async () => {
    const { app, locks, consumer } = await start({ controllers: [Orders] });
    await consumer.deliver(async () => {
      await locks.withLock('order', lasting(500, 'work'));
      void locks.withLock('shipment', lasting(500, 'shipped'));
    });
    expect(before(FIRST_HOOK, await close(app))).toEqual(['consumer stopped', 'work', 'shipped']);
  });

  it('stops an idle consumer of requests only after the running work, which may need its answers', async () => {
    const { app, locks, consumer } = await start({ controllers: [Orders] });
    await consumer.deliver(() => locks.withLock('order', () => undefined));
    void locks.withLock('report', lasting(500, 'work'));
    expect(before(FIRST_HOOK, await close(app))).toEqual(['work', 'consumer stopped']);
  });

  it('leaves a consumer and a worker without locks to Nest', async () => {
    const { app, consumer } = await start({ controllers: [Orders], providers: [PlainProcessor] });
    await consumer.deliver(() => undefined);
    expect(await close(app)).toEqual([FIRST_HOOK, 'consumer closed', LAST_HOOK, STORE_CLOSED]);
  });

  it('comes before a microservice closes its server', async () => {
    const { module, locks } = await compile({ controllers: [Orders] });
    const app = module.createNestMicroservice({ strategy: new Consumer(), logger: false });
    await app.listen();
    void locks.withLock('report', lasting(500, 'work'));
    expect(before(FIRST_HOOK, await close(app))).toEqual(['work', 'consumer closed']);
  });

  it('pauses an idle worker that has a locked method', async () => {
    const { app } = await start({ providers: [LockedProcessor] });
    expect(before(FIRST_HOOK, await close(app))).toEqual(['worker paused']);
  });

  it('pauses each worker while it waits for other work', async () => {
    const { app, locks } = await start({ providers: [PlainProcessor] });
    void locks.withLock('report', lasting(500, 'work'));
    expect(before(FIRST_HOOK, await close(app))).toEqual(['worker paused', 'work']);
  });

  it('tells the paused workers that the hooks may close their database next', async () => {
    using hooksBegin = jest
      .spyOn(QueuePauses.prototype, 'hooksBegin')
      .mockImplementation(() => void steps.push('told'));
    const { app } = await start({ providers: [LockedProcessor] });
    expect(before(FIRST_HOOK, await close(app))).toEqual(['worker paused', 'told']);
    expect(hooksBegin).toHaveBeenCalledTimes(1);
  });

  it.each([
    ['for at most 7 s by default', {}, ['consumer stopped', 'work']],
    [
      'for each call with `shutdownTimeout`',
      { shutdownTimeout: '1m' } as const,
      ['consumer stopped', 'work', 'shipped'],
    ],
  ])('delays the hooks %s', async (_, options, expected) => {
    const { app, locks, consumer } = await start({ controllers: [Orders], ...options });
    await consumer.deliver(async () => {
      await locks.withLock('order', lasting(5000, 'work'));
      void locks.withLock('shipment', lasting(5000, 'shipped'));
    });
    expect(before(FIRST_HOOK, await close(app))).toEqual(expected);
  });

  it('frees the port at once under `nest start --watch`', async () => {
    const { app, locks } = await start();
    Object.assign(app.get(ApplicationShutdown), { isInWatchMode: true });
    await app.listen(0, '127.0.0.1');
    const isListening = locks.withLock('report', async () => {
      await lasting(500, 'work')();
      return app.getHttpServer().listening;
    });
    await close(app);
    expect(await isListening).toBe(false);
  });
});

describe('The second step of a shutdown', () => {
  it('waits for the work that has started since the first one', async () => {
    const { app } = await start({ startsWorkIn: FIRST_HOOK });
    expect(await close(app)).toEqual([FIRST_HOOK, 'late work', LAST_HOOK, STORE_CLOSED]);
  });

  it('pauses each worker while it waits', async () => {
    const { app } = await start({ startsWorkIn: FIRST_HOOK, providers: [PlainProcessor] });
    expect(before(LAST_HOOK, await close(app))).toEqual([FIRST_HOOK, 'worker paused', 'late work']);
  });
});

describe('The third step of a shutdown', () => {
  it('waits for the work of the last hooks, closes the store, and refuses further calls', async () => {
    const { app, locks } = await start({ startsWorkIn: LAST_HOOK });
    expect(await close(app)).toEqual([FIRST_HOOK, LAST_HOOK, 'late work', STORE_CLOSED]);
    await expect(locks.acquire('new')).rejects.toMatchObject({ name: 'LockShutdownError' });
  });
});

describe('A shutdown without hooks', () => {
  const finish = (app: INestApplication) => close({ close: () => app.get(ApplicationShutdown).finish(false) });

  it('waits for the running work, refuses a call that begins new work, and closes the store', async () => {
    const { app, locks } = await start();
    void locks.withLock('report', lasting(500, 'work'));
    setTimeout(() => watch(locks.withLock('poll', record('polled'))), 100);
    expect(await finish(app)).toEqual(['work', STORE_CLOSED]);
  });

  it('grants further locks to a holder of a lock from `acquire`', async () => {
    const { app, locks } = await start();
    const lock = await locks.acquire('report');
    setTimeout(() => watch(locks.withLock('upload', record('uploaded')).then(() => lock.release())), 100);
    expect(await finish(app)).toEqual(['uploaded', STORE_CLOSED]);
  });

  it('grants further locks to work under a lock of another manager', async () => {
    const { app, locks } = await start();
    void locks.withLock('report', lasting(500, 'work'));
    const upload = () => lasting(100, 'read')().then(() => locks.withLock('upload', record('uploaded')));
    watch(new LockManager(new MemoryStore()).withLock('file', upload));
    expect(await finish(app)).toEqual(['read', 'uploaded', 'work', STORE_CLOSED]);
  });

  it.each([
    ['before', 0],
    ['after', 100],
  ])('waits for the end of a job that has taken its lock %s the signal', async (_, ms) => {
    const { app, locks } = await start();
    void runQueueJob(() => locks.withLock('report', lasting(500, 'work')));
    const bill = async (): Promise<void> => {
      await new Promise((resolve) => setTimeout(resolve, ms));
      await locks.withLock('bill', lasting(200, 'billed'));
      await lasting(1000, 'job ended')();
    };
    watch(runQueueJob(bill));
    await jest.advanceTimersByTimeAsync(1);
    expect(await finish(app)).toEqual(['billed', 'work', 'job ended', STORE_CLOSED]);
  });

  it('closes the port, and lets an open connection end its request but begin no other', async () => {
    const { app } = await start();
    const server: HttpServer = await app.listen(0, '127.0.0.1');
    const socket = connect((server.address() as AddressInfo).port, '127.0.0.1');
    onTestFinished(() => void socket.destroy());
    server.removeAllListeners('request');
    const REQUEST = 'GET / HTTP/1.1\r\nHost: shop\r\n\r\n';
    socket.write(REQUEST);
    const [, first] = await once(server, 'request');
    const finished = watch(app.get(ApplicationShutdown).finish(true));
    expect(server.listening).toBe(false);
    socket.write(REQUEST);
    const [, second] = await once(server, 'request');
    await jest.advanceTimersByTimeAsync(1000);
    expect([second.statusCode, finished.outcome]).toEqual([503, 'pending']);
    first.end();
    socket.resume();
    await once(server, 'close');
    await jest.advanceTimersByTimeAsync(100);
    expect(steps).toEqual([STORE_CLOSED]);
  });
});

it('The first lock makes the process listen for signals, so that they do not cut off its work', async () => {
  const { app, locks } = await start();
  using listen = jest.spyOn(signalListener(), 'listen');
  await locks.withLock('report', () => undefined);
  expect(listen).toHaveBeenCalled();
  await close(app);
});

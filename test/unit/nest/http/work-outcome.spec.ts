import { afterEach, describe, expect, it, jest } from '@jest/globals';
import { All, HttpException, Next, Post, RequestTimeoutException, Res, Sse, StreamableFile } from '@nestjs/common';
import { UseInterceptors, type INestApplication, type NestInterceptor } from '@nestjs/common';
import { ExpressAdapter } from '@nestjs/platform-express';
import { FastifyAdapter } from '@nestjs/platform-fastify';
import {
  LockLostError,
  LockManager,
  MemoryStore,
  WithLock,
  type Lock,
  type WithLockDecoratorOptions,
} from 'nestjs-fenced-lock';
import { AsyncResource } from 'node:async_hooks';
import { once } from 'node:events';
import { request, type IncomingMessage, type Server, type ServerResponse } from 'node:http';
import { connect } from 'node:http2';
import type { Socket } from 'node:net';
import { PassThrough, Readable, Stream } from 'node:stream';
import { text } from 'node:stream/consumers';
import { setImmediate as nextTurn } from 'node:timers/promises';
import * as rx from 'rxjs';
import { deferred } from '../../../integration/nest/deferred.js';
import { closeApplications, decorate, startRoutes } from '../../../integration/nest/route-application.js';
import { withMethods } from '../../../support/locks/manual-locks.js';
import { onTestFinished } from '../../../support/on-test-finished.js';

/** What a handler gets, and what it can let happen while it runs. */
interface Scene {
  readonly response: any;
  readonly next: (error?: unknown) => void;
  disconnect(this: void): Promise<void>;
  /** Lets an interceptor give up with 408. */
  timeOut(this: void): Promise<void>;
  /** Runs code in the async context of an interceptor. */
  asInterceptor(this: void, code: () => void): void;
  /** Sends the body of the request. */
  upload(this: void): void;
}

interface Route {
  readonly handler: (scene: Scene) => unknown;
  /** Default: `@Res()`, which comes with `@Next()`. */
  readonly form?: 'async' | 'Observable' | '@Sse()' | 'passthrough' | '@Res()';
  readonly isFastify?: boolean;
  /** The client sends the body of its request only when the handler calls `upload`. */
  readonly isUpload?: boolean;
  /** Each answer leaves only after the handler has ended, as behind `express-session` or an async hook. */
  readonly isLate?: boolean;
  /** Default: `once`. */
  readonly options?: WithLockDecoratorOptions;
  readonly middleware?: (response: any) => unknown;
  /** Runs before the lock store answers. */
  readonly whileAcquiring?: (scene: Omit<Scene, 'next'>) => unknown;
  readonly operator?: rx.OperatorFunction<unknown, unknown>;
  readonly configure?: (app: INestApplication) => unknown;
}

const declined = () => new Error('Declined.');
const ignore = (): void => undefined;
/** Like a callback of a connection pool, the code belongs to no request. */
const withoutContext = AsyncResource.bind((code: () => unknown) => code());

/** The lock store is in memory, so the server needs only turns of the event loop. */
async function letServerReact(): Promise<void> {
  for (let turn = 0; turn < 10; turn++) await nextTurn();
}

function createAdapter({ isFastify, isLate, middleware }: Route, handlerEnded: Promise<void>) {
  const later = (send: () => unknown): void => void handlerEnded.then(() => setImmediate(send));
  if (isFastify) {
    const adapter = new FastifyAdapter();
    if (isLate) adapter.getInstance().addHook('onSend', (_request, _reply, _payload, done) => later(done));
    return adapter;
  }
  const adapter = new ExpressAdapter();
  adapter.use((_request: unknown, response: any, next: () => void) => {
    const end = response.end.bind(response);
    if (isLate) response.end = (...args: unknown[]) => later(() => response.writableEnded || end(...args));
    middleware?.(response);
    next();
  });
  return adapter;
}

/** Starts an application with one route, whose key is `order`. */
async function start(route: Route) {
  const { handler, form = '@Res()', options = { once: 'pay', rememberFor: '1d' }, operator = rx.identity } = route;
  const [timeout, handlerEnded, closed, released] = [deferred(), deferred(), deferred(), deferred()];
  let interceptorContext!: AsyncResource;
  let currentResponse: unknown;
  const interceptor: NestInterceptor = {
    intercept(context, next) {
      currentResponse = context.switchToHttp().getResponse();
      interceptorContext = new AsyncResource('interceptor');
      const failure = rx.from(timeout.promise.then(() => Promise.reject(new RequestTimeoutException())));
      return next.handle().pipe(operator, rx.takeUntil(failure));
    },
  };
  const disconnect = async (): Promise<void> => {
    client.destroy();
    await closed.promise;
    await letServerReact();
  };
  const events = {
    disconnect,
    timeOut: () => (timeout.resolve(), letServerReact()),
    asInterceptor: (code: () => void) => interceptorContext.runInAsyncScope(code),
    upload: () => void client.end('invoice'),
  };
  const returnsObservable = form === 'Observable' || form === '@Sse()';
  class Orders {
    pay(response: unknown, next: Scene['next']): unknown {
      const result = handler({ ...events, response, next });
      return returnsObservable ? result : Promise.resolve(result).finally(() => handlerEnded.resolve());
    }
  }
  if (form === '@Res()' || form === 'passthrough') {
    Res({ passthrough: form === 'passthrough' })(Orders.prototype, 'pay', 0);
  }
  if (form === '@Res()') Next()(Orders.prototype, 'pay', 1);
  decorate(Orders, 'pay', [
    form === '@Sse()' ? Sse() : All(),
    UseInterceptors(interceptor),
    WithLock('order', options),
    Reflect.metadata('design:returntype', returnsObservable ? rx.Observable : Promise),
  ]);

  const adapter = createAdapter(route, handlerEnded.promise);
  const memory = new MemoryStore();
  const store = withMethods(memory, {
    async acquire(...args) {
      await route.whileAcquiring?.({ ...events, response: currentResponse });
      return memory.acquire(...args);
    },
  });
  const { app, url, locks } = await startRoutes(Orders, {}, route.configure, { adapter, store });
  (app.getHttpServer() as Server).once('connection', (socket: Socket) => socket.once('close', () => closed.resolve()));
  locks.on('released', () => released.resolve());
  const client = request(url, { method: route.isUpload ? 'POST' : 'GET', agent: false }).on('error', ignore);
  onTestFinished(() => client.destroy());
  const body = new Promise<string>((resolve) =>
    client.on('response', (answer: IncomingMessage) => resolve(text(answer).catch(() => 'broken off'))),
  );
  const send = (): void => client.setHeader('connection', 'keep-alive').flushHeaders();
  return { locks, send, disconnect, body, released: released.promise };
}

async function isDoneAfter(route: Route): Promise<boolean> {
  const { locks, send, released } = await start(route);
  send();
  await released;
  return locks.isDone('order', 'pay');
}

const afterTimeout = (end: (response: any) => unknown) => (scene: Scene) =>
  scene.timeOut().then(() => end(scene.response));
const afterDisconnect = (end: (response: any) => unknown) => (scene: Scene) =>
  scene.disconnect().then(() => void end(scene.response));

const endAfterErrors = (app: INestApplication) =>
  app.useGlobalFilters({ catch: (_, host) => host.switchToHttp().getResponse().end() });

/** Leaves a body unfinished, and lets the client leave after the handler has returned. */
function breakOff({ response, disconnect }: Scene): void {
  response.write('first row');
  setImmediate(() => void disconnect());
}

afterEach(closeApplications);

describe('The work of a route with `once`', () => {
  it.each<[string, Route]>([
    [
      'sets a status that reports no error',
      { form: 'passthrough', handler: ({ response }) => void response.status(201) },
    ],
    ['has the response, and returns after a timeout', { form: 'passthrough', handler: afterTimeout(ignore) }],
    [
      'returns while the answer of a timeout is on its way',
      { form: 'async', isLate: true, handler: afterTimeout(ignore) },
    ],
    [
      'answers while the answer of a timeout is on its way',
      { isLate: true, handler: afterTimeout((response) => response.send('paid')) },
    ],
    [
      'waits for the end of its answer after a timeout',
      { handler: afterTimeout((response) => new Promise((resolve) => response.end('paid', resolve))) },
    ],
    [
      'answers after a timeout that came before its lock',
      { whileAcquiring: ({ timeOut }) => timeOut(), handler: ({ response }) => response.send('paid') },
    ],
    [
      'answers from a callback of an interceptor, and the client leaves before a middleware has passed that on',
      {
        middleware: (response) => (response.end = ignore),
        handler: ({ response, asInterceptor, disconnect }) =>
          setImmediate(() => {
            asInterceptor(() => response.send('paid'));
            void disconnect();
          }),
      },
    ],
    [
      'answers, and returns an error that Nest ignores',
      { isFastify: true, handler: ({ response }) => (response.send('paid'), declined()) },
    ],
    [
      'has sent all events that an interceptor takes',
      { form: '@Sse()', operator: rx.take(1), handler: () => new rx.BehaviorSubject('paid').pipe(rx.delay(0)) },
    ],
  ])('is done if its handler %s', async (_, route) => {
    expect(await isDoneAfter(route)).toBe(true);
  });

  it.each<[string, Route]>([
    ['sets an error status', { form: 'passthrough', handler: ({ response }) => void response.status(402) }],
    [
      'sends an error status after it has returned',
      { handler: ({ response }) => setImmediate(() => response.status(402).end()) },
    ],
    [
      'sends an error status from a callback that has lost its async context',
      { handler: ({ response }) => withoutContext(() => response.status(402).end()) },
    ],
    [
      'refuses the upload in a listener of the request',
      {
        isUpload: true,
        async handler({ response, upload }) {
          response.req.on('data', () => response.status(413).end());
          await letServerReact();
          upload();
          await once(response.req, 'end');
        },
      },
    ],
    ['writes an error status after a timeout', { handler: afterTimeout((response) => response.writeHead(402).end()) }],
    [
      'keeps an error status that was set before it began',
      {
        isLate: true,
        whileAcquiring: ({ response }) => void response.status(402),
        handler: ({ response }) => response.end(),
      },
    ],
    [
      'returns a `Response` with an error status',
      { form: 'async', isFastify: true, handler: () => new Response(null, { status: 402 }) },
    ],
    [
      'returns an `HttpException` with an error status',
      { form: 'async', isFastify: true, handler: () => new HttpException('Declined.', 402) },
    ],
    [
      'passes an error on after it has returned, and a filter answers with 200',
      {
        configure: endAfterErrors,
        handler: ({ next }) => setImmediate(() => next(declined())),
      },
    ],
    [
      'passes an error on after the first part of its answer, which a filter ends',
      {
        configure: endAfterErrors,
        handler: ({ response, next }) => response.write('first row', () => next(declined())),
      },
    ],
    [
      'sends the last part of its answer after the client has left',
      {
        isLate: true,
        async handler({ response, disconnect }) {
          response.write('first row');
          await disconnect();
          response.end('last row');
        },
      },
    ],
    [
      'streams after a middleware has sent the headers, and the client leaves',
      { middleware: (response) => response.flushHeaders(), handler: breakOff },
    ],
    [
      'streams after an interceptor has set a status, and the client leaves',
      { handler: (scene) => (scene.asInterceptor(() => scene.response.status(202)), breakOff(scene)) },
    ],
    [
      'emits a file that breaks off',
      {
        form: 'Observable',
        handler({ disconnect }) {
          setImmediate(() => void disconnect());
          return rx.of(new StreamableFile(new PassThrough()));
        },
      },
    ],
    [
      'has emitted all events, but the client gets an error instead',
      {
        form: '@Sse()',
        operator: rx.pipe(
          rx.toArray(),
          rx.mergeMap(() => rx.throwError(declined)),
        ),
        handler: () => rx.of('paid'),
      },
    ],
  ])('is not done if its handler %s', async (_, route) => {
    expect(await isDoneAfter(route)).toBe(false);
  });

  it.each<[string, () => unknown]>([
    ['a stream that has only `pipe`', () => new Stream()],
    ['a web stream', () => Readable.toWeb(Readable.from(['row']))],
    ['a `Response` with an error status', () => new Response(null, { status: 402 })],
  ])('is not done if its handler passes %s to Fastify after the client has left', async (_, createBody) => {
    const handler = afterDisconnect((reply) => reply.send(createBody()));
    expect(await isDoneAfter({ isFastify: true, isLate: true, handler })).toBe(false);
  });

  it('is not done if its last event is emitted after the connection has broken', async () => {
    let socket!: Socket;
    const middleware = (response: any) => (socket = response.req.socket);
    const handler = () => rx.timer(0).pipe(rx.map(String), rx.tap({ complete: () => socket.destroy() }));
    expect(await isDoneAfter({ form: '@Sse()', middleware, handler })).toBe(false);
  });

  it('is done when its client has got all events', async () => {
    const { locks, send, body, released } = await start({ form: '@Sse()', handler: () => rx.of('sent', 'paid') });
    send();
    await released;
    expect([await body, await locks.isDone('order', 'pay')]).toEqual([expect.stringMatching(/sent[^]*paid/), true]);
  });

  it('is not done if its handler sends an error status with HTTP/2', async () => {
    class Orders {
      @Post()
      @WithLock('order', { once: 'pay', rememberFor: '1d' })
      async pay(@Res() reply: any): Promise<void> {
        reply.status(402).send();
      }
    }
    const { url, locks } = await startRoutes(Orders, {}, undefined, { adapter: new FastifyAdapter({ http2: true }) });
    const session = connect(url);
    onTestFinished(() => session.destroy());
    const [headers] = await once(session.request({ ':method': 'POST' }).end(), 'response');
    const isDone = await locks.withLock('order', { wait: '1m' }, () => locks.isDone('order', 'pay'));
    expect([headers[':status'], isDone]).toEqual([402, false]);
  });
});

describe('A route that loses its lock', () => {
  async function loseLockOf(route: Route): Promise<void> {
    const granted = deferred<Lock>();
    const handler = (scene: Scene) => {
      granted.resolve(LockManager.current()!);
      return route.handler(scene);
    };
    const { locks, send } = await start({ ...route, handler });
    send();
    const lock = await granted.promise;
    await letServerReact();
    await locks.forceRelease('order');
    await expect(lock.renew()).rejects.toThrow(LockLostError);
    await letServerReact();
  }

  it('stops its Observable, also with `once`', async () => {
    const stop = jest.fn();
    await loseLockOf({ form: 'Observable', handler: () => new rx.Observable(() => stop) });
    expect(stop).toHaveBeenCalled();
  });

  it("doesn't send a stream that its handler returns after the loss", async () => {
    const file = deferred<StreamableFile>();
    let response!: ServerResponse;
    await loseLockOf({ form: 'async', middleware: (each) => (response = each), handler: () => file.promise });
    file.resolve(new StreamableFile(new PassThrough()));
    await letServerReact();
    expect(response.destroyed).toBe(true);
  });
});

describe('A route whose client leaves', () => {
  it('keeps its key for the promise of an Observable that its handler then resolves with', async () => {
    const [work, returned] = [deferred(), deferred()];
    const handler = async ({ disconnect, timeOut }: Scene) => {
      await disconnect();
      returned.resolve();
      // The lock would also wait for the promise of the interceptor.
      void work.promise.then(timeOut);
      return rx.from(work.promise);
    };
    // This interceptor stays subscribed, as older versions of Nest do.
    const operator = rx.shareReplay(1);
    const { locks, send, released } = await start({ form: 'async', options: {}, operator, handler });
    send();
    await returned.promise;
    await letServerReact();
    const isBusyDuringWork = await locks.isLocked('order');
    work.resolve();
    await released;
    expect(isBusyDuringWork).toBe(true);
  });

  it('still runs if the client has got the start of an answer with 202', async () => {
    let runs = 0;
    const { locks, send, disconnect } = await start({
      form: 'async',
      options: { wait: '1m' },
      middleware: (response) => response.writeHead(202).flushHeaders(),
      handler: () => void runs++,
    });
    const holder = await locks.acquire('order');
    const waiting = new Promise((resolve) => locks.on('waiting', resolve));
    send();
    await waiting;
    await disconnect();
    await holder.release();
    await locks.withLock('order', { wait: '1m' }, ignore);
    expect(runs).toBe(1);
  });
});

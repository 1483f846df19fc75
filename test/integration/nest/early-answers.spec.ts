import { afterEach, describe, expect, it } from '@jest/globals';
import { All, Get, Res, UseInterceptors, type NestInterceptor } from '@nestjs/common';
import { FastifyAdapter } from '@nestjs/platform-fastify';
import { LockManager, MemoryStore, WithLock, type WithLockDecoratorOptions } from 'nestjs-fenced-lock';
import { FaultyStore } from 'nestjs-fenced-lock/testing';
import { get } from 'node:http';
import { setTimeout as sleep } from 'node:timers/promises';
import { defer, from, map, Observable, of, race, retry, timeout } from 'rxjs';
import { deferred } from './deferred.js';
import { answerOf, closeApplications, decorate, startRoutes, until } from './route-application.js';

afterEach(closeApplications);

interface Setup {
  readonly status: number;
  readonly options?: WithLockDecoratorOptions;
  readonly isObservable?: boolean;
  /** A middleware answers before the route is called. Otherwise, an interceptor answers while the call waits. */
  readonly isMiddleware?: boolean;
  readonly endsLater?: boolean;
  readonly interceptor?: NestInterceptor;
}

/** Starts a route whose key is busy until `holder` is released. */
async function start(setup: Setup) {
  const { status, options = { wait: '1m' }, isObservable, isMiddleware, endsLater, interceptor } = setup;
  const seen = { runs: 0, waiting: deferred() };
  class Events {
    receive(): unknown {
      seen.runs++;
      return isObservable ? of('ran') : Promise.resolve('ran');
    }
  }
  const answering: NestInterceptor = {
    intercept(context, next) {
      const answer = (): void => void context.switchToHttp().getResponse().status(status);
      return race(next.handle(), from(seen.waiting.promise).pipe(map(answer)));
    },
  };
  decorate(Events, 'receive', [
    All(),
    ...(isMiddleware ? [] : [UseInterceptors(interceptor ?? answering)]),
    WithLock('events', options),
    Reflect.metadata('design:returntype', isObservable ? Observable : Promise),
  ]);
  const application = await startRoutes(Events, {}, (app) => {
    if (!isMiddleware) return;
    app.use((_: unknown, response: any, next: () => void) => {
      if (endsLater) {
        const end = response.writeHead(status).end.bind(response);
        response.end = () => setImmediate(() => end());
      }
      response.status(status).end();
      next();
    });
  });
  const { locks, logs } = application;
  const holder = await locks.acquire('events');
  locks.on('waiting', () => {
    seen.waiting.resolve();
    seen.waiting = deferred();
  });
  /** Resolves when each call that has kept waiting has had its turn. */
  const freeKey = async (): Promise<void> => {
    await holder.release();
    await locks.withLock('events', { wait: '1m' }, async () => {});
  };
  return { ...application, seen, freeKey, linesOfRoute: () => logs.filter((line) => line.includes('Events.receive')) };
}

describe('A request that other code answers before it has its lock', () => {
  it.each([false, true])('keeps waiting after a 202 (middleware: %s)', async (isMiddleware) => {
    const { url, seen, freeKey, linesOfRoute } = await start({ status: 202, isMiddleware });
    const waiting = seen.waiting.promise;
    expect(await answerOf(url)).toBe('202');
    await waiting;
    await freeKey();
    expect([seen.runs, linesOfRoute()]).toEqual([1, []]);
  });

  it.each([
    ['POST', 200, false, 1],
    ['POST', 201, true, 1],
    ['DELETE', 204, false, 1],
    ['PUT', 299, true, 1],
    ['POST', 303, false, 0],
    ['HEAD', 200, false, 0],
  ])('to a %s with %d (middleware: %s) runs %d times', async (method, status, isMiddleware, runs) => {
    const { url, seen, freeKey, linesOfRoute } = await start({ status, isMiddleware });
    const waiting = seen.waiting.promise;
    expect(await answerOf(url, { method })).toBe(String(status));
    await waiting;
    await freeKey();
    expect([seen.runs, linesOfRoute().length]).toEqual([runs, 1 - runs]);
  });

  it('is logged each time if it got 200 to a POST, and its wait is not enough', async () => {
    const { url, freeKey, linesOfRoute } = await start({ status: 200, isMiddleware: true, options: { wait: '20ms' } });
    for (let count = 0; count < 2; count++) await answerOf(url, { method: 'POST' });
    await until(() => linesOfRoute().length === 2);
    await freeKey();
    expect(linesOfRoute()).toEqual(Array(2).fill(expect.stringMatching(/did not run, although .* 200\./)));
  });

  it.each(['20ms', 0])('is logged if it got 202, and its wait of %s is not enough', async (wait) => {
    const { url, freeKey, linesOfRoute } = await start({ status: 202, isMiddleware: true, options: { wait } });
    await answerOf(url);
    await until(() => linesOfRoute().length > 0);
    await freeKey();
    expect(linesOfRoute()).toEqual([expect.stringMatching(/did not run, although .* 202\. .*"events"/)]);
  });

  it.each<Setup>([
    { status: 200 },
    { status: 303 },
    { status: 200, options: { wait: '1m', onBusy: 'skip' } },
    { status: 200, isMiddleware: true },
    { status: 202, isObservable: true },
  ])('stops waiting, with one warning for the route: %j', async (setup) => {
    const { url, seen, freeKey, linesOfRoute } = await start(setup);
    for (let count = 0; count < 2; count++) expect(await answerOf(url)).toBe(String(setup.status));
    await until(() => linesOfRoute().length > 0);
    await freeKey();
    expect([seen.runs, linesOfRoute()]).toEqual([0, [expect.stringContaining(`the status ${setup.status}`)]]);
  });

  it.each([200, 202])('is logged if a middleware has begun its answer with %s, and ends it later', async (status) => {
    const { url, freeKey, linesOfRoute } = await start({ status, isMiddleware: true, endsLater: true, options: {} });
    await answerOf(url);
    await until(() => linesOfRoute().length > 0);
    await freeKey();
    expect(linesOfRoute()).toEqual([expect.stringContaining(String(status))]);
  });

  it('still runs if its key is free', async () => {
    const { url, seen, freeKey } = await start({ status: 200, isMiddleware: true });
    await freeKey();
    await answerOf(url);
    await until(() => seen.runs > 0);
    expect(seen.runs).toBe(1);
  });

  it.each<Setup>([
    { status: 408 },
    { status: 408, isObservable: true },
    { status: 503, isMiddleware: true },
    { status: 200, isMiddleware: true, options: { onBusy: 'skip' } },
  ])('stops waiting in silence: %j', async (setup) => {
    const { url, seen, freeKey, linesOfRoute } = await start(setup);
    expect(await answerOf(url)).toBe(String(setup.status));
    await freeKey();
    expect([seen.runs, linesOfRoute()]).toEqual([0, []]);
  });

  it('is not confused with a disconnect, after which other code ends the response', async () => {
    const left = deferred();
    const interceptor: NestInterceptor = {
      intercept(context, next) {
        const response = context.switchToHttp().getResponse();
        response.req.socket.prependListener('close', () => left.resolve(void response.end()));
        return next.handle();
      },
    };
    const { url, seen, freeKey, linesOfRoute } = await start({ status: 200, interceptor });
    const request = get(url).on('error', () => {});
    await seen.waiting.promise;
    request.destroy();
    await left.promise;
    await freeKey();
    expect([seen.runs, linesOfRoute()]).toEqual([0, []]);
  });

  it('is not confused with an interceptor that gives up, and calls the handler again', async () => {
    const repeated = deferred();
    const interceptor: NestInterceptor = {
      intercept: (_, next) =>
        defer(() => next.handle()).pipe(timeout(50), retry({ delay: () => of(repeated.resolve()) })),
    };
    const { url, freeKey, linesOfRoute } = await start({ status: 200, isObservable: true, interceptor });
    const answer = answerOf(url);
    await repeated.promise;
    await freeKey();
    expect([await answer, linesOfRoute()]).toEqual(['200 ran', []]);
  });
});

describe.each(['Express', 'Fastify'])('On %s, an answer during the first attempt', (platform) => {
  /** An interceptor starts the handler and answers at once. The store answers only after `store.heal()`. */
  async function startSlow(status: number, options: WithLockDecoratorOptions = {}, keys = ['events']) {
    const seen = { runs: 0, ended: 0 };
    class Events {
      async receive(): Promise<void> {
        seen.runs++;
      }
    }
    const answerAtOnce: NestInterceptor = {
      intercept(context, next) {
        const onEnd = (): void => void seen.ended++;
        next.handle().subscribe({ error: onEnd, complete: onEnd });
        // The call begins after Nest has run its pipes.
        return from(sleep(0)).pipe(map(() => void context.switchToHttp().getResponse().status(status)));
      },
    };
    decorate(Events, 'receive', [Get(), UseInterceptors(answerAtOnce), WithLock(keys, { wait: '1h', ...options })]);
    const memory = new MemoryStore();
    const store = new FaultyStore(memory);
    const adapter = platform === 'Fastify' ? { adapter: new FastifyAdapter() } : {};
    const { url, logs } = await startRoutes(Events, {}, undefined, { store, ...adapter });
    /** Resolves with the number of runs, when all calls have ended. */
    const send = async (requests = 1): Promise<number> => {
      store.fail('acquire', 'hang');
      for (let count = 0; count < requests; count++) expect(await answerOf(url)).toBe(String(status));
      store.heal();
      await until(() => seen.ended === requests);
      return seen.runs;
    };
    return { send, store, logs, otherInstance: new LockManager(memory) };
  }

  it.each<[number, WithLockDecoratorOptions, string[], number, number]>([
    [200, {}, ['events'], 1, 1],
    [303, {}, ['events'], 1, 1],
    [200, {}, ['events', 'other'], 1, 1],
    [200, { once: 'event', rememberFor: '1d' }, ['events'], 1, 1],
    [200, { reentrant: true }, ['events'], 1, 1],
    [200, { mode: 'shared' }, ['events'], 5, 5],
    [200, {}, ['events'], 3, 1],
    [200, { slots: 2 }, ['events'], 3, 2],
    [202, {}, ['events'], 3, 3],
    [408, {}, ['events'], 1, 0],
  ])(
    'with the status %d, %j and the free keys %j gets %d calls, and lets %d run',
    async (status, options, keys, calls, runs) => {
      const { send, logs } = await startSlow(status, options, keys);
      expect(await send(calls)).toBe(runs);
      expect(logs).toHaveLength(status < 400 && runs < calls ? 1 : 0);
    },
  );

  it.each<[WithLockDecoratorOptions, string[], number]>([
    [{}, ['events'], 1],
    [{}, ['another', 'events'], 1],
    [{ once: 'event', rememberFor: '1d' }, ['events'], 1],
    [{ slots: 1 }, ['events'], 1],
    [{ mode: 'shared' }, ['events'], 3],
  ])('ends the wait with %j for the keys %j, of which another instance holds one', async (options, keys, calls) => {
    const { send, logs, otherInstance } = await startSlow(200, options, keys);
    const holder = await otherInstance.acquire('events', options.slots ? { slots: options.slots } : {});
    expect([await send(calls), logs]).toEqual([0, [expect.stringContaining('the status 200')]]);
    await holder.release();
  });

  it('adds no attempt', async () => {
    const { send, store, otherInstance } = await startSlow(200);
    const holder = await otherInstance.acquire('events');
    await send(3);
    expect(store.calls.acquire).toBe(1);
    await holder.release();
  });
});

describe('`streamTimeout` of a handler with @Res()', () => {
  it('does not count the work after the response', async () => {
    const worked = deferred();
    class Exports {
      @Get()
      @WithLock('export', { streamTimeout: '200ms' })
      async accept(@Res() response: any): Promise<void> {
        response.status(202).send('accepted');
        worked.resolve(await sleep(400));
      }
    }
    const { url, logs } = await startRoutes(Exports);
    expect(await answerOf(url)).toBe('202 accepted');
    await worked.promise;
    expect(logs).toEqual([]);
  });

  it('does not count the work before the response', async () => {
    let startedAt = 0;
    const closed = deferred<number>();
    class Exports {
      @Get()
      @WithLock('export', { streamTimeout: '400ms' })
      async send(@Res() response: any): Promise<void> {
        await sleep(300);
        startedAt = performance.now();
        response.on('close', () => closed.resolve(performance.now())).write('never ends');
      }
    }
    const { url, logs } = await startRoutes(Exports);
    await expect(answerOf(url)).rejects.toThrow();
    // A timer of Node.js counts from the start of its turn of the event loop, which can be a little earlier.
    expect((await closed.promise) - startedAt).toBeGreaterThan(250);
    expect(logs).toEqual([expect.stringContaining('raise `streamTimeout`')]);
  });
});

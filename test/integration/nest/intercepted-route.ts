import { Post, Res, UseInterceptors, type INestApplication, type NestInterceptor } from '@nestjs/common';
import { ExpressAdapter } from '@nestjs/platform-express';
import { FastifyAdapter } from '@nestjs/platform-fastify';
import { LockManager, MemoryStore, WithLock, type WithLockDecoratorOptions } from 'nestjs-fenced-lock';
import { request } from 'node:http';
import type { Server, Socket } from 'node:net';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { defer, from, lastValueFrom, Observable } from 'rxjs';
import { deferred } from './deferred.js';
import { answerOf, decorate, startRoutes } from './route-application.js';

export const PLATFORMS = ['Express', 'Fastify'] as const;
export const FORMS = ['async', '@Res()', 'Observable', 'async Observable'] as const;
export const ONCE = { once: 'pay', rememberFor: '1h' } as const;

export interface InterceptedRoute {
  readonly platform?: (typeof PLATFORMS)[number];
  readonly form?: (typeof FORMS)[number];
  readonly options?: WithLockDecoratorOptions;
  /** From the outermost one inwards. */
  readonly interceptors: readonly NestInterceptor[];
  /** Gets the number of the run, from 1. */
  readonly work?: (run: number) => unknown;
  readonly configure?: (app: INestApplication) => unknown;
}

/** The lock store is in memory, so a release needs only turns of the event loop. */
export async function letServerReact(): Promise<void> {
  for (let turn = 0; turn < 20; turn++) await nextTurn();
}

/** Runs `commit` after the handler, in a promise that unsubscribing doesn't stop. */
export function transaction(commit: () => unknown): NestInterceptor {
  return {
    intercept: (_, next) => from(lastValueFrom(next.handle()).then(async (result) => (await commit(), result))),
  };
}

/** A step that tells when it has begun, and ends when the test says so. */
export function gate() {
  const [begun, ended] = [deferred(), deferred<Error | undefined>()];
  const pass = async (): Promise<void> => {
    begun.resolve();
    const error = await ended.promise;
    if (error) throw error;
  };
  return { pass, begun: begun.promise.then(letServerReact), end: (error?: Error) => ended.resolve(error) };
}

/** Needs some turns for a release, as a store behind a network does. */
class SlowlyReleasingStore extends MemoryStore {
  override async release(...args: Parameters<MemoryStore['release']>): ReturnType<MemoryStore['release']> {
    for (let turn = 0; turn < 8; turn++) await nextTurn();
    return super.release(...args);
  }
}

/** Starts a route with the key `order`. */
export async function startIntercepted(route: InterceptedRoute) {
  const { platform = 'Express', form = 'async', options = {}, interceptors, work, configure } = route;
  const seen = { runs: 0, grants: 0 };
  const pay = async (): Promise<string> => {
    const run = ++seen.runs;
    await work?.(run);
    return 'paid';
  };
  class Orders {
    pay(response: { send(body: string): unknown }): unknown {
      if (form === 'Observable') return defer(pay);
      if (form === 'async Observable') return Promise.resolve(defer(pay));
      return form === '@Res()' ? pay().then((body) => void response.send(body)) : pay();
    }
  }
  if (form === '@Res()') Res()(Orders.prototype, 'pay', 0);
  decorate(Orders, 'pay', [
    Post(),
    UseInterceptors(...interceptors),
    WithLock('order', options),
    Reflect.metadata('design:returntype', form === 'Observable' ? Observable : Promise),
  ]);
  const store = new SlowlyReleasingStore();
  const adapter = platform === 'Fastify' ? new FastifyAdapter() : new ExpressAdapter();
  const application = await startRoutes(Orders, {}, configure, { store, adapter });
  const { app, url, locks } = application;
  // A call that borrows a key has this event too, but no token of its own.
  const tokens = new Set<number>();
  locks.on('granted', ({ fencingToken }) => void (seen.grants = tokens.add(fencingToken).size));
  const otherInstance = new LockManager(store);

  /** Sends a request. Returns a function that disconnects, and resolves when the server has noticed that. */
  const connect = (): (() => Promise<void>) => {
    const closed = deferred();
    (app.getHttpServer() as Server).once('connection', (socket: Socket) =>
      socket.once('close', () => closed.resolve()),
    );
    const client = request(url, { method: 'POST', agent: false }).on('error', () => undefined);
    client.end();
    return () => (client.destroy(), closed.promise.then(letServerReact));
  };
  return {
    ...application,
    seen,
    connect,
    otherInstance,
    post: () => answerOf(url, { method: 'POST' }),
    isLocked: () => otherInstance.isLocked('order'),
    /** Waits for the release. */
    isDone: () => otherInstance.withLock('order', { wait: '20s' }, () => otherInstance.isDone('order', 'pay')),
  };
}

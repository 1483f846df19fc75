import { afterEach, describe, expect, it } from '@jest/globals';
import { BadGatewayException, Catch, HttpException, Post, Res, UseInterceptors } from '@nestjs/common';
import type { ArgumentsHost, ExceptionFilter, NestInterceptor, Type } from '@nestjs/common';
import { ExpressAdapter } from '@nestjs/platform-express';
import { FastifyAdapter } from '@nestjs/platform-fastify';
import { LockBusyError, LockLostError, WithLock, type Lock, type LockManager } from 'nestjs-fenced-lock';
import type { ServerResponse } from 'node:http';
import { catchError, finalize, throwError } from 'rxjs';
import { deferred } from './deferred.js';
import { letServerReact, PLATFORMS } from './intercepted-route.js';
import { NEST_VERSION } from './nest-version.js';
import { answerOf, closeApplications, startRoutes } from './route-application.js';

const holders: Lock[] = [];

afterEach(async () => {
  for (const holder of holders.splice(0)) await holder.release();
  await closeApplications();
});

/**
 * - `whole`: it ends the response at once.
 * - `held back`: it sends the headers, and its own `end` the rest when the route has ended, as `compression` does.
 * - `in parts`: it writes a part, and the rest when the route has ended.
 */
type Middleware = 'whole' | 'held back' | 'in parts';

interface Setup {
  readonly catches?: readonly Type[];
  readonly filter?: (error: unknown, response: any) => unknown;
  readonly middleware?: Middleware;
  readonly status?: number;
}

const answerAgain = (_: unknown, response: any): unknown => void (response.raw ?? response).writeHead(429).end();

describe.each(PLATFORMS)('On %s', (platform) => {
  async function start({ catches = [], filter = answerAgain, middleware, status = 200 }: Setup) {
    const [filtered, routeEnded] = [[] as unknown[], deferred()];
    const settled = routeEnded.promise.then(letServerReact);
    const noteEnd: NestInterceptor = { intercept: (_, next) => next.handle().pipe(finalize(routeEnded.resolve)) };
    const mapErrors: NestInterceptor = {
      intercept: (_, next) => next.handle().pipe(catchError(() => throwError(() => new BadGatewayException()))),
    };
    @UseInterceptors(noteEnd)
    class Orders {
      @Post('busy')
      @WithLock('order')
      async busy(): Promise<void> {}

      @Post('waits')
      @WithLock('order', { wait: '30ms' })
      async waits(): Promise<void> {}

      @Post('mapped')
      @UseInterceptors(mapErrors)
      @WithLock('order', { wait: '30ms' })
      async mapped(): Promise<void> {}

      @Post('service')
      service(): Promise<void> {
        return locks.withLock('order', () => undefined);
      }

      @Post('stream')
      stream(@Res() response: any): Promise<void> {
        (response.raw ?? response).write('first row, ');
        return this.service();
      }

      @Post('lost')
      lost(): void {
        throw new LockLostError({ key: 'order', fencingToken: 1 }, 'expired', undefined);
      }
    }
    @Catch(...catches)
    class Filter implements ExceptionFilter {
      catch(error: unknown, host: ArgumentsHost): unknown {
        filtered.push(error);
        return filter(error, host.switchToHttp().getResponse());
      }
    }
    const answerEarly = (response: ServerResponse): void => {
      const end = response.writeHead(status).end.bind(response);
      if (middleware === 'whole') return void end('early');
      if (middleware === 'held back') response.end = () => response;
      else response.write('ear');
      void settled.then(() => end(middleware === 'held back' ? 'early' : 'ly'));
    };
    const adapter = platform === 'Fastify' ? new FastifyAdapter() : new ExpressAdapter();
    const application = await startRoutes(
      Orders,
      {},
      (app) => {
        app.useGlobalFilters(new Filter());
        // Fastify calls no handler after an answer, so this one comes when the route has begun.
        const answering: NestInterceptor = {
          intercept(context, next) {
            const response = context.switchToHttp().getResponse();
            answerEarly(response.raw ?? response);
            return next.handle();
          },
        };
        if (middleware) app.useGlobalInterceptors(answering);
      },
      { adapter },
    );
    const locks: LockManager = application.locks;
    holders.push(await locks.acquire('order'));
    const post = async (path: string): Promise<string> => {
      const answer = await answerOf(`${application.url}/${path}`, { method: 'POST' });
      await settled;
      return answer;
    };
    return { ...application, post, filtered };
  }

  describe.each<Middleware>(['whole', 'held back', 'in parts'])('after an early answer (%s)', (middleware) => {
    describe.each([200, 303, 503])('with %d', (status) => {
      it.each<[string, Type[]]>([
        ['busy', [LockBusyError]],
        ['busy', []],
        ['waits', [HttpException]],
        ['mapped', []],
      ])('the refusal of the route %s reaches no filter for %p', async (path, catches) => {
        const { post, filtered, logs } = await start({ middleware, status, catches });
        expect([await post(path), filtered]).toEqual([`${status} early`, []]);
        expect(logs).toEqual(status === 503 ? [] : [expect.stringContaining(`Orders.${path} did not run`)]);
      });
    });
  });

  it.each<Middleware>(['whole', 'held back'])('the refusal of a service is logged instead (%s)', async (middleware) => {
    const { post, filtered, logs } = await start({ middleware });
    expect([await post('service'), filtered]).toEqual(['200 early', []]);
    expect(logs).toEqual([expect.stringMatching(/refused after .* 200\. .*"order"/)]);
  });

  it.each([false, true])('a lost lock reaches a filter, which may answer again (async: %s)', async (isAsync) => {
    const filter: Setup['filter'] = isAsync
      ? (...args) => letServerReact().then(() => answerAgain(...args))
      : answerAgain;
    const { post, filtered } = await start({ middleware: 'whole', filter });
    expect([await post('lost'), filtered.length]).toEqual(['200 early', 1]);
  });

  it('a filter can end the stream of a handler after a refusal', async () => {
    const { post } = await start({ filter: (_, response) => void (response.raw ?? response).end('busy') });
    expect(await post('stream')).toMatch(/first row, busy$/);
  });

  it('that stream breaks off if the filter tries to answer again', async () => {
    const { post } = await start({});
    await expect(post('stream')).rejects.toThrow();
  });

  describe.each<[string, Type[], (error: unknown) => unknown]>([
    ['its error', [], (error) => error],
    ['its error', [HttpException], (error) => error],
    ['its error', [LockBusyError], (error) => error],
    ['a promise of its error', [], (error) => Promise.resolve(error)],
    ['an Observable', [], (error) => throwError(() => error)],
  ])('a filter that returns %s (for %p)', (_, catches, filter) => {
    // Nest 10 ignores the result of a filter for any error, so the request stays open until the filter answers.
    if (NEST_VERSION === 10) {
      it('must answer itself', async () => {
        const answerLater: Setup['filter'] = (error, response) => {
          void letServerReact().then(() => answerAgain(error, response));
          return filter(error);
        };
        const { post, logs } = await start({ catches, filter: answerLater });
        expect([await post('busy'), logs]).toEqual(['429', []]);
      });
      return;
    }

    it('leaves the 409 to Nest', async () => {
      const { url, logs } = await start({ catches, filter });
      const response = await fetch(`${url}/busy`, { method: 'POST' });
      expect([response.status, response.headers.get('retry-after'), logs]).toEqual([409, '1', []]);
      expect(await response.text()).not.toContain('order');
    });
  });
});

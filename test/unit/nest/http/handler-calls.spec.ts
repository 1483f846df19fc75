import { afterEach, describe, expect, it } from '@jest/globals';
import { createParamDecorator, Get, Res, UseInterceptors, type NestInterceptor } from '@nestjs/common';
import { FastifyAdapter } from '@nestjs/platform-fastify';
import { WithLock, type LockManager } from 'nestjs-fenced-lock';
import type { ServerResponse } from 'node:http';
import * as rx from 'rxjs';
import {
  gate,
  letServerReact,
  ONCE,
  startIntercepted,
  transaction,
} from '../../../integration/nest/intercepted-route.js';
import { answerOf, closeApplications, startRoutes } from '../../../integration/nest/route-application.js';
import { eventually } from '../../../support/eventually.js';

afterEach(closeApplications);

const piping = (operator: rx.OperatorFunction<unknown, unknown>): NestInterceptor => ({
  intercept: (_, next) => next.handle().pipe(operator),
});

describe('An interceptor', () => {
  it.each([
    ['invoice', 'pay'],
    ['order', 'ship'],
  ])('that calls the handler again for the key %s and the work %s keeps the first marker', async (key, once) => {
    let runs = 0;
    class Orders {
      @Get()
      @UseInterceptors(piping(rx.repeat(2)))
      @WithLock(() => (runs === 0 ? 'order' : key), { ...ONCE, once: () => (runs === 0 ? 'pay' : once) })
      async pay(): Promise<void> {
        runs++;
      }
    }
    const { url, locks } = await startRoutes(Orders);
    await answerOf(url);
    expect([await locks.isDone('order', 'pay'), await locks.isDone(key, once)]).toEqual([true, true]);
  });

  it.each(['later', 'at once'])('that commits keeps the key after a timeout, if the retry ends %s', async (end) => {
    const [work, commit, timeout] = [gate(), gate(), new rx.Subject<never>()];
    const retrying = piping((values) => rx.race(values, timeout).pipe(rx.catchError(() => values)));
    const { post, isLocked } = await startIntercepted({
      options: { wait: '1m' },
      interceptors: [transaction(commit.pass), retrying],
      work: end === 'later' ? () => work.pass().then(letServerReact) : work.pass,
    });
    const answer = post();
    await work.begun;
    timeout.error(new Error('Timeout.'));
    work.end();
    await commit.begun;
    const isLockedDuringCommit = await isLocked();
    commit.end();
    expect([await answer, isLockedDuringCommit]).toEqual(['201 paid', true]);
  });

  it('that has called the handler twice at once re-enters the lock of the second call', async () => {
    const twice: NestInterceptor = { intercept: (_, next) => rx.forkJoin([next.handle(), next.handle()]) };
    const audit = piping(rx.concatMap(() => locks.withLock('order', () => 'audited')));
    const { post, locks }: { post(): Promise<string>; locks: LockManager } = await startIntercepted({
      options: { wait: '1m' },
      interceptors: [audit, twice],
    });
    expect(await post()).toBe('201 audited');
  });

  it('that calls the handler only after the answer of an outer one does not keep the key', async () => {
    const begin = gate();
    const answerAtOnce = piping((values) => rx.race(values, rx.from(begin.begun).pipe(rx.map(() => 'accepted'))));
    const late: NestInterceptor = {
      intercept: (_, next) => rx.from(begin.pass().then(() => rx.lastValueFrom(next.handle()))),
    };
    const work = gate();
    const { post, isLocked } = await startIntercepted({ interceptors: [answerAtOnce, late], work: work.pass });
    expect(await post()).toBe('201 accepted');
    begin.end();
    await work.begun;
    work.end();
    await eventually(async () => expect(await isLocked()).toBe(false));
  });
});

describe('A route that gets a transaction whose end nothing shows', () => {
  class NativePgClient {
    escapeIdentifier(): void {}
    getTransactionStatus(): string {
      return 'T';
    }
  }
  const InTransaction = createParamDecorator(() => new NativePgClient());

  it.each([
    [0, '500'],
    [1, '200'],
  ])('needs an interceptor that can end it: with %i it answers %s', async (count, status) => {
    class Orders {
      @Get()
      @UseInterceptors(...Array.from({ length: count }, () => piping(rx.identity)))
      @WithLock('order')
      async pay(@InTransaction() _transaction: unknown): Promise<void> {}
    }
    const { url } = await startRoutes(Orders);
    expect((await answerOf(url)).slice(0, 3)).toBe(status);
  });
});

describe('A route that awaits its reply of Fastify', () => {
  it('releases its key if the response fails', async () => {
    class Orders {
      @Get()
      @WithLock('order')
      async pay(@Res() reply: PromiseLike<void> & { raw: ServerResponse }): Promise<void> {
        setImmediate(() => {
          reply.raw.emit('error', new Error('The response has failed.'));
          reply.raw.destroy();
        });
        await reply;
      }
    }
    const { url, locks } = await startRoutes(Orders, {}, undefined, { adapter: new FastifyAdapter() });
    await fetch(url).catch(() => undefined);
    await eventually(async () => expect(await locks.isLocked('order')).toBe(false));
  });
});

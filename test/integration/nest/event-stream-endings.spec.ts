import { afterEach, describe, expect, it } from '@jest/globals';
import { Sse, UseInterceptors, type NestInterceptor } from '@nestjs/common';
import { LockLostError, WithLock } from 'nestjs-fenced-lock';
import { concat, defer, map, of, throwError, type Observable } from 'rxjs';
import { answerOf, closeApplications, decorate, startRoutes } from './route-application.js';

afterEach(closeApplications);

const passing: NestInterceptor = { intercept: (_, next) => next.handle() };
const replacing: NestInterceptor = { intercept: (_, next) => next.handle().pipe(map((event) => event ?? 'busy')) };

describe('An async @Sse() route that is skipped', () => {
  it.each([
    ['sends an empty stream', [], '200'],
    ['sends an empty stream through an interceptor', [passing], '200'],
    ['lets an interceptor replace `undefined`', [replacing], '200 id: 1\ndata: busy'],
  ])('%s', async (_, interceptors, expected) => {
    class Exports {
      async progress(): Promise<Observable<string>> {
        return of('done');
      }
    }
    decorate(Exports, 'progress', [Sse(), UseInterceptors(...interceptors), WithLock('export', { onBusy: 'skip' })]);
    const { url, locks, logs } = await startRoutes(Exports);
    const holder = await locks.acquire('export');
    const answer = await answerOf(url);
    await holder.release();
    expect([answer.replace(/\s+/g, ' '), logs]).toEqual([expected.replace(/\s+/g, ' '), []]);
  });
});

describe('A lock error in an open event stream', () => {
  it('tells the client that a key of a service is busy, but not which', async () => {
    class Feed {
      @Sse()
      events(): Observable<unknown> {
        return concat(
          of('first'),
          defer(() => locks.withLock('customer:ada', async () => 'second')),
        );
      }
    }
    const { url, locks } = await startRoutes(Feed);
    const holder = await locks.acquire('customer:ada');
    const answer = await answerOf(url);
    await holder.release();
    expect(answer).toMatch(
      /data: first[^]*event: error[^]*data: This is in use by another request\. Try again later\.$/,
    );
  });

  it('does not name the key of the route to a client behind an interceptor', async () => {
    class Feed {
      @Sse()
      @UseInterceptors(passing)
      @WithLock('customer:ada')
      events(): Observable<unknown> {
        return of('first');
      }
    }
    const { url, locks } = await startRoutes(Feed);
    const holder = await locks.acquire('customer:ada');
    const answer = await answerOf(url);
    await holder.release();
    expect(answer).toContain('This is in use by another request.');
    expect(answer).not.toContain('ada');
  });

  it('leaves the details of a lost lock to the log', async () => {
    const error = Object.assign(Object.create(LockLostError.prototype), { message: 'Lock "customer:ada" is lost.' });
    class Feed {
      @Sse()
      events(): Observable<unknown> {
        return concat(
          of('first'),
          defer(async () => {}).pipe(map(() => 'second')),
          throwError(() => error),
        );
      }
    }
    const { url, logs } = await startRoutes(Feed);
    expect(await answerOf(url)).toMatch(/event: error[^]*data: Internal server error$/);
    expect(logs.filter((line) => line.includes('customer:ada'))).toHaveLength(1);
  });
});

import { afterAll, beforeAll, beforeEach, describe, expect, it } from '@jest/globals';
import { once } from 'node:events';
import { get, type IncomingMessage, type ServerResponse } from 'node:http';
import { Readable } from 'node:stream';
import { Controller, Get, Res, Sse, StreamableFile, type INestApplication, type Type } from '@nestjs/common';
import { Test } from '@nestjs/testing';
import { from, map, Observable, of } from 'rxjs';
import { connectRedis, DistributedLockModule, LockManager, WithLock } from 'nestjs-fenced-lock';
import { deferred, type Deferred } from './deferred.js';
import { testRedis, type TestRedis } from './redis.js';

let end: Deferred<void>;

/** A body whose second part waits until the test ends it. */
export async function* body(): AsyncGenerator<string> {
  yield 'first,';
  await end.promise;
  yield 'last';
}

const file = (): StreamableFile => new StreamableFile(Readable.from(body(), { objectMode: false }));

@Controller()
export class Reports {
  @Get('file')
  @WithLock('report')
  async file(): Promise<StreamableFile> {
    return file();
  }

  @WithLock('report')
  @Get('file-in-observable')
  fileInObservable(): Observable<StreamableFile> {
    return of(file());
  }

  @Get('file-in-promised-observable')
  @WithLock('report')
  async fileInPromisedObservable(): Promise<Observable<StreamableFile>> {
    return of(file());
  }

  @Get('response')
  @WithLock('report')
  async response(@Res() response: ServerResponse & { send(body: Readable): void }): Promise<void> {
    const source = Readable.from(body());
    if ('raw' in response) return response.send(source);
    source.on('error', () => response.destroy()).pipe(response);
  }

  @Sse('events')
  @WithLock('report')
  events(): Observable<{ data: string }> {
    return new Observable<string>((subscriber) => {
      void (async () => {
        for await (const part of body()) subscriber.next(`${part} ${LockManager.current()?.key}`);
        subscriber.complete();
      })().catch((error: unknown) => subscriber.error(error));
    }).pipe(map((data) => ({ data })));
  }

  @Sse('events-in-promise')
  @WithLock('report')
  async eventsInPromise(): Promise<Observable<{ data: string }>> {
    return from(body()).pipe(map((data) => ({ data })));
  }
}

export const REPORTS = [
  'file',
  'file-in-observable',
  'file-in-promised-observable',
  'response',
  'events',
  'events-in-promise',
] as const;

/**
 * Tests that each of the routes, which send `body()` with `@WithLock('report')`, holds the lock until its response has
 * ended.
 */
export function describeStreamedResponses(adapter: () => object, controller: Type, paths: readonly string[]): void {
  let redis: TestRedis;
  let elsewhere: LockManager;
  let app: INestApplication;
  let url: string;

  beforeAll(async () => {
    redis = await testRedis();
    elsewhere = new LockManager(await connectRedis({ nodes: [redis.url], ttlMs: 30_000, log: () => undefined }));
    const testModule = await Test.createTestingModule({
      imports: [DistributedLockModule.forRoot({ nodes: [redis.url] })],
      controllers: [controller],
    }).compile();
    app = testModule.createNestApplication(adapter() as never, { logger: false });
    await app.listen(0, '127.0.0.1');
    url = await app.getUrl();
  });

  afterAll(async () => {
    await Promise.all([app.close(), elsewhere.shutdown()]);
    await redis.stop();
  });

  beforeEach(() => {
    end = deferred();
    end.promise.catch(() => undefined);
  });

  /** Returns when the first part of the body has arrived. */
  async function open(path: string): Promise<{ readonly rest: Promise<string>; disconnect(): void }> {
    const request = get(`${url}/${path}`);
    const [response] = (await once(request, 'response')) as [IncomingMessage];
    expect(response.statusCode).toBe(200);
    const parts = response.setEncoding('utf8')[Symbol.asyncIterator]() as AsyncIterator<string, undefined>;
    let text = '';
    const readUntil = async (part: string): Promise<string> => {
      while (!text.includes(part)) {
        const { done, value } = await parts.next();
        if (done) throw new Error(`The response ended after ${JSON.stringify(text)}.`);
        text += value;
      }
      return text;
    };
    await readUntil('first');
    const rest = readUntil('last');
    rest.catch(() => undefined);
    return { rest, disconnect: () => void request.destroy() };
  }

  const untilFree = async (): Promise<void> => {
    const lock = await elsewhere.acquire('report', { wait: '30s' });
    await lock.release();
  };

  describe.each(paths)('%s', (path) => {
    it('holds the lock until the response has been sent', async () => {
      const response = await open(path);
      const second = await fetch(`${url}/${path}`);
      expect([second.status, await second.json()]).toMatchObject([409, { error: 'Conflict' }]);

      end.resolve();
      await response.rest;
      await untilFree();
    });

    it('releases the lock when the client disconnects', async () => {
      const response = await open(path);
      response.disconnect();
      await untilFree();
      end.resolve();
    });

    it('releases the lock when the body fails', async () => {
      const response = await open(path);
      end.reject(new Error('the database is gone'));
      await expect(response.rest).rejects.toThrow(/^aborted$|^The response ended/);
      await untilFree();
    });
  });
}

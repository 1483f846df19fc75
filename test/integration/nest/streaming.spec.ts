import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import {
  Controller,
  Get,
  Injectable,
  Req,
  Res,
  Sse,
  StreamableFile,
  UseInterceptors,
  type CallHandler,
  type ExecutionContext,
  type INestApplication,
  type NestInterceptor,
} from '@nestjs/common';
import { ExpressAdapter } from '@nestjs/platform-express';
import { FastifyAdapter } from '@nestjs/platform-fastify';
import { Test } from '@nestjs/testing';
import { once } from 'node:events';
import { get, type IncomingMessage, type ServerResponse } from 'node:http';
import { connect, type AddressInfo } from 'node:net';
import { PassThrough } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { from, lastValueFrom, mergeMap, Observable, of } from 'rxjs';
import { DistributedLockModule, LockManager, MemoryStore, WithLock } from 'nestjs-fenced-lock';
import { withLocks } from 'nestjs-fenced-lock/testing';
import { deferred } from './deferred.js';
import { describeStreamedResponses, REPORTS, Reports } from './streamed-responses.js';

const store = new MemoryStore();
const elsewhere = new LockManager(store);

/** A download that never ends. */
function endlessFile(): StreamableFile {
  const source = new PassThrough();
  source.write('first');
  return new StreamableFile(source);
}

@Injectable()
class AddIsLocked implements NestInterceptor {
  intercept(_context: ExecutionContext, next: CallHandler): Observable<unknown> {
    return next.handle().pipe(mergeMap(async () => ({ isLocked: await elsewhere.isLocked('plain') })));
  }
}

const purchases: string[] = [];

@Controller()
class Shop {
  @Get('plain')
  @WithLock('plain')
  @UseInterceptors(AddIsLocked)
  async plain(): Promise<string> {
    return 'text';
  }

  @Get('slow')
  @WithLock('slow', { streamTimeout: '50ms' })
  async slow(): Promise<StreamableFile> {
    return endlessFile();
  }

  @Get('slow/awaited')
  @WithLock('slow', { streamTimeout: '50ms' })
  async slowAndAwaited(@Res() response: ServerResponse | { raw: ServerResponse }): Promise<void> {
    await pipeline(endlessFile().getStream(), 'raw' in response ? response.raw : response).catch(() => undefined);
  }

  @Get('slow/called')
  async slowAndCalled(): Promise<StreamableFile> {
    return this.slow();
  }

  @Sse('busy')
  @WithLock('busy', { wait: '50ms' })
  busy(): Observable<{ data: string }> {
    return of({ data: 'event' });
  }

  @Sse('skipped')
  @WithLock('busy', { onBusy: 'skip' })
  skipped(): Observable<{ data: string }> {
    return of({ data: 'event' });
  }

  @Get('lost')
  @WithLock('lost', { ttl: '3s' })
  async lost(): Promise<StreamableFile> {
    return endlessFile();
  }

  @Get('purchase')
  @WithLock('ticket', { wait: '60s' })
  async purchase(): Promise<string> {
    purchases.push('purchase');
    return 'sold';
  }

  @Get('purchase-in-observable')
  @WithLock('ticket', { wait: '60s' })
  purchaseInObservable(): Observable<string> {
    return from(this.purchaseWithoutLock());
  }

  private async purchaseWithoutLock(): Promise<string> {
    purchases.push('purchase-in-observable');
    return 'sold';
  }

  @Get('listeners/locked')
  @WithLock('listeners')
  async listenersWithLock(@Req() request: IncomingMessage | { raw: IncomingMessage }): Promise<number[]> {
    return this.listeners(request);
  }

  @Get('listeners/unlocked')
  listeners(@Req() request: IncomingMessage | { raw: IncomingMessage }): number[] {
    const { socket } = 'raw' in request ? request.raw : request;
    return [socket.listenerCount('close'), socket.listenerCount('error')];
  }

  private readonly slowRequest = deferred();

  @Get('first-of-connection')
  async firstOfConnection(): Promise<void> {
    await this.slowRequest.promise;
  }

  @Get('second-of-connection')
  @WithLock('second-of-connection')
  async secondOfConnection(): Promise<StreamableFile> {
    return endlessFile();
  }
}

@Controller('reports')
class BaseReports {
  @Get('file')
  @WithLock('inherited')
  async file(..._args: unknown[]): Promise<unknown> {
    return 'of the base class';
  }

  @Get('arguments')
  @WithLock('inherited')
  async countArguments(...args: unknown[]): Promise<number> {
    return args.length;
  }
}

@Controller('other-reports')
class OtherReports extends BaseReports {
  @Get('file')
  override async file(@Res() response?: ServerResponse & { send(body: string): void }): Promise<void> {
    setImmediate(() => response?.send('of the subclass'));
  }

  @Get('arguments')
  override async countArguments(...args: unknown[]): Promise<number> {
    return args.length;
  }
}

@Injectable()
class Exports {
  @WithLock('export')
  async rows(): Promise<AsyncIterable<string>> {
    return new PassThrough();
  }

  @WithLock('export')
  rowsInObservable(): Observable<AsyncIterable<string>> {
    return of(new PassThrough());
  }
}

describe.each([
  ['Express', () => new ExpressAdapter()],
  ['Fastify', () => new FastifyAdapter()],
] as const)('a streamed response on %s', (_, adapter) => {
  describeStreamedResponses(adapter, Reports, REPORTS);
});

describe.each([
  ['Express', () => new ExpressAdapter()],
  ['Fastify', () => new FastifyAdapter()],
] as const)('the lock of a request on %s', (_, adapter) => {
  const errors: unknown[] = [];
  let app: INestApplication;
  let url: string;

  beforeAll(async () => {
    const testModule = await Test.createTestingModule({
      imports: [DistributedLockModule.forRoot({ store })],
      controllers: [Shop, BaseReports, OtherReports],
      providers: [Exports],
    }).compile();
    const ignore = (): void => undefined;
    const logger = { log: ignore, warn: ignore, error: (...error: unknown[]) => errors.push(error) };
    app = testModule.createNestApplication(adapter() as never, { logger });
    await app.listen(0, '127.0.0.1');
    url = await app.getUrl();
  });

  afterAll(() => app.close());

  const untilFree = async (key: string): Promise<void> => {
    const lock = await elsewhere.acquire(key, { wait: '30s' });
    await lock.release();
  };

  it('is released after the interceptors, and before the response, if the handler returns a plain value', async () => {
    expect(await (await fetch(`${url}/plain`)).json()).toEqual({ isLocked: true });
    expect(await elsewhere.isLocked('plain')).toBe(false);
  });

  it.each(['slow', 'slow/awaited'])(
    'is released after streamTimeout, and the connection is closed (%s)',
    async (path) => {
      const response = await fetch(`${url}/${path}`);
      await expect(response.text()).rejects.toThrow('terminated');
      await untilFree('slow');
    },
  );

  it('closes the connection when it is lost', async () => {
    const response = await fetch(`${url}/lost`);
    await store.forceRelease('lost');
    await expect(response.text()).rejects.toThrow('terminated');
  });

  it.each(['purchase', 'purchase-in-observable'])(
    'is not acquired for a client that has disconnected while it waited (%s)',
    async (path) => {
      purchases.length = 0;
      errors.length = 0;
      await using lock = await elsewhere.acquire('ticket');
      const manager = app.get(LockManager);
      const request = async () => {
        const isWaiting = new Promise<void>((resolve) => {
          const stop = manager.on('waiting', () => resolve(stop()));
        });
        const sent = get(`${url}/${path}`).on('error', () => undefined);
        await isWaiting;
        return sent;
      };
      const clients = [await request(), await request(), await request()];
      const response = once(clients[2]!, 'response') as Promise<[IncomingMessage]>;
      for (const client of clients.slice(0, 2)) {
        const closed = new Promise((resolve) => client.once('close', resolve));
        client.destroy();
        await closed;
      }
      await lock.release();
      const [{ statusCode }] = await response;

      await untilFree('ticket');
      // Nest 10 logs the download that the previous test has aborted.
      const ownErrors = errors.filter((error) => !String(error).includes('StreamableFile'));
      expect({ statusCode, purchases, errors: ownErrors }).toEqual({ statusCode: 200, purchases: [path], errors: [] });
    },
  );

  it('makes an event stream respond with 409, or without events, if the key is busy', async () => {
    await using _ = await elsewhere.acquire('busy');
    expect((await fetch(`${url}/busy`)).status).toBe(409);
    expect((await (await fetch(`${url}/skipped`)).text()).trim()).toBe('');
  });

  it('adds no listeners to a connection if the handler neither waits nor streams', async () => {
    const listeners = async (path: string): Promise<unknown> => (await fetch(`${url}/listeners/${path}`)).json();
    expect(await listeners('locked')).toEqual(await listeners('unlocked'));
  });

  it('is released when the connection closes while an earlier request on it still runs', async () => {
    const { port } = app.getHttpServer().address() as AddressInfo;
    const granted = new Promise((resolve) => app.get(LockManager).on('granted', resolve));
    const connection = connect(port, '127.0.0.1');
    const request = (path: string): string => `GET /${path} HTTP/1.1\r\nHost: localhost\r\n\r\n`;
    connection.write(request('first-of-connection') + request('second-of-connection'));
    await granted;
    connection.destroy();
    await untilFree('second-of-connection');
  });

  it("can't protect a stream that a provider returns, and the error says what to do", async () => {
    const advice = /returned a stream, .* put @WithLock on the route/;
    await expect(app.get(Exports).rows()).rejects.toThrow(advice);
    await expect(lastValueFrom(app.get(Exports).rowsInObservable())).rejects.toThrow(advice);
  });

  it("can't protect the stream of a locked handler that another handler calls", async () => {
    errors.length = 0;
    expect((await fetch(`${url}/slow/called`)).status).toBe(500);
    expect(String(errors)).toMatch(
      /Shop\.slow returned a stream, but its lock .* because Nest did not call the method itself/,
    );
  });

  it('does not change a handler that overrides a locked one', async () => {
    const text = async (path: string): Promise<string> => (await fetch(`${url}/${path}`)).text();
    expect(await text('reports/file')).toBe('of the base class');
    expect(await text('other-reports/file')).toBe('of the subclass');
    expect([await text('reports/arguments'), await text('other-reports/arguments')]).toEqual(['0', '0']);
  });

  it('allows a unit test to call a handler that streams', async () => {
    await expect(withLocks(new Shop()).lost()).resolves.toBeInstanceOf(StreamableFile);
  });
});

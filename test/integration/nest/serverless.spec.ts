import { afterEach, describe, expect, it } from '@jest/globals';
import { Controller, Get, Res, StreamableFile, type INestApplication } from '@nestjs/common';
import { ExpressAdapter } from '@nestjs/platform-express';
import { FastifyAdapter } from '@nestjs/platform-fastify';
import { Test } from '@nestjs/testing';
import { DistributedLockModule, LockManager, MemoryStore, WithLock } from 'nestjs-fenced-lock';
import { once } from 'node:events';
import { IncomingMessage, ServerResponse } from 'node:http';
import { until } from './route-application.js';

const webhook = { failure: undefined as string | undefined, bookings: 0 };

@Controller()
class Routes {
  @Get('webhook')
  @WithLock('webhook', { once: 'event', rememberFor: '1d' })
  async receive(@Res() response: any): Promise<void> {
    if (webhook.failure === 'throws') throw new Error('The database is down.');
    if (webhook.failure === undefined) webhook.bookings++;
    response.status(webhook.failure ? 503 : 200).send();
  }

  @Get('wait')
  @WithLock('wait', { wait: '5s' })
  async wait(): Promise<string> {
    return 'waited';
  }

  @Get('file')
  @WithLock('file')
  async file(): Promise<StreamableFile> {
    return new StreamableFile(Buffer.from('content'));
  }

  @Get('later')
  @WithLock('later')
  async later(@Res() response: any): Promise<void> {
    setImmediate(() => response.send('sent'));
  }

  @Get('endless')
  @WithLock('endless', { streamTimeout: '20ms' })
  async endless(@Res() response: any): Promise<void> {
    (response.raw ?? response).write('never ends');
  }
}

/** As in the adapters for AWS Lambda, the version is text, the sockets have no events, and `req` is a stand-in. */
function invoke(listener: (request: unknown, response: unknown) => void, url: string): ServerResponse {
  const nothing = (): void => {};
  const request = new IncomingMessage({ readable: true, destroy: nothing } as never);
  Object.assign(request, { method: 'GET', url, complete: true, httpVersion: '1.1', httpVersionMajor: '1' });
  const response = new ServerResponse({ method: 'GET' } as never);
  const write = (...args: unknown[]): boolean => {
    (args.find((each) => typeof each === 'function') as (() => void) | undefined)?.();
    return true;
  };
  const ignored = { on: nothing, removeListener: nothing, destroy: nothing, cork: nothing, uncork: nothing };
  response.assignSocket({ ...ignored, _writableState: {}, writable: true, write } as never);
  listener(request, response);
  return response;
}

describe.each(['Express', 'Fastify'])('Behind a serverless adapter for %s', (platform) => {
  let app: INestApplication;
  afterEach(() => app.close());

  async function start() {
    const imports = [DistributedLockModule.forRoot({ store: new MemoryStore() })];
    const module = await Test.createTestingModule({ imports, controllers: [Routes] }).compile();
    const adapter = platform === 'Express' ? new ExpressAdapter() : new FastifyAdapter();
    app = module.createNestApplication(adapter as never, { logger: false });
    await app.init();
    const instance = app.getHttpAdapter().getInstance();
    await instance.ready?.();
    const locks = app.get(LockManager);
    const released: string[] = [];
    locks.on('released', ({ key }) => void released.push(key));
    const send = (url: string): ServerResponse => invoke(instance.routing ?? instance, url);
    const statusOf = async (url: string): Promise<number> => {
      const response = send(url);
      await once(response, 'finish');
      await until(async () => !(await locks.isLocked(url.slice(1))));
      return response.statusCode;
    };
    return { send, statusOf, released };
  }

  it.each([
    ['answers', 503],
    ['throws', 500],
  ])('a webhook that %s with an error sends its status, and runs again', async (failure, status) => {
    const { statusOf } = await start();
    Object.assign(webhook, { failure, bookings: 0 });
    expect(await statusOf('/webhook')).toBe(status);
    webhook.failure = undefined;
    expect([await statusOf('/webhook'), await statusOf('/webhook'), webhook.bookings]).toEqual([200, 200, 1]);
  });

  it.each(['wait', 'file', 'later'])('the route %s answers, and releases its key', async (route) => {
    const { statusOf, released } = await start();
    expect(await statusOf(`/${route}`)).toBe(200);
    await until(() => released.includes(route));
  });

  it('`streamTimeout` releases the key of a response that never ends', async () => {
    const { send, released } = await start();
    const response = send('/endless');
    await until(() => released.includes('endless'));
    expect(response.destroyed).toBe(true);
  });
});

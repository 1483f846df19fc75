import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { Controller, Get, Inject, Injectable, Res, type INestApplication } from '@nestjs/common';
import { FastifyAdapter } from '@nestjs/platform-fastify';
import { Test } from '@nestjs/testing';
import { once } from 'node:events';
import { get, type IncomingMessage, type ServerResponse } from 'node:http';
import { PassThrough } from 'node:stream';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { DistributedLockModule, LockManager, MemoryStore, WithLock } from 'nestjs-fenced-lock';
import { deferred } from './deferred.js';

interface Reply extends PromiseLike<void> {
  readonly raw: ServerResponse;
  send(body: unknown): Reply;
}

function sendEndlessFile(reply: Reply): Reply {
  const source = new PassThrough();
  source.write('first');
  return reply.send(source);
}

const unlocked = { closed: deferred(), hasContinued: false };
const refused = { hasRun: false };
const late = { hasBegun: deferred(), file: new PassThrough() };

@Injectable()
class Exporter {
  @WithLock('service')
  async send(reply: Reply): Promise<void> {
    await sendEndlessFile(reply);
  }
}

@Controller()
class Exports {
  constructor(
    @Inject(Exporter) private readonly exporter: Exporter,
    @Inject(LockManager) private readonly locks: LockManager,
  ) {}

  @Get('route')
  @WithLock('route')
  async route(@Res() reply: Reply): Promise<void> {
    return sendEndlessFile(reply);
  }

  @Get('service')
  service(@Res() reply: Reply): Promise<void> {
    return this.exporter.send(reply);
  }

  @Get('callback')
  async callback(@Res() reply: Reply): Promise<void> {
    await this.locks.withLock('callback', () => sendEndlessFile(reply));
  }

  @Get('refused')
  refused(): void {
    refused.hasRun = true;
  }

  @Get('late')
  async late(@Res() reply: Reply): Promise<void> {
    await this.locks.withLock('late', () => {
      late.hasBegun.resolve();
      return reply;
    });
    reply.send(late.file);
  }

  @Get('unlocked')
  async unlocked(@Res() reply: Reply): Promise<void> {
    reply.raw.once('close', () => unlocked.closed.resolve());
    await sendEndlessFile(reply);
    unlocked.hasContinued = true;
  }
}

/**
 * Lets each version of Fastify ignore a disconnect, as 5.12.10 does. No reply of these tests ends in another way.
 * Returns a function that undoes this.
 */
function ignoreDisconnects(fastify: object): () => void {
  const key = Object.getOwnPropertySymbols(fastify).find(({ description }) => description === 'fastify.Reply')!;
  const { prototype } = Reflect.get(fastify, key).parent;
  const original: unknown = prototype.then;
  // If test files share their modules, the package has patched the method already, and does that only once.
  const isPatched = String(original).includes('skipRemainingSteps');
  if (!isPatched) Reflect.set(prototype, 'then', () => undefined);
  return () => void Reflect.set(prototype, 'then', original);
}

describe('When a client of Fastify disconnects', () => {
  let app: INestApplication;
  let restoreFastify: () => void;

  beforeAll(async () => {
    const testModule = await Test.createTestingModule({
      imports: [DistributedLockModule.forRoot({ store: new MemoryStore() })],
      controllers: [Exports],
      providers: [Exporter],
    }).compile();
    const adapter = new FastifyAdapter();
    restoreFastify = ignoreDisconnects(adapter.getInstance());
    adapter.getInstance().addHook('preHandler', async ({ url }, reply) => {
      if (url === '/refused') await app.get(LockManager).withLock('hook', () => sendEndlessFile(reply as never));
    });
    app = testModule.createNestApplication(adapter as never, { logger: false });
    await app.listen(0, '127.0.0.1');
  });
  afterAll(() => app.close().finally(restoreFastify));

  async function startDownload(path: string): Promise<() => void> {
    const request = get(`${await app.getUrl()}/${path}`);
    const [response] = (await once(request, 'response')) as [IncomingMessage];
    response.on('error', () => undefined);
    return () => void request.destroy();
  }

  it.each(['route', 'service', 'callback'])('a locked %s that awaits the reply releases its key', async (path) => {
    const locks = app.get(LockManager);
    const disconnect = await startDownload(path);
    expect(await locks.isLocked(path)).toBe(true);
    disconnect();
    await locks.withLock(path, { wait: '20s' }, () => undefined);
  });

  it('a locked hook that has refused the request releases its key, and the handler does not run', async () => {
    (await startDownload('refused'))();
    await app.get(LockManager).withLock('hook', { wait: '20s' }, () => nextTurn());
    expect(refused.hasRun).toBe(false);
  });

  it('Fastify still closes a stream that is sent after the locked wait', async () => {
    const request = get(`${await app.getUrl()}/late`).on('error', () => undefined);
    await late.hasBegun.promise;
    request.destroy();
    await once(late.file, 'close');
  });

  it('code without a lock waits as Fastify wants it to', async () => {
    (await startDownload('unlocked'))();
    await unlocked.closed.promise;
    await nextTurn();
    expect(unlocked.hasContinued).toBe(false);
  });
});

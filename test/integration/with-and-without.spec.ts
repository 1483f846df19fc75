import { describe, expect, it } from '@jest/globals';
import { once } from 'node:events';
import { get } from 'node:http';
import { setTimeout as sleep } from 'node:timers/promises';
import { Catch, Controller, Get, Injectable, RequestTimeoutException, Res } from '@nestjs/common';
import type { ArgumentsHost, CallHandler, ExecutionContext } from '@nestjs/common';
import { APP_FILTER, BaseExceptionFilter } from '@nestjs/core';
import { ClientProxyFactory, MessagePattern, Transport } from '@nestjs/microservices';
import { ExpressAdapter } from '@nestjs/platform-express';
import { FastifyAdapter } from '@nestjs/platform-fastify';
import { Test } from '@nestjs/testing';
import { DistributedLockModule, FencingToken, LockManager, MemoryStore, WithLock } from 'nestjs-fenced-lock';
import { withLocks } from 'nestjs-fenced-lock/testing';
import { firstValueFrom, throwError, timeout } from 'rxjs';
import { eventually } from '../support/eventually.js';
import { freePort } from '../support/free-port.js';
import { onTestFinished } from '../support/on-test-finished.js';
import { deferred } from './nest/deferred.js';

const ADAPTERS = [
  ['Express', () => new ExpressAdapter()],
  ['Fastify', () => new FastifyAdapter()],
] as const;

const lockModule = () => DistributedLockModule.forRoot({ store: new MemoryStore() });

function statusOf(url: string): Promise<number | string | undefined> {
  return new Promise((resolve) => {
    const request = get(url, { agent: false }, (response) => resolve(response.resume().statusCode));
    request.on('error', (error: NodeJS.ErrnoException) => resolve(error.code));
  });
}

/** Closes an application while two requests are open, and returns what its code and its clients see. */
async function observeShutdown(adapter: ExpressAdapter | FastifyAdapter, isLocked: boolean) {
  const lock = (key: string): MethodDecorator => (isLocked ? (WithLock(key) as MethodDecorator) : () => undefined);
  const events: string[] = [];
  const [hookStarted, hookMayEnd, workMayEnd] = [deferred(), deferred(), deferred()];

  @Injectable()
  class Payments {
    @lock('service')
    async pay(): Promise<void> {
      events.push('started');
      await workMayEnd.promise;
      LockManager.current()?.assertHeld();
      await this.book();
    }

    @lock('nested')
    async book(): Promise<void> {}

    async onModuleDestroy(): Promise<void> {
      events.push('onModuleDestroy');
      hookStarted.resolve();
      await hookMayEnd.promise;
    }

    onApplicationShutdown(): void {
      events.push('onApplicationShutdown');
    }
  }

  @Controller()
  class Routes {
    constructor(private readonly payments: Payments) {}

    @Get('handler')
    @lock('handler')
    async handler(): Promise<void> {
      events.push('started');
      await workMayEnd.promise;
    }

    @Get('service')
    service(): Promise<void> {
      return this.payments.pay();
    }

    @Get('ping')
    ping(): void {}
  }

  const imports = isLocked ? [lockModule()] : [];
  const module = await Test.createTestingModule({ imports, controllers: [Routes], providers: [Payments] }).compile();
  const app = module.createNestApplication(adapter, { logger: false });
  await app.listen(0, '127.0.0.1');
  const url = await app.getUrl();
  const statuses = Promise.all([statusOf(`${url}/handler`), statusOf(`${url}/service`)]);
  await eventually(() => expect(events).toHaveLength(2));
  const closed = app.close();
  await hookStarted.promise;
  const duringHook = await statusOf(`${url}/ping`);
  const server = app.getHttpServer();
  hookMayEnd.resolve();
  await eventually(() => expect(server.listening).toBe(false));
  workMayEnd.resolve();
  await closed;
  const { name, length, constructor } = Payments.prototype.pay;
  return { statuses: await statuses, duringHook, events, method: [name, length, constructor.name] };
}

describe('An application with locks on free keys', () => {
  it.concurrent.each(ADAPTERS)('closes as it does without them, on %s', async (_, adapter) => {
    const plain = await observeShutdown(adapter(), false);
    expect(plain).toMatchObject({ statuses: [200, 200], duringHook: 200 });
    expect(await observeShutdown(adapter(), true)).toEqual(plain);
  });
});

describe('The result of a locked method', () => {
  it.each(ADAPTERS)(
    'decides whether its work is done, although an interceptor has answered 408, on %s',
    async (_, adapter) => {
      const mayEnd = deferred();
      @Controller()
      class Routes {
        @Get('plain')
        @WithLock('plain', { once: 'charge' })
        async plain(): Promise<void> {
          await mayEnd.promise;
        }

        @Get('passthrough')
        @WithLock('passthrough', { once: 'charge' })
        async passthrough(@Res({ passthrough: true }) _response: unknown): Promise<void> {
          await mayEnd.promise;
        }
      }
      const module = await Test.createTestingModule({ imports: [lockModule()], controllers: [Routes] }).compile();
      const app = module.createNestApplication(adapter(), { logger: false });
      onTestFinished(() => app.close());
      const expire = () => throwError(() => new RequestTimeoutException());
      const intercept = (_context: ExecutionContext, next: CallHandler) =>
        next.handle().pipe(timeout({ first: 20, with: expire }));
      await app.useGlobalInterceptors({ intercept }).listen(0, '127.0.0.1');
      const keys = ['plain', 'passthrough'];
      for (const key of keys) expect(await statusOf(`${await app.getUrl()}/${key}`)).toBe(408);
      mayEnd.resolve();
      for (const key of keys)
        await eventually(async () => expect(await app.get(LockManager).isDone(key, 'charge')).toBe(true));
    },
  );

  it('reaches the filter for all exceptions if a message handler loses its lock', async () => {
    const reported: string[] = [];
    @Catch()
    class Monitoring extends BaseExceptionFilter {
      override catch(error: Error, host: ArgumentsHost) {
        reported.push(`${host.getType()} ${error.name}`);
        return throwError(() => error.message);
      }
    }
    @Controller()
    class Messages {
      @MessagePattern('lose')
      @WithLock('secret-key', { ttl: '500ms', autoRenew: false })
      async lose(): Promise<void> {
        const { signal } = LockManager.current()!;
        if (!signal.aborted) await once(signal, 'abort');
      }
    }
    const providers = [{ provide: APP_FILTER, useClass: Monitoring }];
    const module = await Test.createTestingModule({
      imports: [lockModule()],
      controllers: [Messages],
      providers,
    }).compile();
    const app = module.createNestApplication({ logger: false });
    const tcp = { transport: Transport.TCP, options: { host: '127.0.0.1', port: await freePort() } } as const;
    app.connectMicroservice(tcp, { inheritAppConfig: true });
    await (await app.startAllMicroservices()).init();
    const client = ClientProxyFactory.create(tcp);
    onTestFinished(() => Promise.all([client.close(), app.close()]));
    await expect(firstValueFrom(client.send('lose', {}))).rejects.toBe('Internal server error');
    expect(reported).toEqual(['rpc LockLostError']);
  });

  it('goes to the callback that Bull passes to a processor with a lock parameter', async () => {
    const Process =
      (): MethodDecorator =>
      (_target, _name, { value }) =>
        Reflect.defineMetadata('bull:module_queue_process', {}, value as object);
    class Bills {
      @Process()
      @WithLock('bill')
      async bill(_job: object, @FencingToken() token: unknown): Promise<unknown> {
        await sleep(1);
        return token;
      }
    }
    const bills = withLocks(new Bills());
    const outcomes: unknown[][] = [];
    await Promise.all([1, 2].map(() => bills.bill({}, (...outcome: unknown[]) => outcomes.push(outcome))));
    expect(outcomes).toEqual([[expect.objectContaining({ name: 'LockBusyError' })], [null, expect.any(Number)]]);
  });
});

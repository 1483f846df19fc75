import { afterEach, describe, expect, it } from '@jest/globals';
import {
  Catch,
  Controller,
  Get,
  HttpException,
  Injectable,
  Module,
  UseGuards,
  type ArgumentsHost,
  type INestApplication,
  type Type,
} from '@nestjs/common';
import { APP_FILTER, BaseExceptionFilter } from '@nestjs/core';
import { ExpressAdapter } from '@nestjs/platform-express';
import { FastifyAdapter } from '@nestjs/platform-fastify';
import { Test } from '@nestjs/testing';
import {
  DistributedLockModule,
  LockBusyError,
  LockExceptionFilter,
  LockLostError,
  LockManager,
  LockUnavailableError,
  MemoryStore,
  StaleTokenError,
  WithLock,
  type Lock,
} from 'nestjs-fenced-lock';

const KEY = 'secret-key';
let seen: any[] = [];

@Injectable()
class Locked {
  @WithLock(KEY)
  async canActivate(): Promise<boolean> {
    return true;
  }
}

@Controller()
class Routes {
  constructor(private readonly locked: Locked) {}

  @Get('handler')
  @WithLock(KEY)
  async handler(): Promise<void> {}

  @Get('service')
  service(): Promise<boolean> {
    return this.locked.canActivate();
  }

  @Get('guard')
  @UseGuards(Locked)
  guard(): void {}

  @Get('stale')
  stale(): void {
    throw new StaleTokenError(KEY, 1);
  }

  @Get('outage')
  outage(): void {
    throw new LockUnavailableError(KEY, [{ node: 'secret-node', reason: 'timeout' }]);
  }

  @Get('lost')
  lost(): void {
    throw new LockLostError({ key: KEY, fencingToken: 1 }, 'expired', 'secret-result');
  }
}

@Catch()
class Echo {
  catch(error: Error, host: ArgumentsHost): void {
    seen.push(error);
    const status = error instanceof HttpException ? error.getStatus() : 500;
    host
      .switchToHttp()
      .getResponse()
      .status(status)
      .send({ ...error, message: error.message, stack: error.stack });
  }
}

@Catch()
class Monitoring extends BaseExceptionFilter {
  override catch(error: unknown, host: ArgumentsHost): void {
    seen.push(error);
    super.catch(error, host);
  }
}

@Catch(HttpException)
class HttpOnly extends Echo {}

@Catch(LockBusyError)
class BusyOnly extends Echo {}

describe.each<[string, Type]>([
  ['Express', ExpressAdapter],
  ['Fastify', FastifyAdapter],
])('Exception filters on %s', (_, Adapter) => {
  let app: INestApplication;
  let lock: Lock;

  afterEach(async () => {
    await lock.release();
    await app.close();
  });

  async function start(place: string, filters: Type[], ...instances: LockExceptionFilter[]): Promise<void> {
    seen = [];
    const at = (here: string) => (here === place ? filters.map((useClass) => ({ provide: APP_FILTER, useClass })) : []);
    @Module({ providers: at('a later module') })
    class Later {}
    const module = await Test.createTestingModule({
      imports: [DistributedLockModule.forRoot({ store: new MemoryStore() }), Later],
      controllers: [Routes],
      providers: [Locked, ...at('the root module')],
    }).compile();
    app = module.createNestApplication(new Adapter(), { logger: false });
    if (place === 'main.ts')
      app.useGlobalFilters(...filters.map((Filter) => new Filter(app.getHttpAdapter())), ...instances);
    await app.listen(0, '127.0.0.1');
    lock = await app.get(LockManager).acquire(KEY);
  }

  const get = async (path: string) => fetch(`${await app.getUrl()}/${path}`);

  async function expectSafeResponses(): Promise<void> {
    const expected = {
      handler: [409, '1'],
      service: [409, '1'],
      guard: [409, '1'],
      stale: [409, null],
      outage: [503, '1'],
      lost: [500, null],
    };
    for (const [path, values] of Object.entries(expected)) {
      const response = await get(path);
      expect([path, response.status, response.headers.get('retry-after')]).toEqual([path, ...values]);
      expect(JSON.stringify(await response.json())).not.toMatch(/secret|\(pid/);
    }
  }

  describe.each(['the root module', 'a later module', 'main.ts'])('in %s', (place) => {
    it.each<[string, Type]>([
      ['echoes errors', Echo],
      ['extends BaseExceptionFilter', Monitoring],
    ])('a catch-all filter that %s gets safe errors with their class and fields', async (_name, filter) => {
      await start(place, [filter]);
      await expectSafeResponses();
      expect(seen.map((error) => error instanceof LockBusyError)).toEqual([true, true, true, false, false, false]);
      expect([seen[0].key, seen[0].code, seen[5].result]).toEqual([KEY, 'LOCK_BUSY', 'secret-result']);
      expect(seen[5] instanceof HttpException).toBe(false);
      expect(seen[5].cause.fullMessage).toContain(KEY);
    });

    it('@Catch(LockBusyError) gets the original error, and @Catch(HttpException) the other conflicts', async () => {
      await start(place, [BusyOnly, HttpOnly]);
      for (const path of ['service', 'stale', 'lost']) await (await get(path)).text();
      expect(seen.map(({ code, stack }) => [code, stack.includes(KEY)])).toEqual([
        ['LOCK_BUSY', true],
        ['STALE_TOKEN', false],
      ]);
    });
  });

  it('new LockExceptionFilter() responds without an adapter', async () => {
    await start('main.ts', [Echo], new LockExceptionFilter());
    await expectSafeResponses();
    expect(seen).toEqual([]);
  });
});

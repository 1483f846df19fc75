import { afterAll, beforeAll, beforeEach, describe, expect, it } from '@jest/globals';
import type { ServerResponse } from 'node:http';
import {
  Body,
  Controller,
  Get,
  Headers,
  Injectable,
  Param,
  ParseIntPipe,
  Post,
  Query,
  Req,
  Res,
  SetMetadata,
  UseGuards,
  UseInterceptors,
  ValidationPipe,
  type CallHandler,
  type CanActivate,
  type ExecutionContext,
  type INestApplication,
  type NestInterceptor,
} from '@nestjs/common';
import { Reflector } from '@nestjs/core';
import { ExpressAdapter } from '@nestjs/platform-express';
import { FastifyAdapter } from '@nestjs/platform-fastify';
import { ApiOperation, ApiProperty, DocumentBuilder, SwaggerModule } from '@nestjs/swagger';
import { Test } from '@nestjs/testing';
import { IsString } from 'class-validator';
import { map, Observable, of } from 'rxjs';
import {
  CurrentLock,
  DistributedLockModule,
  FencingToken,
  Lock,
  LockLostError,
  LockManager,
  LockUnavailableError,
  MemoryStore,
  StaleTokenError,
  WithLock,
} from 'nestjs-fenced-lock';

class Purchase {
  @ApiProperty()
  @IsString()
  buyer!: string;
}

@Injectable()
class RoleGuard implements CanActivate {
  constructor(private readonly reflector: Reflector) {}
  canActivate(context: ExecutionContext): boolean {
    return this.reflector.get<string>('role', context.getHandler()) !== 'nobody';
  }
}

@Injectable()
class Envelope implements NestInterceptor {
  intercept(_context: ExecutionContext, next: CallHandler): Observable<unknown> {
    return next.handle().pipe(map((data: unknown) => ({ data })));
  }
}

/** What it loads is not what the client sent. */
class LoadUserPipe {
  transform(): object {
    return { token: null };
  }
}

@Controller('tickets')
class Tickets {
  @Post(':id/purchase')
  @WithLock('ticket:{0}')
  @ApiOperation({ summary: 'Buy a ticket' })
  async purchase(
    @Param('id', ParseIntPipe) id: number,
    @FencingToken() token: number,
    @Body() body: Purchase,
  ): Promise<unknown> {
    return { id, token: typeof token, buyer: body.buyer, typed: body instanceof Purchase };
  }

  @WithLock('ticket:{0}')
  @Post(':id/below')
  async below(@Param('id') id: string, @CurrentLock() lock: Lock): Promise<unknown> {
    return { key: lock.key, id };
  }

  @UseInterceptors(Envelope)
  @WithLock((id: string) => `ticket:${id}`)
  @UseGuards(RoleGuard)
  @Get(':id/wrapped')
  async wrapped(@Param('id') _id: string, @FencingToken() token?: number): Promise<string> {
    return typeof token;
  }

  @WithLock('ticket:{0}')
  @SetMetadata('role', 'nobody')
  @UseGuards(RoleGuard)
  @Get(':id/forbidden')
  async forbidden(@Param('id') _id: string): Promise<string> {
    return 'never';
  }

  @Get(':id/stream')
  @WithLock('ticket:{0}')
  stream(@Param('id') id: string, @FencingToken() token?: number): Observable<unknown> {
    return of({ id, token: typeof token });
  }

  @Get(':id/skipped')
  @WithLock('ticket:{0}', { onBusy: 'skip' })
  skipped(@Param('id') id: string): Observable<string> {
    return of(id);
  }

  @Post(':id/once')
  @WithLock('ticket:{0}', { once: 'sale:{1.buyer}', rememberFor: '1d' })
  async once(@Param('id') id: string, @Body() body: Purchase): Promise<unknown> {
    return { id, buyer: body.buyer };
  }

  @Get(':id/once-in-observable')
  @WithLock('ticket:{0}', { once: 'sale', rememberFor: '1d' })
  onceInObservable(@Param('id') id: string): Observable<string> {
    return of(id);
  }

  @Get(':id/once-sent-by-handler')
  @WithLock('sent-by-handler', { once: '{1}', rememberFor: '1d' })
  async onceSentByHandler(
    @Res() response: ServerResponse | { raw: ServerResponse },
    @Param('id') _id: string,
  ): Promise<void> {
    ('raw' in response ? response.raw : response).end('sold');
  }

  @Get('bare')
  @WithLock('bare')
  async bare(@FencingToken() token?: number): Promise<unknown> {
    return { token: typeof token };
  }

  @Post('users/:id')
  @WithLock('secret:{0.token}')
  async user(@Param('id', LoadUserPipe) _user: object): Promise<string> {
    return 'never';
  }

  @Post('orders')
  @WithLock('secret:{0.customer.id}:{1}')
  async order(@Body() order: { customer: { id: string } }, @Query('shop') _shop: string): Promise<string> {
    return order.customer.id;
  }

  @Get('tenant')
  @WithLock('secret:{0.x-tenant}')
  async ofTenant(@Headers() _headers: object): Promise<void> {}

  @WithLock(`${'secret'.repeat(80)}:{0}`)
  @Get('orders/:id')
  orderStream(@Param('id') id: string): Observable<string> {
    return of(id);
  }

  @Post('orders/mistaken')
  @WithLock('secret:{0}')
  async wholeBody(@Body() _order: object): Promise<void> {}

  @Post('orders/anonymous')
  @WithLock('secret:{0.user.id}')
  async ofUser(@Req() _request: object): Promise<void> {}

  @Get('fail/:how')
  @WithLock('fail')
  async fail(@Param('how') how: string): Promise<void> {
    if (how === 'unavailable') throw new LockUnavailableError('secret', [{ node: 'secret', reason: 'secret' }]);
    if (how === 'stale') throw new StaleTokenError('secret', 4711);
    throw new LockLostError({ key: 'secret', fencingToken: 4711 }, 'expired', 'secret');
  }
}

describe.each([
  ['Express', () => new ExpressAdapter()],
  ['Fastify', () => new FastifyAdapter()],
] as const)('controllers on %s', (_, adapter) => {
  let app: INestApplication;
  let url: string;
  const store = new MemoryStore();
  const elsewhere = new LockManager(store);

  beforeAll(async () => {
    const module = await Test.createTestingModule({
      imports: [DistributedLockModule.forRoot({ store })],
      controllers: [Tickets],
    }).compile();
    app = module.createNestApplication(adapter() as never, { logger: false });
    app.useGlobalPipes(new ValidationPipe({ transform: true }));
    await app.listen(0, '127.0.0.1');
    url = await app.getUrl();
  });

  afterAll(() => app.close());

  beforeEach(async () => expect(await elsewhere.isLocked('ticket:1')).toBe(false));

  const get = (path: string): Promise<Response> => fetch(`${url}/tickets/${path}`);
  const post = (path: string, body: object = {}): Promise<Response> =>
    fetch(`${url}/tickets/${path}`, {
      method: 'POST',
      body: JSON.stringify(body),
      headers: { 'content-type': 'application/json' },
    });

  it('lock below the route decorator, with other parameters around the token', async () => {
    const response = await post('1/purchase', { buyer: 'Ada' });
    expect([response.status, await response.json()]).toEqual([
      201,
      { id: 1, token: 'number', buyer: 'Ada', typed: true },
    ]);
  });

  it('lock above the route decorator', async () => {
    expect(await (await post('1/below')).json()).toEqual({ key: 'ticket:1', id: '1' });
  });

  it('work between guards and interceptors', async () => {
    expect(await (await get('1/wrapped')).json()).toEqual({ data: 'number' });
    expect((await get('1/forbidden')).status).toBe(403);
  });

  it('run pipes before they acquire the lock', async () => {
    await using _ = await elsewhere.acquire('ticket:1');
    expect((await post('1/purchase', { buyer: 5 })).status).toBe(400);
    expect((await post('one/purchase', { buyer: 'Ada' })).status).toBe(400);
  });

  it('get the token if no other parameter has a decorator', async () => {
    expect(await (await get('bare')).json()).toEqual({ token: 'number' });
  });

  it('respond with the last value of an Observable', async () => {
    expect(await (await get('1/stream')).json()).toEqual({ id: '1', token: 'number' });
  });

  it.each(['1/wrapped', '1/stream'])(
    'respond to %s with 409 and Retry-After while another instance holds the key',
    async (path) => {
      await using _ = await elsewhere.acquire('ticket:1', { ttl: 60 });
      const response = await get(path);
      const body = await response.text();
      expect([response.status, JSON.parse(body)]).toEqual([
        409,
        { statusCode: 409, error: 'Conflict', message: expect.any(String) },
      ]);
      expect(response.headers.get('retry-after')).toBe('1');
      expect(body).not.toMatch(/ticket|pid/);
    },
  );

  it("respond without a body while the key is busy if onBusy is 'skip'", async () => {
    await using _ = await elsewhere.acquire('ticket:1');
    const response = await get('1/skipped');
    expect([response.status, await response.text()]).toEqual([200, '']);
  });

  it('respond without a body if the work of `once` is done', async () => {
    const sell = async (buyer: string): Promise<string> => (await post('once/once', { buyer })).text();
    expect([await sell('ann'), await sell('ann'), await sell('bob')]).toEqual([
      '{"id":"once","buyer":"ann"}',
      '',
      '{"id":"once","buyer":"bob"}',
    ]);
    const missing = await post('once/once', { buyer: '' });
    expect([missing.status, await missing.json()]).toMatchObject([400, { message: 'buyer is empty.' }]);
    for (const path of ['once-in-observable', 'once-sent-by-handler']) {
      const responses = [await get(`${path}/${path}`), await get(`${path}/${path}`)];
      expect(responses.map(({ status }) => status)).toEqual([200, 200]);
      expect(await responses[0]!.text()).not.toBe('');
      expect(await responses[1]!.text()).toBe('');
    }
  });

  it.each([
    ['unavailable', 503, '1'],
    ['stale', 409, null],
    ['lost', 500, null],
  ])('respond to an error (%s) with %i, without internal data', async (how, status, retryAfter) => {
    const response = await get(`fail/${how}`);
    const body = await response.text();
    expect([response.status, response.headers.get('retry-after')]).toEqual([status, retryAfter]);
    expect(JSON.parse(body)).toMatchObject({ statusCode: status, message: expect.any(String) });
    expect(body).not.toMatch(/secret|4711/);
  });

  it.each([
    ['a missing property', '?shop=1', { customer: {} }, 'customer.id is missing.'],
    ['a missing object', '?shop=1', {}, 'customer.id is missing.'],
    ['an empty property', '?shop=1', { customer: { id: '' } }, 'customer.id is empty.'],
    ['a value without text', '?shop=1', { customer: { id: ['secret'] } }, 'customer.id must be a string or a number.'],
    ['a value that is too long', '?shop=1', { customer: { id: 'secret'.repeat(100) } }, 'customer.id is too long.'],
    [
      'a value that makes the key too long',
      '?shop=1',
      { customer: { id: '::::'.repeat(50) } },
      'customer.id is too long.',
    ],
    ['a value that is no Unicode', '?shop=1', { customer: { id: '\ud800' } }, 'customer.id is not valid Unicode.'],
    ['a missing query parameter', '', { customer: { id: 'secret' } }, 'shop is missing.'],
  ])('respond to %s that the key needs with 400 and the name of the field', async (_, query, body, message) => {
    const response = await post(`orders${query}`, body);
    expect(response.status).toBe(400);
    expect(await response.json()).toEqual({ statusCode: 400, error: 'Bad Request', message });
  });

  it('respond to an invalid route parameter of an Observable with 400', async () => {
    const response = await get(`orders/${'7'.repeat(100)}`);
    expect([response.status, await response.json()]).toMatchObject([400, { message: 'id is too long.' }]);
  });

  it('respond to a missing header with 400', async () => {
    const response = await get('tenant');
    expect([response.status, await response.json()]).toMatchObject([400, { message: 'x-tenant is missing.' }]);
  });

  it.each(['orders/mistaken', 'orders/anonymous', 'users/7'])(
    "respond to %s with 500, because the client can't correct it",
    async (path) => {
      const response = await post(path, { customer: { id: 'secret' } });
      expect([response.status, await response.json()]).toEqual([
        500,
        { statusCode: 500, message: 'Internal server error' },
      ]);
    },
  );

  it('sell a ticket once when many clients buy it at the same time', async () => {
    const statuses = await Promise.all(Array.from({ length: 20 }, async () => (await get('2/wrapped')).status));
    expect(statuses.filter((status) => status !== 200 && status !== 409)).toEqual([]);
    expect(statuses).toContain(200);
  });

  it('have the same Swagger documentation as without a lock', () => {
    const document = SwaggerModule.createDocument(app, new DocumentBuilder().build());
    const operation = document.paths['/tickets/{id}/purchase']?.post;
    expect(operation).toMatchObject({
      summary: 'Buy a ticket',
      parameters: [{ name: 'id', in: 'path', required: true, schema: { type: 'number' } }],
      requestBody: { content: { 'application/json': { schema: { $ref: '#/components/schemas/Purchase' } } } },
    });
    expect(operation?.parameters).toHaveLength(1);
  });
});

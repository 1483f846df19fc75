import { afterAll, afterEach, beforeAll, describe, expect, it } from '@jest/globals';
import {
  Body,
  Controller,
  Get,
  Injectable,
  Param,
  ParseIntPipe,
  Post,
  Query,
  StreamableFile,
  type INestApplication,
} from '@nestjs/common';
import { ExpressAdapter } from '@nestjs/platform-express';
import { FastifyAdapter } from '@nestjs/platform-fastify';
import { Test } from '@nestjs/testing';
import { once } from 'node:events';
import { request, type IncomingMessage } from 'node:http';
import { connect, type AddressInfo, type Socket } from 'node:net';
import { Readable } from 'node:stream';
import { Redis } from 'ioredis';
import { DistributedLockModule, LockManager, WithLock } from 'nestjs-fenced-lock';
import { eventually } from '../../support/eventually.js';
import { onTestFinished } from '../../support/on-test-finished.js';
import type { RedisServer } from '../../support/servers/redis-server.js';
import { deferred, type Deferred } from '../../integration/nest/deferred.js';
import { RedisFixture, urls } from '../../support/servers/redis-fixture.js';

interface Order {
  customer: { id: string };
}

/** More than a client receives if it doesn't read. */
const REPORT_BYTES = 50_000_000;

@Controller()
class Shop {
  @Post('tickets/:id')
  @WithLock('ticket:{0}')
  async purchase(@Param('id', ParseIntPipe) _id: number): Promise<void> {}

  @Post('orders/:shop')
  @WithLock('order:{0}:{1.customer.id}:{2}')
  async order(@Param('shop') _shop: string, @Body() _order: Order, @Query('coupon') _coupon: string): Promise<void> {}

  @Post('accounts/:name')
  @WithLock('account:{0}', { wait: '60s' })
  async changeAccount(@Param('name') _name: string): Promise<void> {}

  @Get('reports/:name')
  @WithLock('report:{0}', { streamTimeout: '300ms' })
  async report(@Param('name') _name: string): Promise<StreamableFile> {
    const part = Buffer.alloc(100_000);
    const parts = Array.from({ length: REPORT_BYTES / part.length }, () => part);
    return new StreamableFile(Readable.from(parts, { objectMode: false }));
  }
}

@Injectable()
class Jobs {
  end: Deferred<void> = deferred();

  @WithLock('job:billing', { ttl: '15s' })
  async bill(): Promise<string> {
    await this.end.promise;
    return 'billed';
  }
}

/** What text can be in a URL, a query and a body. */
const TEXTS = [
  ...['/', '..', '{', '}', '{0}', '{1.customer.id}', ':', 'a:b', 'a%3Ab', '%', '%2F', '%00', '*', '?', '#', '&', ' '],
  ...['\0', '\r\nSET a b\r\n', '"', "'", '\\', '🔒', 'é', 'e\u0301', '__proto__', 'constructor', 'job:billing', '0'],
];

/** Bodies that don't say which customer orders. */
const BODIES = [
  ...['', 'null', '5', '[]', '{}', '"text"', '{"customer":', '{"customer":null}', '{"customer":{"id":null}}'],
  ...['{"customer":{"id":["mallory"]}}', '{"customer":{"id":{"toHexString":"mallory"}}}', '{"customer":["mallory"]}'],
  ...['{"__proto__":{"customer":{"id":"mallory"}}}', '{"customer":{"__proto__":{"id":"mallory"}}}'],
  ...['{"constructor":{"prototype":{"customer":{"id":"mallory"}}}}', '{"customer":{"id":"\\ud800"}}'],
  `{"customer":{"id":"${'mallory'.repeat(1000)}"}}`,
];

/** Queries that don't have exactly one coupon. */
const QUERIES = [
  ...['', '?coupon', '?coupon=', '?coupon[]=mallory', '?coupon=mallory&coupon=mallory', '?coupon[id]=mallory'],
  ...['?coupon[toHexString]=mallory', '?__proto__[coupon]=mallory', '?constructor[prototype][coupon]=mallory'],
  `?coupon=${'mallory'.repeat(100)}`,
];

interface Answer {
  readonly status: number;
  /** Status line, headers and body. */
  readonly text: string;
}

const lab = new RedisFixture();
let redis: RedisServer;

beforeAll(async () => {
  [redis] = (await lab.start(1)) as [RedisServer];
});
afterAll(() => lab.end());

describe.each([
  ['Express', () => new ExpressAdapter()],
  ['Fastify', () => new FastifyAdapter()],
] as const)('An anonymous client of an application on %s', (_, adapter) => {
  let app: INestApplication;
  let locks: LockManager;
  let elsewhere: LockManager;
  let port: number;
  let received = 0;
  const rejections: unknown[] = [];
  const onRejection = (reason: unknown): void => void rejections.push(reason);

  beforeAll(async () => {
    process.on('unhandledRejection', onRejection);
    const testModule = await Test.createTestingModule({
      imports: [DistributedLockModule.forRoot({ nodes: urls([redis]), quarantine: 0, nodeTimeout: '5s' })],
      controllers: [Shop],
      providers: [Jobs],
    }).compile();
    const httpAdapter = adapter();
    // Many applications use this parser, which makes arrays and objects of a query.
    if (httpAdapter instanceof ExpressAdapter) httpAdapter.set('query parser', 'extended');
    app = testModule.createNestApplication(httpAdapter as never, { logger: false });
    app.use((_request: unknown, _response: unknown, next: () => void) => {
      received++;
      next();
    });
    await app.listen(0, '127.0.0.1');
    ({ port } = app.getHttpServer().address() as AddressInfo);
    locks = app.get(LockManager);
  });

  beforeAll(async () => {
    elsewhere = await lab.createManager({ nodes: urls([redis]) });
  });

  afterEach(async () => {
    await expectNoLocks();
    expect(rejections).toEqual([]);
  });

  afterAll(async () => {
    await app.close();
    process.off('unhandledRejection', onRejection);
  });

  async function send(method: 'GET' | 'HEAD' | 'POST', path: string, body?: string): Promise<Answer> {
    const headers = body === undefined ? {} : { 'content-type': 'application/json' };
    const sent = request({ host: '127.0.0.1', port, method, path, headers, agent: false }).end(body);
    const [response] = (await once(sent, 'response')) as [IncomingMessage];
    const parts = await response.setEncoding('latin1').toArray();
    const status = response.statusCode!;
    return { status, text: [status, ...response.rawHeaders, ...(parts as string[])].join('\n') };
  }

  /** Keys, values, holders, tokens and nodes. */
  const SECRETS = /mallory|(ticket|order|account|report|job|lock):|pid \d|\d{15}|redis|127\.0\.0\.1/i;

  function expectNoSecrets(answers: readonly Answer[]): void {
    expect(answers.map(({ text }) => text).filter((text) => SECRETS.test(text))).toEqual([]);
  }

  it('gets a key of its own for each text, wherever it sends it', async () => {
    const keys: string[] = [];
    const stop = locks.on('granted', ({ key }) => keys.push(key));
    const order = (shop: string, customer: string, coupon: string): Promise<Answer> =>
      send(
        'POST',
        `/orders/${encodeURIComponent(shop)}?coupon=${encodeURIComponent(coupon)}`,
        JSON.stringify({ customer: { id: customer } }),
      );
    const answers: Answer[] = [];
    for (const text of TEXTS) {
      answers.push(await order(text, 'x', 'x'), await order('x', text, 'x'), await order('x', 'x', text));
    }
    stop();

    expect(answers.map(({ status }) => status)).toEqual(answers.map(() => 201));
    expectNoSecrets(answers);
    expect(new Set(keys).size).toBe(3 * TEXTS.length);
    // Only the last value can keep its colons, because nothing follows it.
    expect(keys.filter((key) => !/^order:[^:]+:[^:]+:.+$/s.test(key))).toEqual([]);
  });

  it('gets 400 for everything that is not text, and locks nothing', async () => {
    const granted: string[] = [];
    const stop = locks.on('granted', ({ key }) => granted.push(key));
    const answers = [
      ...(await Promise.all(BODIES.map((body) => send('POST', '/orders/x?coupon=x', body)))),
      ...(await Promise.all(QUERIES.map((query) => send('POST', `/orders/x${query}`, '{"customer":{"id":"x"}}')))),
      await send('POST', '/tickets/mallory'),
      // Half of a surrogate pair in UTF-8, and no UTF-8 at all.
      await send('POST', '/accounts/%ED%A0%80'),
      await send('POST', '/accounts/%FF'),
    ];
    stop();

    expect(answers.map(({ status }) => status)).toEqual(answers.map(() => 400));
    expectNoSecrets(answers);
    expect(granted).toEqual([]);
    expect(({} as Partial<Order>).customer).toBeUndefined();
  });

  it('locks nothing before its request is complete', async () => {
    const clients = await Promise.all(Array.from({ length: 50 }, () => open()));
    const before = received;
    for (const client of clients) {
      client.write(
        'POST /orders/x?coupon=x HTTP/1.1\r\nHost: a\r\nContent-Type: application/json\r\nContent-Length: 99\r\n\r\n{"customer":',
      );
    }
    await eventually(() => expect(received - before).toBe(clients.length));

    expect((await elsewhere.list()).locks).toEqual([]);
    expect((await send('POST', '/orders/x?coupon=x', '{"customer":{"id":"x"}}')).status).toBe(201);
    for (const client of clients) client.destroy();
  });

  it('keeps only the key of the report that it does not read, and only for a while', async () => {
    const granted: string[] = [];
    const stop = locks.on('granted', ({ key }) => granted.push(key));
    const clients = await Promise.all(Array.from({ length: 20 }, () => open()));
    clients.forEach((client, index) => {
      client.pause();
      client.write(`GET /reports/${index} HTTP/1.1\r\nHost: a\r\n\r\n`);
    });
    await eventually(() => expect(granted).toHaveLength(clients.length));
    stop();

    expect((await send('HEAD', '/reports/other')).status).toBe(200);
    await expectNoLocks();
    for (const client of clients) client.destroy();
  });

  it('can send a request many times, and leave whenever it wants', async () => {
    const lock = await elsewhere.acquire('account:alice');
    const clients = await Promise.all(Array.from({ length: 90 }, () => open()));
    const before = received;
    for (const client of clients) client.write('POST /accounts/alice HTTP/1.1\r\nHost: a\r\n\r\n');
    await eventually(() => expect(received - before).toBe(clients.length));
    // Some leave while they wait, some when it is their turn, and some stay.
    clients.slice(0, 30).forEach((client) => client.destroy());
    const released = lock.release();
    clients.slice(30, 60).forEach((client) => client.destroy());
    await released;
    const answers = await Promise.all(
      clients.slice(60).map(async (client) => {
        const [text] = (await once(client.setEncoding('latin1'), 'data')) as [string];
        client.destroy();
        return { status: Number(text.split(' ')[1]), text };
      }),
    );

    expect(answers.map(({ status }) => status)).toEqual(answers.map(() => 201));
    expectNoSecrets(answers);
  });

  it('can make up keys, but Redis deletes everything about them within 3 minutes', async () => {
    const names = ['a', 'b', 'c'].map((name) => `made-up-${name}`);
    for (const name of names) expect((await send('POST', `/accounts/${name}`)).status).toBe(201);
    await expectNoLocks();
    const client = lab.closeAfterTest(new Redis(redis.port, '127.0.0.1'));
    const left = await client.keys('*made-up-*');
    expect(left).toHaveLength(names.length);
    for (const key of left) {
      const expiresInMs = await client.pttl(key);
      expect(expiresInMs).toBeGreaterThan(0); // -1 would mean never
      expect(expiresInMs).toBeLessThan(180_000);
    }
  });

  it('keeps no job and no other user waiting with thousands of requests for a busy key', async () => {
    const jobs = app.get(Jobs);
    jobs.end = deferred();
    const billed = jobs.bill();
    await eventually(async () => expect(await elsewhere.isLocked('job:billing')).toBe(true));
    const lock = await elsewhere.acquire(['account:alice', 'ticket:7']);
    const clients = await Promise.all(Array.from({ length: 20 }, () => open()));
    const before = received;
    for (const client of clients) client.write('POST /accounts/alice HTTP/1.1\r\nHost: a\r\n\r\n'.repeat(100));
    await eventually(() => expect(received - before).toBe(2000), { timeoutMs: 90_000 });

    expect((await send('POST', '/accounts/bob')).status).toBe(201);
    expect((await send('POST', '/tickets/1')).status).toBe(201);
    const busy = await send('POST', '/tickets/7');
    expect(busy.status).toBe(409);
    expectNoSecrets([busy]);
    await renewed('job:billing');
    for (const client of clients) client.destroy();
    await lock.release();
    await eventually(async () => expect((await send('POST', '/accounts/alice')).status).toBe(201));
    jobs.end.resolve();
    await expect(billed).resolves.toBe('billed');
  });

  async function open(): Promise<Socket> {
    const client = connect(port, '127.0.0.1').on('error', () => undefined);
    // After a failed test, an open connection would keep the application from closing.
    onTestFinished(() => client.destroy());
    await once(client, 'connect');
    return client;
  }

  function renewed(key: string): Promise<void> {
    return new Promise((resolve) => {
      const stop = locks.on('renewed', (event) => {
        if (event.key === key) resolve(stop());
      });
    });
  }

  async function expectNoLocks(): Promise<void> {
    await eventually(async () => expect((await elsewhere.list()).locks).toEqual([]));
  }
});

import { afterEach, describe, expect, it } from '@jest/globals';
import { once } from 'node:events';
import { request, type IncomingMessage } from 'node:http';
import { connect as connectHttp2, type ClientHttp2Session } from 'node:http2';
import { connect, type Socket } from 'node:net';
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import type { CanActivate, ExecutionContext, INestApplication } from '@nestjs/common';
import { ExpressAdapter } from '@nestjs/platform-express';
import { FastifyAdapter } from '@nestjs/platform-fastify';
import { NodeAdapter } from '@nestjs/platform-node';
import { Test } from '@nestjs/testing';
import { DistributedLockModule, MemoryStore } from 'nestjs-fenced-lock';
import { LockDashboardModule, type LockDashboardOptions } from 'nestjs-fenced-lock/dashboard';
import { LockMonitor } from '../../../lib/dashboard/lock-monitor.js';
import { UpdateStream } from '../../integration/nest/update-stream.js';
import { eventually } from '../../support/eventually.js';

const MB = 2 ** 20;
const MOST_STREAMS = 50;
const ADAPTERS = [
  ['Express', () => new ExpressAdapter()],
  ['Fastify', () => new FastifyAdapter()],
  ['the adapter of @nestjs/platform-node', () => new NodeAdapter()],
] as const;

setFlagsFromString('--expose-gc');
const collectGarbage = runInNewContext('gc') as () => void;

/** The operator's browser adds this to each request to the dashboard, also if another website causes the request. */
class SessionGuard implements CanActivate {
  canActivate(context: ExecutionContext): boolean {
    const { headers } = context.switchToHttp().getRequest<IncomingMessage>();
    return headers.cookie === 'session=operator';
  }
}
const session = { cookie: 'session=operator' };
const guarded = { guards: [SessionGuard] };

const apps: INestApplication[] = [];
const connections: { destroy(): void }[] = [];
afterEach(async () => {
  for (const connection of connections.splice(0)) connection.destroy();
  await Promise.all(apps.splice(0).map((app) => app.close()));
});

interface Application {
  readonly options?: LockDashboardOptions;
  readonly adapter?: () => object;
  readonly store?: MemoryStore;
  readonly prefix?: string;
}

async function start({ options = guarded, adapter, store = new MemoryStore(), prefix }: Application = {}) {
  const imports = [DistributedLockModule.forRoot({ store }), LockDashboardModule.forRoot(options)];
  const testModule = await Test.createTestingModule({ imports }).compile();
  const app = testModule.createNestApplication<INestApplication>((adapter?.() ?? new ExpressAdapter()) as never, {
    logger: false,
  });
  apps.push(app);
  // The most permissive setting there is: other sites may read what an operator can.
  app.enableCors({ origin: true, credentials: true });
  if (prefix !== undefined) app.setGlobalPrefix(prefix);
  await app.listen(0, '127.0.0.1');
  const url = await app.getUrl();
  return { app, url, port: Number(new URL(url).port) };
}

/** Sends exactly this path and these headers, which `fetch` would change. */
async function statusOf(port: number, path: string, headers: Record<string, string>): Promise<number> {
  const sent = request({ host: '127.0.0.1', port, path, headers });
  sent.end();
  const [response] = (await once(sent, 'response')) as [IncomingMessage];
  response.destroy();
  return response.statusCode!;
}

/** Opens event streams on one connection, and reads nothing after the first bytes. */
async function openUnread(port: number, streams = 1): Promise<Socket> {
  const socket = connect(port, '127.0.0.1');
  connections.push(socket);
  socket.on('error', () => undefined);
  socket.write(`GET /locks/events HTTP/1.1\r\nHost: localhost\r\nCookie: ${session.cookie}\r\n\r\n`.repeat(streams));
  await once(socket, 'readable');
  return socket;
}

function openHttp2(url: string): ClientHttp2Session {
  const client = connectHttp2(url);
  connections.push(client);
  return client;
}

/** Whether any stream is open. */
const hasViewers = (app: INestApplication): boolean => app.get(LockMonitor, { strict: false })['viewers'].hasAny;

describe('A client that passes the guard', () => {
  it('cannot keep others from watching, however many streams it opens', async () => {
    const { url, port } = await start();
    await Promise.all(Array.from({ length: 2 * MOST_STREAMS }, () => openUnread(port)));
    const operator = await UpdateStream.open(`${url}/locks/events`, session);
    expect(operator.response.status).toBe(200);
    await operator.until(({ full }) => full);
    await operator.close();
  });

  it('cannot fill the memory with streams that it does not read', async () => {
    const store = new MemoryStore();
    const keys = Array.from({ length: 10_000 }, (_, index) => String(index).padEnd(500, 'x'));
    for (const key of keys) await store.acquire(key, 'owner', 600_000);
    const { url, port } = await start({ store });
    const operator = await UpdateStream.open(`${url}/locks/events`, session);
    await operator.until(({ full }) => full);
    const usedBytes = (): number => {
      collectGarbage();
      const { heapUsed, external } = process.memoryUsage();
      return heapUsed + external;
    };
    const before = usedBytes();

    // Each of them is sent 12 MB.
    await Promise.all(Array.from({ length: MOST_STREAMS - 1 }, () => openUnread(port)));
    // Ended streams free their message a little later. The timeout is shorter than the time after which stalled streams end.
    await eventually(() => expect((usedBytes() - before) / MB).toBeLessThan(32), { timeoutMs: 15_000 });
    await operator.close();
  });

  it('leaves no stream behind when it disconnects, also with several requests on one connection', async () => {
    const { app, port } = await start();
    const socket = await openUnread(port, MOST_STREAMS);
    expect(hasViewers(app)).toBe(true);
    socket.destroy();
    await eventually(() => expect(hasViewers(app)).toBe(false));
  });

  it('leaves no stream behind on HTTP/2, on which one connection has many', async () => {
    const { app, url } = await start({ adapter: () => new FastifyAdapter({ http2: true }) });
    const client = openHttp2(url);
    const headers = { ':path': '/locks/events', ...session };
    const streams = Array.from({ length: 2 * MOST_STREAMS }, () => client.request(headers));
    await Promise.all(streams.map((stream) => once(stream, 'response')));
    expect(hasViewers(app)).toBe(true);
    client.destroy();
    await eventually(() => expect(hasViewers(app)).toBe(false));
  });
});

describe.each(ADAPTERS)('A client that a proxy keeps away from /api/locks, on %s,', (_, adapter) => {
  it('gets nothing at other spellings of the path', async () => {
    const { port } = await start({ adapter, prefix: 'api' });
    const paths = ['/api/locks', '/api/locks/events'];
    for (const path of paths) expect([path, await statusOf(port, path, session)]).toEqual([path, 200]);
    const spellings = paths.flatMap((path) => [
      path.toUpperCase(),
      path.replace('locks', 'Locks'),
      path.replace('api', 'API'),
      path.replace('l', '%6c'),
      path.replace('l', '%6C'),
      path.replace('/locks', '//locks'),
      path.replace('/locks', '/./locks'),
      `/${path}`,
      `${path}//`,
      `${path};a`,
      `http://localhost${path}`,
    ]);
    for (const path of spellings) expect([path, await statusOf(port, path, session)]).toEqual([path, 404]);
    for (const path of paths) expect([path, await statusOf(port, `${path}/`, session)]).toEqual([path, 302]);
  });
});

describe('A page of another site', () => {
  const fromElsewhere = { ...session, 'sec-fetch-site': 'cross-site', origin: 'https://evil.example' };
  const navigation = { 'sec-fetch-mode': 'navigate', 'sec-fetch-dest': 'document' };

  it.each([
    ['fetch it', { ...fromElsewhere, 'sec-fetch-mode': 'cors', 'sec-fetch-dest': 'empty' }],
    ['fetch it from a neighboring subdomain', { ...session, 'sec-fetch-site': 'same-site', 'sec-fetch-mode': 'cors' }],
    ['fetch it in a browser that only sends the origin', { ...session, origin: 'https://evil.example' }],
    ['embed it as a frame', { ...fromElsewhere, 'sec-fetch-mode': 'navigate', 'sec-fetch-dest': 'iframe' }],
    ['load it as a script', { ...fromElsewhere, 'sec-fetch-mode': 'no-cors', 'sec-fetch-dest': 'script' }],
  ])('cannot %s, whatever the CORS settings allow', async (_, headers) => {
    const { port } = await start();
    expect(await statusOf(port, '/locks', headers)).toBe(403);
    expect(await statusOf(port, '/locks/events', headers)).toBe(403);
  });

  it('can link to the dashboard', async () => {
    const { port } = await start();
    expect(await statusOf(port, '/locks', { ...session, ...navigation, 'sec-fetch-site': 'cross-site' })).toBe(200);
    expect(await statusOf(port, '/locks', { ...session, ...navigation, 'sec-fetch-site': 'none' })).toBe(200);
  });

  describe('whose host name leads to this server', () => {
    const sameOrigin = { 'sec-fetch-site': 'same-origin', origin: 'http://evil.example' };

    it.each(['evil.example', 'evil.example:3000', 'localhost.evil.example', '127.0.0.1.evil.example', 'notlocalhost'])(
      'cannot read a dashboard without guards at %s',
      async (host) => {
        const { port } = await start({ options: { allowUnguarded: true } });
        expect(await statusOf(port, '/locks', { ...navigation, host })).toBe(403);
        expect(await statusOf(port, '/locks/events', { ...sameOrigin, host })).toBe(403);
      },
    );

    it('cannot read it by HTTP/2 either', async () => {
      const adapter = (): FastifyAdapter => new FastifyAdapter({ http2: true });
      const { url } = await start({ adapter, options: { allowUnguarded: true } });
      const client = openHttp2(url);
      const ask = async (authority: string): Promise<unknown> => {
        const stream = client.request({ ':path': '/locks', ':authority': authority });
        const [headers] = (await once(stream, 'response')) as [Record<string, unknown>];
        return headers[':status'];
      };
      expect([await ask('evil.example'), await ask('localhost:3000')]).toEqual([403, 200]);
    });

    it('does not stand in the way of an operator', async () => {
      const { port } = await start({ options: { allowUnguarded: true, hosts: ['Locks.internal'] } });
      const names = ['localhost', 'LOCALHOST:3000', 'shop.localhost:3000', 'localhost.', 'locks.internal:8080'];
      for (const host of [...names, '127.0.0.1:3000', '10.1.2.3', '[::1]:3000', '[fd00::1]']) {
        expect([host, await statusOf(port, '/locks', { host })]).toEqual([host, 200]);
      }
    });

    it('passes guards that only check the address, unless `hosts` is set', async () => {
      const thisMachine: CanActivate = { canActivate: () => true };
      const open = await start({ options: { guards: [thisMachine] } });
      expect(await statusOf(open.port, '/locks', { host: 'evil.example' })).toBe(200);
      const { port } = await start({ options: { guards: [thisMachine], hosts: [] } });
      expect(await statusOf(port, '/locks', { host: 'evil.example' })).toBe(403);
    });
  });

  it('cannot release a lock on a dashboard without guards, which does not start', () => {
    expect(() => LockDashboardModule.forRoot({ allowUnguarded: true, release: true })).toThrow(
      /Invalid release true: .*guards: \[AdminGuard\]/,
    );
  });
});

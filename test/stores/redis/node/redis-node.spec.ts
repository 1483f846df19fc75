import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, it } from '@jest/globals';
import { Redis } from 'ioredis';
import { once } from 'node:events';
import { setImmediate as nextLoop } from 'node:timers/promises';
import { systemRuntime } from '../../../../lib/common/runtime.js';
import type { StoreObserver } from '../../../../lib/stores/lock-store.js';
import { connect } from '../../../../lib/stores/redis/node/connection.js';
import type { NodeReply, NodeRequest } from '../../../../lib/stores/redis/node/lock-node.js';
import { RedisNode } from '../../../../lib/stores/redis/node/redis-node.js';
import { eventually } from '../../../support/eventually.js';
import { expectNoTimers, TimerWatch } from '../../../support/processes/leaks.js';
import { PHRASES } from '../../../support/phrases.js';
import { RedisServer, stopAll } from '../../../support/servers/redis-server.js';
import { TcpProxy } from '../../../support/proxies/tcp-proxy.js';
import { ask as askNode } from '../../../unit/stores/redis/promised.js';

const SLOW = 30_000;
/** Ahead of the server's clock, which otherwise gives the first token of a key. */
const TOKEN = (Date.now() + 3_600_000) * 1000;
const SOON = 30;
const TTL_MS = 3_600_000;
const SCRIPT = 'evalsha';

let server: RedisServer;
let admin: Redis;
let proxy: TcpProxy;
let node: RedisNode;
let logged: string[];
/** Closed after each test, because open nodes keep the test runner from ending. */
let opened: RedisNode[];
let clients: Redis[];

beforeAll(async () => {
  server = await RedisServer.start();
  admin = new Redis(server.port, '127.0.0.1');
});
afterAll(async () => {
  admin?.disconnect();
  await stopAll(server);
});
beforeEach(async () => {
  await admin.flushall();
  logged = [];
  opened = [];
  clients = [];
  proxy = await TcpProxy.start(server.port);
  node = await open();
});
afterEach(async () => {
  await Promise.all(opened.map((each) => each.close()));
  clients.forEach((client) => client.disconnect());
  await proxy.close();
});

async function open(port = proxy.port): Promise<RedisNode> {
  const { client, name, own } = await connect({ host: '127.0.0.1', port }, 0);
  const connected = over(client as unknown as Redis, own, name);
  await connected.whenReady(SLOW);
  return connected;
}

function over(client: Redis, own: boolean, name = 'n1'): RedisNode {
  const log = (message: string): void => void logged.push(message);
  clients.push(client);
  const made = new RedisNode(client, { name, own, retentionMs: TTL_MS, quarantineMs: 0, log }, systemRuntime.timers);
  opened.push(made);
  return made;
}

function acquire(key: string, owner = 'x'): NodeRequest {
  return { verb: 'acquire', key, owner, ttlMs: TTL_MS, minToken: TOKEN };
}

/** How often a command ran on the server. */
async function calls(command: string): Promise<number> {
  const stats = await admin.info('commandstats');
  return Number(new RegExp(`cmdstat_${command}:calls=(\\d+)`).exec(stats)?.[1] ?? 0);
}

async function callsDuring(work: () => Promise<unknown>): Promise<number> {
  const before = await calls(SCRIPT);
  await work();
  return (await calls(SCRIPT)) - before;
}

describe('RedisNode', () => {
  describe('with many requests', () => {
    const ask = (count: number): Promise<NodeReply[]> =>
      Promise.all(Array.from({ length: count }, (_, i) => askNode(node, acquire(`k${i}`), SLOW)));

    it('sends the first request of a tick immediately, and the others as one script', async () => {
      expect(await callsDuring(() => ask(30))).toBe(2);
      expect(await admin.dbsize()).toBe(60);
    });

    it('sends a script during the tick when half of the open requests are collected, so that the server has work', async () => {
      // 1, 32, 33, 66 and what is left.
      expect(await callsDuring(() => ask(200))).toBe(5);
    });

    it('sends the first request with the others if the previous tick had several requests', async () => {
      await ask(5);
      expect(await callsDuring(() => ask(5))).toBe(1);
      await ask(1);
      expect(await callsDuring(() => ask(5))).toBe(2);
    });

    it('keeps corked requests in one script, also among many others', async () => {
      const sendCorked = async (): Promise<void> => {
        const others = ask(25);
        node.cork();
        const corked = ask(70);
        node.uncork();
        await Promise.all([others, corked, ask(25)]);
      };
      // The first one, the 24 others, the 70 as one, the next one, the last 24.
      expect(await callsDuring(sendCorked)).toBe(5);
    });

    it('sends corked requests as one script', async () => {
      const sendCorked = async (): Promise<void> => {
        node.cork();
        const corked = ask(200);
        node.uncork();
        await corked;
      };
      expect(await callsDuring(sendCorked)).toBe(1);
      expect(await admin.dbsize()).toBe(400);
    });

    it('passes each reply to its request', async () => {
      await admin.set('lock:{k7}', 'someone', 'PX', TTL_MS);
      await admin.set('lock:{k8}:fence', TOKEN + 41);
      const replies = await ask(10);
      expect(replies.map(({ status }) => status)).toEqual([...Array(7).fill('yes'), 'no', 'yes', 'yes']);
      expect(replies[8]).toMatchObject({ token: TOKEN + 42 });
    });

    it('sends the requests of two ticks as two scripts', async () => {
      const twice = async (): Promise<void> => {
        const first = askNode(node, acquire('a'), SLOW);
        await nextLoop();
        await Promise.all([first, askNode(node, acquire('b'), SLOW)]);
      };
      expect(await callsDuring(twice)).toBe(2);
    });

    it.each([
      [1, 1],
      [300, 6],
      [800, 8],
      [2000, 12],
    ])('sends %i requests of one tick as %i scripts with at most 256 requests', async (requests, scripts) => {
      expect(await callsDuring(() => ask(requests))).toBe(scripts);
      expect(await admin.dbsize()).toBe(requests * 2);
    });
  });

  it('fails a request at its timeout, and reports the late reply', async () => {
    proxy.blackhole();
    const late: NodeReply[] = [];
    const received = new Promise<void>((resolve) => {
      const sent = askNode(node, acquire('a'), SOON, (reply) => resolve(void late.push(reply)));
      sent.catch(() => undefined);
      void expect(sent)
        .rejects.toThrow(`no answer within ${SOON} ms`)
        .then(() => proxy.pass());
    });
    await received;
    expect(late).toEqual([{ status: 'yes', token: TOKEN }]);
    expect(await admin.get('lock:{a}')).toBe('x');
  });

  it('reports a reply in time only once', async () => {
    const late: NodeReply[] = [];
    expect(await askNode(node, acquire('a'), SLOW, (reply) => late.push(reply))).toEqual({
      status: 'yes',
      token: TOKEN,
    });
    expect(late).toEqual([]);
  });

  it('uses the timeout of each request, also in one script', async () => {
    proxy.blackhole();
    const patient = askNode(node, acquire('a'), SLOW);
    await expect(askNode(node, acquire('b'), SOON)).rejects.toThrow('no answer within');
    await proxy.pass();
    expect(await patient).toEqual({ status: 'yes', token: TOKEN });
  });

  it('fails requests immediately with the reason while it is not connected', async () => {
    proxy.cut();
    await eventually(() => expect(logged).toHaveLength(1));
    expect(logged[0]).toMatch(/^Redis node \S+ is unreachable: /);
    await eventually(() =>
      expect(askNode(node, acquire('a'), SLOW)).rejects.toThrow(/^not connected \(.*ECONNREFUSED/),
    );
    await proxy.pass();
    await node.whenReady(SLOW);
    // The client has kept none of the requests to send them later.
    expect(await admin.exists('lock:{a}')).toBe(0);
    expect(await askNode(node, acquire('a'), SLOW)).toEqual({ status: 'yes', token: TOKEN });
    expect(logged[1]).toMatch(/^Redis node \S+ is connected again$/);
  });

  it('reports a failure only after `send` has returned', async () => {
    // Otherwise an attempt would be undone on nodes that it has not asked yet.
    const away = over(new Redis(1, '127.0.0.1', { lazyConnect: true, retryStrategy: () => null }), true, 'away');
    const events: string[] = [];
    const failed = new Promise<void>((resolve) => {
      const onOutcome = (): void => {
        events.push('failed');
        resolve();
      };
      away.send(acquire('a'), SLOW, { onReply: onOutcome, onFailure: onOutcome, onLateReply: onOutcome });
    });
    events.push('asked');
    await failed;
    expect(events).toEqual(['asked', 'failed']);
  });

  it('fails open requests when the connection breaks, and does not send them again', async () => {
    proxy.blackhole();
    const sentScript = proxy.received(/evalsha/i);
    const sent = askNode(node, acquire('a'), SLOW);
    sent.catch(() => undefined);
    await sentScript;
    proxy.cut();
    await expect(sent).rejects.toThrow(/connection|reset/i);
    await proxy.pass();
    await node.whenReady(SLOW);
    expect(await askNode(node, acquire('b'), SLOW)).toMatchObject({ status: 'yes' });
    expect(await admin.exists('lock:{a}')).toBe(0);
  });

  it('stops sending after 64 scripts without an answer, until the server answers', async () => {
    proxy.blackhole();
    for (let script = 0; script < 64; script++) {
      askNode(node, acquire(`k${script}`), 1).catch(() => undefined);
      await nextLoop();
    }
    await eventually(() => expect(askNode(node, acquire('more'), 1)).rejects.toThrow('not answering'));
    await proxy.pass();
    await eventually(async () => expect(await askNode(node, acquire('again'), SLOW)).toMatchObject({ status: 'yes' }));
    expect(await admin.exists('lock:{k0}', 'lock:{k63}')).toBe(2);
  });

  it('is down while it is not connected', async () => {
    expect(node.isDown).toBe(false);
    proxy.cut();
    await eventually(() => expect(node.isDown).toBe(true));
    await proxy.pass();
    await node.whenReady(SLOW);
    expect(node.isDown).toBe(false);
  });

  it('is down from the first timeout until a reply arrives in time, and then refuses requests with `failIfHanging`', async () => {
    proxy.delay(4 * SOON);
    const late: NodeReply[] = [];
    await expect(askNode(node, acquire('a'), SOON, (reply) => late.push(reply))).rejects.toThrow('no answer');
    expect(node.isDown).toBe(true);
    const spared = new Promise((resolve) =>
      node.send(
        acquire('b'),
        SLOW,
        { onReply: resolve, onLateReply: resolve, onFailure: (_, { reason }) => resolve(reason) },
        true,
      ),
    );
    expect(await spared).toBe('not answering');
    expect(await askNode(node, acquire('c'), SLOW)).toMatchObject({ status: 'yes' });
    await eventually(() => expect(late).toHaveLength(1));
    await proxy.pass();
    await eventually(() => expect(node.isDown).toBe(false));
    expect(await admin.exists('lock:{b}')).toBe(0);
    expect(await admin.exists('lock:{c}')).toBe(1);
  });

  it('notifies observers when it goes down and up, and new observers if it is down', async () => {
    const events: string[] = [];
    const observer = (who: string): StoreObserver => ({
      nodeDown: (name, reason) => events.push(`${who}: ${name} down, ${reason}`),
      nodeUp: (name) => events.push(`${who}: ${name} up`),
      failoverStateChanged: () => undefined,
    });
    const stop = node.observe(observer('first'));
    expect(events).toEqual([]);
    proxy.cut();
    await eventually(() => expect(events).toEqual([expect.stringMatching(/^first: .* down, /)]));
    node.observe(observer('second'));
    expect(events).toEqual([expect.anything(), expect.stringMatching(/^second: .* down, /)]);
    await proxy.pass();
    await eventually(() => expect(events.slice(2)).toEqual([`first: ${node.name} up`, `second: ${node.name} up`]));

    stop();
    proxy.delay(4 * SOON);
    await expect(askNode(node, acquire('a'), SOON)).rejects.toThrow('no answer');
    expect(events.slice(4)).toEqual([`second: ${node.name} down, not answering`]);
    await proxy.pass();
    await eventually(() => expect(events.slice(5)).toEqual([`second: ${node.name} up`]));
  });

  it('pings a hanging server, one ping at a time, until it answers in time', async () => {
    proxy.delay(4 * SOON);
    await expect(askNode(node, acquire('a'), SOON)).rejects.toThrow('no answer');
    const before = await calls(SCRIPT);
    const start = performance.now();
    for (let question = 0; question < 3; question++) await proxy.replied(':0');
    const most = Math.ceil((performance.now() - start) / (4 * SOON)) + 1;
    expect((await calls(SCRIPT)) - before).toBeLessThanOrEqual(most);
    expect(node.isDown).toBe(true);
    await proxy.pass();
    await eventually(() => expect(node.isDown).toBe(false));
  });

  it('accepts a reply that arrived while the process was blocked, although the timeout is over', async () => {
    const late: NodeReply[] = [];
    // Without the proxy, which lives in this process and would be blocked with it.
    const direct = await open(server.port);
    const sent = askNode(direct, acquire('a'), 40, (reply) => late.push(reply));
    await new Promise<void>(process.nextTick);
    block(200);
    expect(await sent).toEqual({ status: 'yes', token: TOKEN });
    expect(late).toEqual([]);
  });

  it('leaves the client of the application open and without listeners, and closes its own client', async () => {
    const client = new Redis(proxy.port, '127.0.0.1');
    await once(client, 'ready');
    const listeners = (): number[] => ['error', 'close', 'ready'].map((event) => client.listenerCount(event));
    const before = listeners();
    const shared = over(client, false);
    expect(await askNode(shared, acquire('a'), SLOW)).toMatchObject({ status: 'yes' });
    await shared.close();
    expect(client.status).toBe('ready');
    expect(await client.ping()).toBe('PONG');
    expect(listeners()).toEqual(before);
    client.disconnect();

    const own = new Redis(proxy.port, '127.0.0.1');
    await once(own, 'ready');
    const ended = once(own, 'end');
    await over(own, true).close();
    await ended;
    expect(own.status).toBe('end');
  });

  it('connects a lazy client of the application', async () => {
    const client = new Redis(proxy.port, '127.0.0.1', { lazyConnect: true });
    const shared = over(client, false);
    expect(await shared.whenReady(SLOW)).toBe(true);
    expect(await askNode(shared, acquire('a'), SLOW)).toMatchObject({ status: 'yes' });
    await shared.close();
    client.disconnect();
  });

  it('handles the `error` events of its connection', async () => {
    const escaped: unknown[] = [];
    const listen = (error: unknown): void => void escaped.push(error);
    process.on('uncaughtException', listen).on('unhandledRejection', listen);
    try {
      proxy.cut();
      await eventually(() => expect(logged).toHaveLength(1));
      // Each failed connection emits an event, but only the first one is logged.
      await eventually(() => expect(askNode(node, acquire('a'), SLOW)).rejects.toThrow('ECONNREFUSED'));
      const unreachable = over(new Redis(proxy.port, '127.0.0.1', { retryStrategy: () => null }), true, 'n2');
      expect(await unreachable.whenReady(100)).toBe(false);
      await unreachable.close();
      await nextLoop();
    } finally {
      process.off('uncaughtException', listen).off('unhandledRejection', listen);
    }
    expect(escaped).toEqual([]);
    expect(logged.filter((line) => line.includes(PHRASES.unreachable))).toHaveLength(2);
  });

  it('leaves no timer behind after `close`, also with open requests', async () => {
    const watch = new TimerWatch();
    const busy = await open();
    proxy.blackhole();
    const sent = [askNode(busy, acquire('a'), SLOW), askNode(busy, acquire('b'), TTL_MS)];
    const outcomes = Promise.allSettled(sent);
    await nextLoop();
    await busy.close();
    expect((await outcomes).map(({ status }) => status)).toEqual(['rejected', 'rejected']);
    await eventually(() => expectNoTimers(watch, '/lib/'));
    watch.stop();
  });
});

/** Blocks the event loop. */
function block(ms: number): void {
  for (const start = performance.now(); performance.now() - start < ms;);
}

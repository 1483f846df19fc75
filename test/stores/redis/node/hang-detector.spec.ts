import { beforeEach, describe, expect, it } from '@jest/globals';
import { EventEmitter } from 'node:events';
import { systemRuntime } from '../../../../lib/common/runtime.js';
import { HangDetector } from '../../../../lib/stores/redis/node/hang-detector.js';
import { connect } from '../../../../lib/stores/redis/node/connection.js';
import { RedisNode } from '../../../../lib/stores/redis/node/redis-node.js';
import type { RedisClient } from '../../../../lib/stores/redis/redis-client.js';
import { TIMEOUT_STEPS } from '../../../../lib/common/server-timeout.js';
import { ManualRuntime } from '../../../../lib/testing/manual-runtime.js';
import { eventually } from '../../../support/eventually.js';
import { RedisServer } from '../../../support/servers/redis-server.js';
import { TcpProxy } from '../../../support/proxies/tcp-proxy.js';
import { ask as askNode } from '../../../unit/stores/redis/promised.js';

const LONGEST_MS = 5000;
const GRACE_MS = 200;

class Client extends EventEmitter {
  readonly given: boolean[] = [];
  disconnect(reconnect = false): void {
    this.given.push(reconnect);
  }
}

describe('HangDetector', () => {
  let runtime: ManualRuntime;
  let client: Client;
  let detector: HangDetector;
  beforeEach(() => {
    runtime = new ManualRuntime();
    client = new Client();
    detector = new HangDetector(client as unknown as RedisClient, runtime.timers);
  });

  it('reconnects a client that does not answer for 5 s after a timeout', async () => {
    detector.start();
    await runtime.advance(LONGEST_MS - 1);
    detector.start();
    expect(client.given).toEqual([]);
    await runtime.advance(1);
    expect(client.given).toEqual([true]);
    expect(runtime.pendingTimers).toBe(0);
  });

  it('reconnects a client that is connected and does not get ready', async () => {
    client.emit('connect');
    await runtime.advance(LONGEST_MS);
    expect(client.given).toEqual([true]);
  });

  it('does not count a blocked event loop against a client that is getting ready', async () => {
    client.emit('connect');
    runtime.pause(2 * LONGEST_MS);
    await runtime.advance(LONGEST_MS / 2);
    expect(client.given).toEqual([]);
  });

  it.each(['ready', 'close'])('stops at the event `%s`', async (event) => {
    client.emit('connect');
    client.emit(event);
    expect(runtime.pendingTimers).toBe(0);
    await runtime.advance(LONGEST_MS);
    expect(client.given).toEqual([]);
  });

  it('reconnects after half of that time if the address leads to a server that answers by then', async () => {
    const second = new Client();
    Object.assign(client, { status: 'connect', duplicate: () => second });
    client.emit('connect');
    await runtime.advance(LONGEST_MS / 2);
    second.emit('ready');
    await runtime.advance(GRACE_MS);
    expect([client.given, second.given]).toEqual([[true], [false]]);
  });

  it('lets no error of the socket of its second connection end the process', async () => {
    const second = Object.assign(new Client(), { stream: new EventEmitter() });
    Object.assign(client, { status: 'ready', duplicate: () => second });
    detector.requestTimedOut();
    await runtime.advance(GRACE_MS);
    second.emit('connect');
    expect(() => second.stream.emit('error', new Error('write EPROTO'))).not.toThrow();
  });

  it('stops when an answer arrives', () => {
    detector.start();
    detector.stop();
    expect(runtime.pendingTimers).toBe(0);
  });
});

describe('RedisNode on a dead connection', () => {
  it('reconnects, and then answers again', async () => {
    const server = await RedisServer.start();
    const proxy = await TcpProxy.start(server.port);
    const { client, name, own } = await connect({ host: '127.0.0.1', port: proxy.port }, 0);
    // Half-open connections show only after seconds: here they pass when the test says so.
    const manual = new ManualRuntime();
    const timers = {
      start: (callback: () => void, ms: number, keepAlive?: boolean) =>
        (ms === LONGEST_MS / TIMEOUT_STEPS || ms === GRACE_MS ? manual : systemRuntime).timers.start(
          callback,
          ms,
          keepAlive,
        ),
    };
    const settings = { name, own, retentionMs: 60_000, quarantineMs: 0, log: () => undefined };
    const node = new RedisNode(client, settings, timers);
    const ask = () => askNode(node, { verb: 'inspect', key: 'a', owner: '', ttlMs: 0, minToken: 0 }, 500);
    try {
      await node.whenReady(10_000);
      await eventually(async () => expect(await ask()).toMatchObject({ status: 'no' }));
      proxy.blackhole({ drop: true });
      await expect(ask()).rejects.toThrow('no answer');
      await proxy.pass();
      const closed = new Promise((resolve) => client.on('close', resolve));
      await manual.advance(LONGEST_MS);
      await closed;
      await eventually(async () => expect(await ask()).toMatchObject({ status: 'no' }));
    } finally {
      await node.close();
      await proxy.close();
      await server.stop();
    }
  });
});

import { afterAll, afterEach, beforeAll, describe, expect, it } from '@jest/globals';
import { Redis } from 'ioredis';
import { Redis as Redis5 } from 'ioredis5';
import { Redis as Valkey } from 'iovalkey';
import { EventEmitter } from 'node:events';
import { systemRuntime } from '../../../../lib/common/runtime.js';
import { RoundTrip } from '../../../../lib/stores/redis/node/round-trip.js';
import type { RedisClient } from '../../../../lib/stores/redis/redis-client.js';
import { ManualRuntime } from '../../../../lib/testing/manual-runtime.js';
import { eventually } from '../../../support/eventually.js';
import { RedisServer } from '../../../support/redis-server.js';
import { TcpProxy } from '../../../support/tcp-proxy.js';

const REPEAT_MS = 10_000;

/**
 * Creates a client whose servers answer after the next latency in ms of their list. The last one is used for all
 * further replies.
 */
function slowClient(runtime: ManualRuntime, ...latencies: number[][]) {
  const calls: number[] = latencies.map(() => 0);
  const servers = latencies.map((each, index) => ({
    options: { host: `server-${index}` },
    eval: () => {
      calls[index]!++;
      const ms = each.length > 1 ? each.shift()! : each[0]!;
      return new Promise((resolve) => runtime.timers.start(() => resolve(0), ms));
    },
  }));
  const isCluster = servers.length > 1;
  const client = Object.assign(new EventEmitter(), { status: 'ready', isCluster, nodes: () => servers, ...servers[0] });
  return { client: client as unknown as RedisClient, events: client, calls, latencies };
}

describe('The default timeout of a node', () => {
  it.each([
    ['50 ms on a fast network', [1], 50],
    ['three round trips on a slow one', [70], 210],
    ['at most 1 s', [600], 1000],
    ['based on the fastest of three round trips, because the others may contain pauses', [900, 70, 400], 210],
    ['50 ms if the node does not answer', [Number.MAX_SAFE_INTEGER], 50],
  ])('is %s', async (_, latencies, expected) => {
    const runtime = new ManualRuntime();
    const roundTrip = new RoundTrip(slowClient(runtime, latencies).client, runtime);
    await runtime.advance(4000);
    expect(roundTrip.timeoutMs).toBe(expected);
  });

  it('ignores replies that are not from the server', async () => {
    const runtime = new ManualRuntime();
    const { client } = slowClient(runtime, [100]);
    const roundTrip = new RoundTrip(client, runtime);
    await runtime.advance(1000);
    client.eval = async () => 'OK';
    roundTrip.measure();
    await runtime.advance(1000);
    expect(roundTrip.timeoutMs).toBe(300);
  });

  it('follows the slowest primary of a Cluster', async () => {
    const runtime = new ManualRuntime();
    const roundTrip = new RoundTrip(slowClient(runtime, [1], [100], [2]).client, runtime);
    await runtime.advance(1000);
    expect(roundTrip.timeoutMs).toBe(300);
  });

  it('is measured again after a reconnect, and not again on a fast network', async () => {
    const runtime = new ManualRuntime();
    const { client, events, calls, latencies } = slowClient(runtime, [70]);
    const roundTrip = new RoundTrip(client, runtime);
    await runtime.advance(1000);
    latencies[0]![0] = 1;
    events.emit('ready');
    await runtime.advance(1000);
    expect(roundTrip.timeoutMs).toBe(50);
    expect(calls).toEqual([6]);
    await runtime.advance(10 * REPEAT_MS);
    expect(calls).toEqual([6]);
    expect(runtime.pendingTimers).toBe(0);
  });

  it('decreases when a slow node is fast again', async () => {
    const runtime = new ManualRuntime();
    const { client, latencies } = slowClient(runtime, [1]);
    const roundTrip = new RoundTrip(client, runtime);
    await runtime.advance(1000);
    latencies[0]![0] = 200;
    // An answer came too late.
    roundTrip.measure();
    await runtime.advance(1000);
    expect(roundTrip.timeoutMs).toBe(600);
    latencies[0]![0] = 1;
    await runtime.advance(REPEAT_MS);
    expect(runtime.pendingTimers).toBe(0);
    roundTrip.measureIfDue();
    await runtime.advance(1000);
    expect(roundTrip.timeoutMs).toBe(50);
  });

  describe('with a client of the application', () => {
    let server: RedisServer;
    let proxy: TcpProxy;
    let client: RedisClient;
    beforeAll(async () => {
      server = await RedisServer.start();
      proxy = await TcpProxy.start(server.port);
      proxy.delay(40);
    });
    afterEach(() => client.disconnect());
    afterAll(async () => {
      await proxy.close();
      await server.stop();
    });

    it.each([
      ['ioredis 6', () => new Redis(proxy.port, '127.0.0.1')],
      ['ioredis 5', () => new Redis5(proxy.port, '127.0.0.1')],
      ['iovalkey', () => new Valkey(proxy.port, '127.0.0.1')],
    ])('is measured: %s', async (_, connect) => {
      client = connect() as unknown as RedisClient;
      const roundTrip = new RoundTrip(client, systemRuntime);
      await eventually(() => expect(roundTrip.timeoutMs).toBeGreaterThanOrEqual(3 * 39));
      roundTrip.close();
    });
  });
});

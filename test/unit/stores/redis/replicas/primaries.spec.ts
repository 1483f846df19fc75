import { describe, expect, it, jest } from '@jest/globals';
import { EventEmitter } from 'node:events';
import { lockName } from '../../../../../lib/stores/redis/node/key-names.js';
import { CONNECTION_LOST } from '../../../../../lib/stores/redis/node/node-errors.js';
import type { RedisClient } from '../../../../../lib/stores/redis/redis-client.js';
import { NO_SERVER_FOR_SLOT, slotOf } from '../../../../../lib/stores/redis/replicas/cluster-slots.js';
import { Primaries } from '../../../../../lib/stores/redis/replicas/primaries.js';
import { ManualRuntime } from '../../../../../lib/testing/manual-runtime.js';

const TIMEOUT_MS = 1000;
const ROOT = 'locks';
const MINUTE_MS = 60_000;

/** A primary that has one replica at first. */
class Server {
  acknowledgments = 1;
  role = 'master';
  replicas = 1;
  replicationId = 'first';
  writeError: Error | undefined;
  openConnections = 0;
  readonly options;
  readonly info = jest.fn(
    async () => `role:${this.role}\nconnected_slaves:${this.replicas}\nmaster_replid:${this.replicationId}`,
  );

  constructor(host: string) {
    this.options = { host, port: 1 };
  }

  duplicate(): EventEmitter {
    this.openConnections++;
    const connection = Object.assign(new EventEmitter(), {
      eval: async () => (this.writeError ? Promise.reject(this.writeError) : 0),
      wait: async () => this.acknowledgments,
      disconnect: () => this.openConnections--,
    });
    queueMicrotask(() => connection.emit('ready'));
    return connection;
  }
}

const slotOfKey = (key: string): number => slotOf(lockName(key, ROOT));
const KEYS = ['a', 'b', 'c', 'd', 'e', 'f'];
const [KEY_ON_EVEN, KEY_ON_ODD] = [0, 1].map((rest) => KEYS.find((key) => slotOfKey(key) % 2 === rest)!) as [
  string,
  string,
];

/** Opens the primaries of a Cluster in which one has the even slots, and one the odd ones. */
async function open(replicas = 1, replicasOfEven = 1) {
  const runtime = new ManualRuntime();
  const [even, odd] = [new Server('even'), new Server('odd')];
  even.replicas = replicasOfEven;
  const client = {
    isCluster: true,
    status: 'ready',
    addresses: ['even:1', 'odd:1'] as (string | undefined)[],
    servers: [even, odd],
    primaryAddressOf: (slot: number) => client.addresses[slot % 2],
    nodes: () => client.servers,
    eval: async () => 0,
  };
  const ignore = (): void => undefined;
  const messages = { name: 'cluster', warn: ignore, log: ignore, logOnce: ignore };
  const settings = { ...messages, replicas, timeoutMs: TIMEOUT_MS, own: true, root: ROOT };
  const primaries = new Primaries(client as unknown as RedisClient, settings, runtime.timers);
  primaries.clientConnected();
  await primaries.whenChecked();
  const events: string[] = [];
  primaries.observe({
    primaryChanged: () => events.push('replaced'),
    outageChanged: (reason) => events.push(reason === undefined ? 'up' : 'down'),
  });
  const write = async (key: string): Promise<unknown> =>
    primaries.primaryOf(lockName(key, ROOT)).replicate({ text: '', keyCount: 0, args: [] }, TIMEOUT_MS);
  return { runtime, even, odd, client, primaries, events, write };
}

describe('The primaries of a Cluster', () => {
  it('refuse only the keys of a shard whose replica is missing', async () => {
    const { odd, primaries, write } = await open();
    odd.acknowledgments = 0;
    await expect(write(KEY_ON_ODD)).rejects.toThrow();
    expect(primaries.missingReasonFor(KEY_ON_ODD)).toContain('odd:1');
    expect(primaries.missingReasonFor(KEY_ON_EVEN)).toBeUndefined();
    expect(await write(KEY_ON_EVEN)).toBe(0);
  });

  it('report one outage for two shards, which ends when both have their replicas', async () => {
    const { runtime, even, odd, events, write } = await open();
    even.acknowledgments = odd.acknowledgments = 0;
    await Promise.allSettled([write(KEY_ON_EVEN), write(KEY_ON_ODD)]);
    even.acknowledgments = 1;
    await runtime.advance(1000);
    expect(events).toEqual(['down']);
    odd.acknowledgments = 1;
    await runtime.advance(1000);
    expect(events).toEqual(['down', 'up']);
    expect(runtime.pendingTimers).toBe(0);
  });

  it('end an outage when the slots have moved to another primary', async () => {
    const { runtime, odd, client, events, write } = await open();
    odd.acknowledgments = 0;
    await expect(write(KEY_ON_ODD)).rejects.toThrow();
    client.addresses[1] = 'even:1';
    await runtime.advance(1000);
    expect([...events, odd.openConnections]).toEqual(['down', 'up', 0]);
  });

  it('do not end an outage while no primary is known', async () => {
    const { runtime, odd, client, primaries, events, write } = await open();
    odd.acknowledgments = 0;
    await expect(write(KEY_ON_ODD)).rejects.toThrow();
    client.addresses = [];
    await runtime.advance(1000);
    expect(events).toEqual(['down']);
    expect(primaries.missingReasonFor(KEY_ON_ODD)).toBeUndefined();
  });

  it('confirm no write for a slot without a server, or whose server the client does not know', async () => {
    const { client, write } = await open();
    client.addresses = [undefined, 'unknown:1'];
    for (const key of [KEY_ON_EVEN, KEY_ON_ODD]) await expect(write(key)).rejects.toThrow(NO_SERVER_FOR_SLOT);
  });

  it.each([
    ['ASK 1 even:1', undefined],
    ['MOVED 1 even:1', undefined],
    ['OOM', 'OOM'],
  ])('pass a check whose write gets "%s" only if that means a moving slot', async (error, problem) => {
    const { odd, primaries } = await open();
    odd.writeError = new Error(error);
    expect(await primaries.check(TIMEOUT_MS)).toBe(problem);
  });

  it('notice a replaced primary after a release, and stop looking after about a minute', async () => {
    const { runtime, odd, primaries, events } = await open(0, 0);
    primaries.releaseSent();
    await runtime.advance(MINUTE_MS / 4);
    odd.replicationId = 'second';
    await runtime.advance(2 * MINUTE_MS);
    expect(events).toEqual(['replaced']);
    expect(runtime.pendingTimers).toBe(0);
  });

  it('notice the successor of a demoted primary only when the client has followed it', async () => {
    const { odd, primaries, events } = await open(0);
    Object.assign(odd, { role: 'slave', replicationId: 'second' });
    await primaries.check(TIMEOUT_MS);
    expect(events).toEqual([]);
    odd.role = 'master';
    await primaries.check(TIMEOUT_MS);
    expect(events).toEqual(['replaced']);
  });

  it('keep looking for a replaced primary while releases follow each other', async () => {
    const { runtime, odd, primaries, events } = await open(0);
    odd.replicationId = 'second';
    for (let count = 0; count < 10; count++) {
      primaries.releaseSent();
      await runtime.advance(500);
    }
    expect(events).toEqual(['replaced']);
  });

  it('wait for no replica without the option', async () => {
    const { even, odd, primaries } = await open(0);
    odd.acknowledgments = 0;
    expect(await primaries.check(TIMEOUT_MS)).toBeUndefined();
    expect([even.openConnections, odd.openConnections]).toEqual([0, 0]);
  });

  it('open no connection and ask no server after they are closed', async () => {
    const { runtime, even, odd, client, primaries, write } = await open();
    primaries.releaseSent();
    primaries.close();
    even.info.mockClear();
    const added = new Server('added');
    client.servers.push(added);
    client.addresses[1] = 'added:1';
    await expect(write(KEY_ON_ODD)).rejects.toThrow(CONNECTION_LOST);
    expect(await primaries.check(TIMEOUT_MS)).toBeUndefined();
    primaries.releaseSent();
    expect([even, odd, added].map(({ openConnections }) => openConnections)).toEqual([0, 0, 0]);
    expect(even.info).not.toHaveBeenCalled();
    expect(runtime.pendingTimers).toBe(0);
  });
});

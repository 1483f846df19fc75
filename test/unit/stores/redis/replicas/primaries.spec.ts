import { describe, expect, it, jest } from '@jest/globals';
import { pause } from '../../../../../lib/common/promises.js';
import { lockName } from '../../../../../lib/stores/redis/node/key-names.js';
import { CONNECTION_LOST, NO_SERVER_FOR_SLOT } from '../../../../../lib/stores/redis/node/node-errors.js';
import type { RedisClient } from '../../../../../lib/stores/redis/redis-client.js';
import { slotOf } from '../../../../../lib/stores/redis/replicas/cluster-slots.js';
import { Primaries } from '../../../../../lib/stores/redis/replicas/primaries.js';
import { ManualRuntime } from '../../../../../lib/testing/manual-runtime.js';
import { fakeIoredis, FakeIoredis } from '../../../../support/clients/fake-ioredis.js';
import { watch } from '../../../../support/locks/manual-locks.js';

const TIMEOUT_MS = 1000;
const ROOT = 'locks';
const MINUTE_MS = 60_000;
const NOT_ACKNOWLEDGED = 'no replica has acknowledged';
const NO_ANSWER = new Promise<never>(() => undefined);

/** A primary that has one replica at first. */
class Server {
  acknowledgments: number | Promise<number> = 1;
  role = 'master';
  replicas = 1;
  replicationId = 'first';
  writeError: Error | undefined;
  readonly #connections: FakeIoredis[] = [];
  readonly options;
  readonly writtenKeys: string[] = [];
  readonly info = jest.fn(
    async () => `role:${this.role}\nconnected_slaves:${this.replicas}\nmaster_replid:${this.replicationId}`,
  );

  constructor(host: string) {
    this.options = { host, port: 1 };
  }

  get openConnections(): number {
    return this.#connections.filter(({ disconnect }) => disconnect.mock.calls.length === 0).length;
  }

  duplicate({ keyPrefix = '' } = {}): FakeIoredis {
    const connection = fakeIoredis({
      eval: async (_script: string, _keyCount: number, key: string) => {
        if (this.writeError) throw this.writeError;
        this.writtenKeys.push(keyPrefix + key);
        return 0;
      },
      wait: async () => this.acknowledgments,
    });
    this.#connections.push(connection);
    void connection.become('ready');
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
async function openCluster({ requiredReplicas = 1, replicasOfEven = 1 } = {}) {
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
    refreshSlotsCache: jest.fn(),
  };
  return { even, odd, client, ...(await connect(client, { requiredReplicas })) };
}

async function connect(client: object, { requiredReplicas = 1, own = true } = {}) {
  const runtime = new ManualRuntime();
  const ignore = (): void => undefined;
  const warn = jest.fn();
  const messages = { name: 'node', warn, log: ignore, logOnce: ignore };
  const settings = { ...messages, replicas: requiredReplicas, timeoutMs: TIMEOUT_MS, own, root: ROOT };
  const primaries = new Primaries(client as RedisClient, settings, runtime.timers);
  primaries.clientConnected();
  await primaries.whenChecked();
  const events: string[] = [];
  primaries.observe({
    primaryChanged: () => events.push('replaced'),
    outageChanged: (reason) => events.push(reason === undefined ? 'up' : 'down'),
  });
  const write = async (key: string): Promise<unknown> =>
    primaries.primaryOf(lockName(key, ROOT)).replicate({ text: '', keyCount: 0, args: [] }, TIMEOUT_MS);
  return { runtime, primaries, events, write, warn };
}

/** Opens a single primary. After `failOver`, only new connections lead to its successor. */
async function openSingle(settings: Parameters<typeof connect>[1] = {}) {
  const [first, successor] = [new Server('first'), new Server('successor')];
  successor.replicationId = 'second';
  let [behindAddress, ofClient] = [first, first];
  const reconnect = (): void => {
    ofClient = behindAddress;
    parts.primaries.clientConnected();
  };
  const client = {
    status: 'ready',
    info: () => ofClient.info(),
    duplicate: () => behindAddress.duplicate(),
    disconnect: jest.fn((reconnects: boolean) => reconnects && setImmediate(reconnect)),
    eval: jest.fn(async (_script: string, _keyCount: number, key: string) => {
      // A client reconnects after READONLY.
      if (ofClient.role === 'slave') reconnect();
      return ofClient.writtenKeys.includes(key) ? 1 : 0;
    }),
  };
  const parts = await connect(client, settings);
  const failOver = (): void => void (behindAddress = successor);
  return { first, successor, client, failOver, reconnect, ...parts };
}

describe('The primaries of a Cluster', () => {
  it('refuse only the keys of a shard whose replica is missing', async () => {
    const { odd, primaries, write } = await openCluster();
    odd.acknowledgments = 0;
    await expect(write(KEY_ON_ODD)).rejects.toThrow(NOT_ACKNOWLEDGED);
    expect(primaries.missingReasonFor(KEY_ON_ODD)).toContain('odd:1');
    expect(primaries.missingReasonFor(KEY_ON_EVEN)).toBeUndefined();
    expect(await write(KEY_ON_EVEN)).toBe(0);
  });

  it('report one outage for two shards, which ends when both have their replicas', async () => {
    const { runtime, even, odd, events, write } = await openCluster();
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
    const { runtime, odd, client, events, write } = await openCluster();
    odd.acknowledgments = 0;
    await expect(write(KEY_ON_ODD)).rejects.toThrow(NOT_ACKNOWLEDGED);
    client.addresses[1] = 'even:1';
    await runtime.advance(1000);
    expect([...events, odd.openConnections]).toEqual(['down', 'up', 0]);
  });

  it('do not end an outage while no primary is known', async () => {
    const { runtime, odd, client, primaries, events, write } = await openCluster();
    odd.acknowledgments = 0;
    await expect(write(KEY_ON_ODD)).rejects.toThrow(NOT_ACKNOWLEDGED);
    client.addresses = [];
    await runtime.advance(1000);
    expect(events).toEqual(['down']);
    expect(primaries.missingReasonFor(KEY_ON_ODD)).toBeUndefined();
  });

  it('confirm no write for a slot without a server, or whose server the client does not know', async () => {
    const { client, write } = await openCluster();
    client.addresses = [undefined, 'unknown:1'];
    for (const key of [KEY_ON_EVEN, KEY_ON_ODD]) await expect(write(key)).rejects.toThrow(NO_SERVER_FOR_SLOT.reason);
  });

  it.each([
    ['ASK 1 even:1', undefined],
    ['MOVED 1 even:1', undefined],
    ['OOM', 'OOM'],
  ])('pass a check whose write gets "%s" only if that means a moving slot', async (error, problem) => {
    const { odd, primaries } = await openCluster();
    odd.writeError = new Error(error);
    expect(await primaries.check(TIMEOUT_MS)).toBe(problem);
  });

  it('notice a replaced primary after a release, and stop looking after about a minute', async () => {
    const { runtime, odd, primaries, events } = await openCluster({ requiredReplicas: 0, replicasOfEven: 0 });
    primaries.releaseSent();
    await runtime.advance(MINUTE_MS / 4);
    odd.replicationId = 'second';
    await runtime.advance(2 * MINUTE_MS);
    expect(events).toEqual(['replaced']);
    expect(runtime.pendingTimers).toBe(0);
  });

  it('notice the successor of a demoted primary only when the client has followed it', async () => {
    const { odd, primaries, events } = await openCluster({ requiredReplicas: 0 });
    Object.assign(odd, { role: 'slave', replicationId: 'second' });
    await primaries.check(TIMEOUT_MS);
    expect(events).toEqual([]);
    odd.role = 'master';
    await primaries.check(TIMEOUT_MS);
    expect(events).toEqual(['replaced']);
  });

  it('keep looking for a replaced primary while releases follow each other', async () => {
    const { runtime, odd, primaries, events } = await openCluster({ requiredReplicas: 0 });
    odd.replicationId = 'second';
    for (let count = 0; count < 10; count++) {
      primaries.releaseSent();
      await runtime.advance(500);
    }
    expect(events).toEqual(['replaced']);
  });

  it('make the client look for the successor of a primary that does not answer a check', async () => {
    const { runtime, odd, client, primaries } = await openCluster({ requiredReplicas: 0 });
    odd.info.mockReturnValue(NO_ANSWER);
    void primaries.check(TIMEOUT_MS);
    await runtime.advance(2 * TIMEOUT_MS);
    expect(client.refreshSlotsCache).toHaveBeenCalled();
  });

  it('are each checked with a key of their own after slots have moved', async () => {
    const { even, odd, client, primaries } = await openCluster();
    const [keyOfEven, keyOfOdd] = [even.writtenKeys.at(-1), odd.writtenKeys.at(-1)];
    client.addresses.reverse();
    await primaries.check(TIMEOUT_MS);
    expect([even.writtenKeys.at(-1), odd.writtenKeys.at(-1)]).toEqual([keyOfOdd, keyOfEven]);
  });

  it('include a new shard in a health check, although no command has led the client to it', async () => {
    const { client, primaries } = await openCluster();
    Object.assign(client, {
      cluster: async () => [[1, 1, ['added', 1]]],
      refreshSlotsCache(onEnd: () => void): void {
        client.servers.push(Object.assign(new Server('added'), { acknowledgments: 0 }));
        client.addresses[1] = 'added:1';
        onEnd();
      },
    });
    expect(await primaries.check(TIMEOUT_MS)).toContain('added:1');
  });

  it('are all listed in a health check if only one has a replica', async () => {
    const { primaries } = await openCluster({ requiredReplicas: 0, replicasOfEven: 0 });
    expect(primaries.health).toHaveLength(2);
    expect(primaries.health).toContainEqual({ primary: 'even:1', connected: 0, required: 0 });
  });

  it('are chosen with the `keyPrefix` of the client, whose hash tag decides the slot', async () => {
    const { client } = await openCluster();
    const { primaries } = await connect({ ...client, options: { keyPrefix: `{${KEY_ON_EVEN}}` } });
    expect(primaries.primaryOf(lockName(KEY_ON_ODD, ROOT)).address).toBe('even:1');
  });

  it('get writes with the `keyPrefix` of the client, which its servers lack', async () => {
    const { even, odd, client, primaries } = await openCluster();
    primaries.close();
    even.writtenKeys.length = odd.writtenKeys.length = 0;
    await connect({ ...client, options: { keyPrefix: 'app:' } });
    const prefixed = [expect.stringMatching(/^app:/)];
    expect([even.writtenKeys, odd.writtenKeys]).toEqual([prefixed, prefixed]);
  });

  it('let a renewal pass while slots have no server', async () => {
    const { client, primaries } = await openCluster();
    client.addresses = [];
    expect(() => primaries.renewalSent()).not.toThrow();
  });

  it('wait for no replica without the option', async () => {
    const { even, odd, primaries } = await openCluster({ requiredReplicas: 0 });
    odd.acknowledgments = 0;
    expect(await primaries.check(TIMEOUT_MS)).toBeUndefined();
    expect([even.openConnections, odd.openConnections]).toEqual([0, 0]);
  });

  it('open no connection and ask no server after they are closed', async () => {
    const { runtime, even, odd, client, primaries, write } = await openCluster();
    primaries.releaseSent();
    primaries.close();
    even.info.mockClear();
    const added = new Server('added');
    client.servers.push(added);
    client.addresses[1] = 'added:1';
    await expect(write(KEY_ON_ODD)).rejects.toThrow(CONNECTION_LOST.reason);
    expect(await primaries.check(TIMEOUT_MS)).toBeUndefined();
    primaries.releaseSent();
    expect([even, odd, added].map(({ openConnections }) => openConnections)).toEqual([0, 0, 0]);
    expect(even.info).not.toHaveBeenCalled();
    expect(runtime.pendingTimers).toBe(0);
  });
});

describe('A single primary that is replaced', () => {
  it('is left after a renewal, although it still accepts writes', async () => {
    const { runtime, first, primaries, failOver, events, write } = await openSingle();
    failOver();
    first.acknowledgments = 0;
    primaries.renewalSent();
    await runtime.advance(1000);
    expect(events).toEqual(['down', 'replaced', 'up']);
    expect(await write('a')).toBe(0);
    expect(first.openConnections).toBe(0);
  });

  it('grants nothing and causes a warning while a client of the application stays with it', async () => {
    const { runtime, first, client, primaries, failOver, events, write, warn } = await openSingle({ own: false });
    failOver();
    first.acknowledgments = 0;
    primaries.renewalSent();
    await runtime.advance(1000);
    await expect(write('a')).rejects.toThrow(NOT_ACKNOWLEDGED);
    expect(events).toEqual(['down']);
    expect(warn).toHaveBeenCalled();
    expect(client.disconnect).not.toHaveBeenCalled();
  });

  it('confirms nothing with its own replicas once the client has left it', async () => {
    const { successor, failOver, reconnect, primaries, write } = await openSingle();
    successor.acknowledgments = 0;
    failOver();
    reconnect();
    const outcomes = await Promise.allSettled([write('a'), primaries.primaryOf('a').probe(TIMEOUT_MS)]);
    expect(outcomes.map(({ status }) => status)).toEqual(['rejected', 'rejected']);
  });

  it('fails the write that waits for its replicas, and keeps the connections to the successor', async () => {
    const { runtime, first, successor, failOver, reconnect, write, warn } = await openSingle();
    first.acknowledgments = NO_ANSWER;
    const waiting = watch(write('a'));
    await runtime.advance(1);
    failOver();
    reconnect();
    await runtime.advance(1);
    expect(waiting.outcome).toHaveProperty('error');
    expect(warn).not.toHaveBeenCalled();
    expect(successor.openConnections).toBe(2);
  });

  it('is left by an idle client after a release, if it has become a replica', async () => {
    const { runtime, first, primaries, failOver, events } = await openSingle({ requiredReplicas: 0 });
    primaries.releaseSent();
    failOver();
    first.role = 'slave';
    await runtime.advance(MINUTE_MS);
    expect(events).toEqual(['replaced']);
  });

  it('is noticed again after a release, although the successor had no replica at first', async () => {
    const { runtime, successor, primaries, failOver, reconnect, events } = await openSingle({ requiredReplicas: 0 });
    successor.replicas = 0;
    failOver();
    reconnect();
    await primaries.whenChecked();
    primaries.releaseSent();
    successor.replicationId = 'third';
    await runtime.advance(MINUTE_MS);
    expect(events).toEqual(['replaced', 'replaced']);
  });

  it('is assumed with each connection if the server hides its id behind zeros', async () => {
    const { first, primaries, reconnect, events } = await openSingle({ requiredReplicas: 0 });
    first.replicationId = '0'.repeat(40);
    for (let count = 0; count < 2; count++) {
      reconnect();
      await primaries.whenChecked();
    }
    expect(events).toEqual(['replaced', 'replaced']);
  });

  it('does not reconnect a client that was closed while the servers were compared', async () => {
    const { runtime, client, primaries, reconnect } = await openSingle();
    client.eval.mockImplementation(async () => {
      primaries.close();
      return 0;
    });
    reconnect();
    await runtime.advance(1000);
    expect(client.disconnect).not.toHaveBeenCalled();
  });
});

describe('The replicas of a single primary', () => {
  it.each([
    ['are connected', 'role:master\nconnected_slaves:1'],
    ['are not listed by the server', ''],
  ])('may be slow if they %s', async (_, info) => {
    const { runtime, first, events, write } = await openSingle();
    first.info.mockResolvedValue(info);
    first.acknowledgments = pause(runtime, TIMEOUT_MS / 2).then(() => 1);
    const slow = watch(write('a'));
    await runtime.advance(TIMEOUT_MS);
    expect(slow.outcome).toEqual({ value: 0 });
    expect(events).toEqual([]);
  });

  it('are missing before the timeout if none is connected, and health checks say so until one is back', async () => {
    const { runtime, first, primaries, write } = await openSingle();
    Object.assign(first, { replicas: 0, acknowledgments: NO_ANSWER });
    const failing = watch(write('a'));
    await runtime.advance(TIMEOUT_MS / 2);
    expect(failing.outcome).toHaveProperty('error');
    expect(await primaries.check(TIMEOUT_MS)).toBe(primaries.missingReasonFor('a'));
    expect(primaries.health).toEqual([{ connected: 0, required: 1, answering: false }]);
    first.acknowledgments = pause(runtime, 5 * TIMEOUT_MS).then(() => (first.replicas = 1));
    await runtime.advance(MINUTE_MS);
    expect(primaries.health).toEqual([{ connected: 1, required: 1, answering: true }]);
  });

  it('are not checked while the client would only queue the commands, and are checked again afterwards', async () => {
    const { runtime, first, client, events, write } = await openSingle();
    first.acknowledgments = 0;
    await expect(write('a')).rejects.toThrow(NOT_ACKNOWLEDGED);
    client.status = 'reconnecting';
    client.eval.mockClear();
    first.acknowledgments = 1;
    await runtime.advance(5000);
    expect(client.eval).not.toHaveBeenCalled();
    client.status = 'ready';
    await runtime.advance(1000);
    expect(events).toEqual(['down', 'up']);
  });

  it('end an outage also if a connection could not be opened during it', async () => {
    const { runtime, first, events, write } = await openSingle();
    first.acknowledgments = 0;
    await expect(write('a')).rejects.toThrow(NOT_ACKNOWLEDGED);
    Object.assign(first, { acknowledgments: 1, writeError: new Error('OOM') });
    await runtime.advance(1000);
    expect(events).toEqual(['down']);
    first.writeError = undefined;
    await runtime.advance(1000);
    expect(events).toEqual(['down', 'up']);
  });

  it.each([
    ['connected_slaves:0', false],
    ['', true],
  ])('may exist if INFO contains "%s": %s', async (line, mayExist) => {
    const { primaries } = await connect(fakeIoredis({ info: async () => `role:master\n${line}` }), {
      requiredReplicas: 0,
    });
    expect(primaries.mayHaveReplicas).toBe(mayExist);
  });

  it('are not asked after a renewal without the option', async () => {
    const { first, primaries } = await openSingle({ requiredReplicas: 0 });
    primaries.renewalSent();
    expect(first.openConnections).toBe(0);
  });
});

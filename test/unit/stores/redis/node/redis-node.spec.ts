import { describe, expect, it, jest } from '@jest/globals';
import { dataIdName } from '../../../../../lib/stores/redis/node/key-names.js';
import {
  IGNORE_REPLY,
  PING,
  type NodeReply,
  type NodeRequest,
  type NodeVerb,
} from '../../../../../lib/stores/redis/node/lock-node.js';
import { RedisNode } from '../../../../../lib/stores/redis/node/redis-node.js';
import type { RedisClient } from '../../../../../lib/stores/redis/redis-client.js';
import { slotOf } from '../../../../../lib/stores/redis/replicas/cluster-slots.js';
import type { PrimariesListener } from '../../../../../lib/stores/redis/replicas/primaries.js';
import { ManualRuntime } from '../../../../../lib/testing/manual-runtime.js';
import { fakeIoredis, FakeIoredis } from '../../../../support/clients/fake-ioredis.js';
import { ask } from '../promised.js';

const TIMEOUT_MS = 100;
const REFUSAL = [0, 0];
const CROSS_SLOT = new Error("CROSSSLOT Keys in request don't hash to the same slot");
const NO_SCRIPT = new Error('NOSCRIPT No matching script');
const CLOSED = new Error('Connection is closed.');

interface Script {
  readonly args: readonly string[];
  answer(reply: unknown): void;
}

/** A client of the application whose scripts get a reply only from the test. */
class Client extends FakeIoredis {
  readonly scripts: Script[] = [];
  readonly script = async (): Promise<void> => undefined;
  readonly evalsha = (_script: string, _keyCount: number, ...args: string[]): Promise<unknown> =>
    new Promise((resolve, reject) => {
      this.scripts.push({ args, answer: (reply) => (reply instanceof Error ? reject(reply) : resolve(reply)) });
    });
  readonly eval = this.evalsha;
}

function setUp(clientMembers: object = {}, parts: object = {}) {
  const runtime = new ManualRuntime();
  const client = Object.assign(new Client(), clientMembers);
  const settings = { name: 'n', own: false, retentionMs: 1000, quarantineMs: 0, log: () => undefined };
  const node = new RedisNode(client as unknown as RedisClient, { ...settings, ...parts }, runtime.timers);
  const outcomes: string[] = [];
  const handlerFor = (name: string) => ({
    onReply: (_: unknown, { status }: NodeReply) => void outcomes.push(`${name} ${status}`),
    onLateReply: (_: unknown, { status }: NodeReply) => void outcomes.push(`${name} late ${status}`),
    onRenewed: (_: unknown, refused: readonly number[]) => void outcomes.push(`${name} except [${refused.join()}]`),
    onFailure: () => void outcomes.push(`${name} failed`),
  });
  const send = (verb: NodeVerb, key: string, timeoutMs = TIMEOUT_MS): void => {
    const request: NodeRequest = { verb, key, owner: 'me', ttlMs: 30_000, minToken: verb === 'acquire' ? 1 : 0 };
    node.send(request, timeoutMs, handlerFor(key));
  };
  const scriptsFor = (key: string): Script[] => client.scripts.filter(({ args }) => args.includes(`lock:{${key}}`));
  const pass = async (ms: number): Promise<void> => {
    await runtime.advance(ms);
    await runtime.advance(0);
  };
  return {
    runtime,
    client,
    node,
    outcomes,
    send,
    scriptsFor,
    pass,
    /** Answers the last script with this key. */
    async answer(key: string, reply: unknown): Promise<void> {
      await pass(0);
      scriptsFor(key).at(-1)!.answer(reply);
      await pass(0);
    },
    /** Sends attempts for the keys `a` and `b` as one script. */
    sendBatch(secondTimeoutMs = TIMEOUT_MS): void {
      node.cork();
      send('acquire', 'a');
      send('acquire', 'b', secondTimeoutMs);
      node.uncork();
    },
    renewTwo(): void {
      const locks = ['a', 'b'].map((key) => ({ key, owner: 'me' }));
      const renewals = { locks, names: ['lock:{a}', 'lock:{b}'], owners: 'me\nme\n', ttlMs: 30_000 };
      node.renewMany!(renewals, TIMEOUT_MS, handlerFor('renewal'));
    },
  };
}

describe('The renewal of many locks on a node', () => {
  it.each([
    ['counts for all of them', 2, 'renewal except []'],
    ['names the refused ones', [1], 'renewal except [1]'],
    ['fails after an unknown reply', 'OK', 'renewal failed'],
    ['fails after an error', new Error('BUSY'), 'renewal failed'],
    ['fails if the connection breaks', CLOSED, 'renewal failed'],
  ])('%s', async (_, reply, outcome) => {
    const { renewTwo, answer, outcomes } = setUp();
    renewTwo();
    await answer('a', reply);
    expect(outcomes).toEqual([outcome]);
  });

  it.each([2, 'OK'])('stays failed if the reply %j arrives after the timeout', async (reply) => {
    const { renewTwo, answer, pass, outcomes } = setUp();
    renewTwo();
    await pass(TIMEOUT_MS);
    await answer('a', reply);
    expect(outcomes).toEqual(['renewal failed']);
  });

  it('fails without a request if the node is disconnected, but only after the call has returned', async () => {
    const { client, renewTwo, scriptsFor, pass, outcomes } = setUp();
    await client.loseConnection();
    renewTwo();
    expect(outcomes).toEqual([]);
    await pass(0);
    expect(outcomes).toEqual(['renewal failed']);
    expect(scriptsFor('a')).toEqual([]);
  });

  it('leaves each lock to a request of its own if the server is sharded', async () => {
    const { node, renewTwo, answer, outcomes } = setUp();
    renewTwo();
    await answer('a', CROSS_SLOT);
    expect(outcomes).toEqual(['renewal except [0,1]']);
    expect(node.renewMany).toBeUndefined();
  });
});

describe('A script with several requests', () => {
  it('fails each request once, at its own timeout', async () => {
    const { node, sendBatch, answer, pass, outcomes } = setUp();
    sendBatch(3 * TIMEOUT_MS);
    await pass(TIMEOUT_MS);
    expect(outcomes).toEqual(['a failed']);
    await pass(2 * TIMEOUT_MS - 1);
    expect(outcomes).toEqual(['a failed']);
    await pass(1);
    expect(outcomes).toEqual(['a failed', 'b failed']);
    await answer('a', [1, 1]);
    expect(outcomes.slice(2)).toEqual(['a late yes', 'b late yes']);
    expect(node.isDown).toBe(true);
    await answer('%probe', [0, 1]);
    expect(node.isDown).toBe(false);
  });

  it('is split if the server is sharded, and so are later ones', async () => {
    const { client, sendBatch, answer, pass, outcomes } = setUp();
    sendBatch();
    await answer('a', CROSS_SLOT);
    await answer('a', 1);
    await answer('b', [0, ['other', 5]]);
    await pass(TIMEOUT_MS);
    expect(outcomes).toEqual(['a yes', 'b no']);
    client.scripts.length = 0;
    sendBatch();
    await pass(0);
    expect(client.scripts).toHaveLength(2);
  });

  it('is not split after a timeout, because that would take a key for a caller that has given up', async () => {
    const { sendBatch, answer, pass, scriptsFor, outcomes } = setUp();
    sendBatch(3 * TIMEOUT_MS);
    await pass(TIMEOUT_MS);
    await answer('a', CROSS_SLOT);
    expect(scriptsFor('a')).toHaveLength(1);
    expect(outcomes).toEqual(['a failed', 'b failed']);
  });
});

describe('A node', () => {
  it.each<[NodeVerb, number]>([
    ['acquire', 0],
    ['queue', 0],
    ['share', 0],
    ['renew', 1],
    ['release', 1],
  ])('with a wrong configuration gets a `%s` %i times', async (verb, scripts) => {
    const { send, pass, scriptsFor } = setUp({}, { preflight: { error: 'it is sharded', recheck: () => undefined } });
    send(verb, 'a');
    await pass(0);
    expect(scriptsFor('a')).toHaveLength(scripts);
  });

  it('grants locks again after its configuration is repaired', async () => {
    const preflight = { error: 'NOPERM' as string | undefined, recheck: () => (preflight.error = undefined) };
    const { send, answer, outcomes } = setUp({}, { preflight });
    send('acquire', 'a');
    await answer('a', 1);
    expect(outcomes).toEqual(['a yes']);
  });

  it('compares its clock with each lookup of completed work', async () => {
    const compare = jest.fn();
    const { send, answer } = setUp({}, { clock: { requestSent: () => compare } });
    send('isDone', 'a');
    await answer('a', [0, 5_000_000]);
    expect(compare.mock.calls).toEqual([[5000]]);
  });

  it('holds back the replies of a new connection until it knows which server sends them', async () => {
    const { client, node, send, answer, pass, outcomes } = setUp();
    void node.identity!.watch(() => outcomes.push(`server ${node.identity!.present?.dataId}`));
    const identify = async (dataId: string): Promise<void> => {
      client.scripts.findLast(({ args }) => args[0] === dataIdName('lock:'))!.answer(dataId);
      await pass(0);
    };
    await identify('first');
    await client.reconnect();
    send('acquire', 'a');
    await answer('a', 1);
    await identify('second');
    expect(outcomes).toEqual(['server first', 'server second', 'a yes']);
  });

  it('repeats a release that the server refuses for a while, until it is closed', async () => {
    const { runtime, node, send, answer, pass, scriptsFor } = setUp();
    const demoted = new Error('READONLY You cannot write against a read only replica.');
    send('release', 'a');
    await answer('a', demoted);
    await pass(1000);
    expect(scriptsFor('a')).toHaveLength(2);
    send('renew', 'b');
    await pass(TIMEOUT_MS);
    await answer('a', demoted);
    await node.close();
    expect(runtime.pendingTimers).toBe(0);
  });

  it('fails a request after a reply that no script returns', async () => {
    const { send, answer, outcomes } = setUp();
    send('acquire', 'a');
    await answer('a', 'QUEUED');
    expect(outcomes).toEqual(['a failed']);
  });

  it('keeps its own connection after a late reply, and stays down while another reply is overdue', async () => {
    const { client, node, send, answer, pass } = setUp({}, { own: true });
    for (const key of ['a', 'b']) {
      send('acquire', key);
      await pass(TIMEOUT_MS);
    }
    await answer('a', 1);
    send('acquire', 'c');
    await answer('c', 1);
    expect(node.isDown).toBe(true);
    await pass(5000);
    expect(client.disconnect).not.toHaveBeenCalled();
  });

  it('stays up if a reply arrives just after its timer, as it does after a blocked event loop', async () => {
    const { runtime, node, send, scriptsFor, pass, outcomes } = setUp();
    send('acquire', 'a');
    await runtime.advance(TIMEOUT_MS - 1);
    void runtime.advance(1);
    await new Promise((resolve) => setImmediate(resolve));
    expect(runtime.pendingTimers).toBe(0);
    scriptsFor('a')[0]!.answer(1);
    await pass(0);
    expect(outcomes).toEqual(['a yes']);
    expect(node.isDown).toBe(false);
  });

  it('opens its connection for subscriptions again with each new connection', async () => {
    const subscriber = fakeIoredis({ subscribe: async () => 1 });
    const duplicate = jest.fn(() => subscriber);
    const { client, node } = setUp({ duplicate });
    node.onRelease('a', () => undefined);
    await client.reconnect();
    expect(subscriber.disconnect.mock.calls).toEqual([[]]);
    expect(duplicate).toHaveBeenCalledTimes(2);
  });

  it('leaves no connection, check or listener behind on a client of the application', async () => {
    const primaries = { observe: jest.fn(), clientConnected: jest.fn(), close: jest.fn() };
    const { runtime, client, node } = setUp({}, { primaries });
    node.onRelease('a', () => undefined)();
    await node.close();
    expect(client.copies[0]!.disconnect).toHaveBeenCalled();
    expect(primaries.close).toHaveBeenCalled();
    expect(client.eventNames()).toEqual([]);
    expect(runtime.pendingTimers).toBe(0);
  });

  it('has its replicas checked with each connection, renewal of many locks and release', () => {
    const calls: string[] = [];
    const record = (name: string) => () => void calls.push(name);
    const primaries = {
      observe: () => undefined,
      clientConnected: record('connection'),
      renewalSent: record('renewal'),
      releaseSent: record('release'),
    };
    const { send, renewTwo } = setUp({}, { primaries });
    renewTwo();
    send('acquire', 'a');
    send('release', 'a');
    expect(calls).toEqual(['connection', 'renewal', 'release']);
  });
});

describe('A script that the server does not know', () => {
  it.each([
    [1, 'a yes'],
    [new Error('OOM'), 'a failed'],
  ])('is sent again, and has the outcome of the reply %p', async (reply, outcome) => {
    const { send, answer, outcomes } = setUp();
    send('acquire', 'a');
    await answer('a', NO_SCRIPT);
    expect(outcomes).toEqual([]);
    await answer('a', reply);
    expect(outcomes).toEqual([outcome]);
  });

  it('is not sent again after its timeout', async () => {
    const { send, answer, pass, scriptsFor, outcomes } = setUp();
    send('acquire', 'a');
    await pass(TIMEOUT_MS);
    await answer('a', NO_SCRIPT);
    expect(scriptsFor('a')).toHaveLength(1);
    expect(outcomes).toEqual(['a failed']);
  });
});

describe('When the connection of a node breaks', () => {
  async function breakDuring(verb: NodeVerb) {
    const parts = setUp();
    parts.send(verb, 'a');
    await parts.client.loseConnection();
    await parts.answer('a', CLOSED);
    return parts;
  }

  it('an attempt is sent again on the next one', async () => {
    const { client, answer, outcomes } = await breakDuring('acquire');
    await client.become('ready');
    await answer('a', 1);
    expect(outcomes).toEqual(['a yes']);
  });

  it('an attempt is not sent again after its timeout', async () => {
    const { client, pass, scriptsFor, outcomes } = await breakDuring('acquire');
    await pass(TIMEOUT_MS);
    await client.become('ready');
    await pass(0);
    expect(scriptsFor('a')).toHaveLength(1);
    expect(outcomes).toEqual(['a failed']);
  });

  it('an attempt fails before its timeout if the server comes back and loads its data', async () => {
    const { client, pass, outcomes } = await breakDuring('acquire');
    client.emit('error', new Error('LOADING Redis is loading the dataset in memory'));
    await pass(0);
    expect(outcomes).toEqual(['a failed']);
  });

  it('a release fails, and is repeated on the next one', async () => {
    const { client, pass, scriptsFor, outcomes } = await breakDuring('release');
    expect(outcomes).toEqual(['a failed']);
    await client.become('ready');
    await pass(0);
    expect(scriptsFor('a')).toHaveLength(2);
  });

  it('a new attempt waits for the next one, and a new release fails and is sent there', async () => {
    const { client, send, answer, pass, scriptsFor, outcomes } = setUp();
    await client.loseConnection();
    send('acquire', 'a');
    send('release', 'b');
    await pass(0);
    expect([...scriptsFor('a'), ...scriptsFor('b')]).toEqual([]);
    await client.become('ready');
    await answer('a', 1);
    expect(outcomes).toEqual(['b failed', 'a yes']);
    expect(scriptsFor('b')).toHaveLength(1);
  });

  it('a release is repeated after any error, because the client may name the cause', async () => {
    const { client, send, answer, pass, scriptsFor } = setUp();
    send('release', 'a');
    await client.loseConnection();
    await answer('a', new Error('Command aborted due to connection close'));
    await client.become('ready');
    await pass(0);
    expect(scriptsFor('a')).toHaveLength(2);
  });

  it('a script with an attempt and a transfer fails, because a second transfer would look like a loss', async () => {
    const { node, send, answer, outcomes } = setUp();
    node.cork();
    send('acquire', 'a');
    send('transfer', 'b');
    node.uncork();
    await answer('a', CLOSED);
    expect(outcomes).toEqual(['a failed', 'b failed']);
  });

  it.each<[NodeVerb, unknown, string]>([
    ['release', REFUSAL, 'a failed'],
    ['undo', REFUSAL, 'a failed'],
    ['unshare', REFUSAL, 'a failed'],
    ['release', 0, 'a yes'],
    ['acquire', [0, ['me', 5]], 'a failed'],
    ['acquire', [0, ['other', 5]], 'a no'],
    ['renew', REFUSAL, 'a no'],
  ])('and the client itself sends a %s again, the reply %j means "%s"', async (verb, reply, outcome) => {
    const { client, send, answer, outcomes } = setUp();
    send(verb, 'a');
    await client.reconnect();
    await answer('a', reply);
    expect(outcomes).toEqual([outcome]);
  });
});

describe('A request to a Cluster', () => {
  it('names the state of the Cluster if that is why it gets no answer', async () => {
    const { node, pass } = setUp({ isCluster: true, nodes: () => [{}], cluster: async () => 'cluster_state:fail' });
    await Promise.all([expect(ask(node, PING, TIMEOUT_MS)).rejects.toThrow(/^CLUSTERDOWN /), pass(TIMEOUT_MS)]);
  });

  it('fails without waiting if one connection breaks while the client stays ready', async () => {
    const { send, answer, outcomes } = setUp({ isCluster: true });
    send('acquire', 'a');
    await answer('a', CLOSED);
    expect(outcomes).toEqual(['a failed']);
  });

  it('skips only the shard that does not answer', async () => {
    const primaryAddressOf = (slot: number): string => (slot === slotOf('a') ? 'silent:1' : 'other:1');
    const { node, send, pass, scriptsFor } = setUp({ isCluster: true, primaryAddressOf });
    send('acquire', 'a');
    await pass(TIMEOUT_MS);
    for (const key of ['a', 'b']) node.send({ ...PING, verb: 'inspect', key }, TIMEOUT_MS, IGNORE_REPLY, true);
    await pass(0);
    expect([scriptsFor('a').length, scriptsFor('b').length]).toEqual([1, 1]);
  });

  it('is repeated for a new primary only after its reply, so that a release does not look like a loss', async () => {
    let listener!: PrimariesListener;
    const observe = (given: PrimariesListener): void => void (listener = given);
    const primaries = { observe, clientConnected: () => undefined, releaseSent: () => undefined };
    const { send, answer, pass, scriptsFor } = setUp({ isCluster: true }, { primaries });
    send('release', 'a');
    listener.primaryChanged();
    await pass(0);
    expect(scriptsFor('a')).toHaveLength(1);
    await answer('a', 0);
    expect(scriptsFor('a')).toHaveLength(2);
  });

  it('names a permanent error of a server, also after a temporary one of the next server', async () => {
    const { client, node } = setUp({ isCluster: true, status: 'connecting' });
    for (const error of ['WRONGPASS invalid', 'connect ECONNREFUSED']) client.emit('node error', new Error(error));
    await expect(ask(node, PING, TIMEOUT_MS)).rejects.toThrow('WRONGPASS');
  });
});

describe('The logs of a node', () => {
  type Use = (logs: RedisNode['logs']) => Promise<unknown>;

  it.each<[string, unknown, Use]>([
    ['archive.replace', 'QUEUED', (logs) => logs.archive.replace('job', [], ['entry'], 1000)],
    ['read', 'QUEUED', (logs) => logs.read()],
    ['read', ['5', '0', ''], (logs) => logs.read(['job'])],
    ['archive.add', 'QUEUED', (logs) => logs.archive.add('job', ['1 entry'], 1000)],
    ['archive.read', [[], []], (logs) => logs.archive.read([{ log: 'job', since: 0, count: 1 }])],
  ])('reject `%s` after the reply %j, which no script returns', async (_, reply, use) => {
    const { node, client, pass } = setUp();
    const settled = jest.fn();
    use(node.logs).then(
      () => settled('resolved'),
      () => settled('rejected'),
    );
    client.scripts.at(-1)!.answer(reply);
    await pass(0);
    expect(settled.mock.calls).toEqual([['rejected']]);
  });

  it('make a silent server count as down, also in a process that takes no locks', async () => {
    const { node, pass } = setUp();
    await Promise.all([expect(node.logs.read()).rejects.toThrow('no answer'), pass(5000)]);
    expect(node.isDown).toBe(true);
  });

  it('make the client of a Cluster look for the successor of a silent primary', async () => {
    const refreshSlotsCache = jest.fn();
    const { node, pass } = setUp({ isCluster: true, refreshSlotsCache });
    await Promise.all([expect(node.logs.read()).rejects.toThrow('no answer'), pass(1000)]);
    expect(refreshSlotsCache).toHaveBeenCalledTimes(1);
  });
});

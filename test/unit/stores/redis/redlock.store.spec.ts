import { beforeEach, describe, expect, it, jest } from '@jest/globals';
import { LockOptionsError, LockUnavailableError } from '../../../../lib/common/errors.js';
import { systemRuntime } from '../../../../lib/common/runtime.js';
import type { QueueEntry } from '../../../../lib/stores/lock-store.js';
import { connectRedis } from '../../../../lib/stores/redis/connect-redis.js';
import type { LockNode, NodeRequest } from '../../../../lib/stores/redis/node/lock-node.js';
import { READERS } from '../../../../lib/stores/redis/node/reader-lua.js';
import type { RedisClient } from '../../../../lib/stores/redis/redis-client.js';
import { RedlockStore } from '../../../../lib/stores/redis/redlock.store.js';
import { TurnTaking } from '../../../../lib/stores/support/turn-taking.js';
import { promisedNode } from './promised.js';
import { ModelNode } from '../../../verification/simulation/tokens/model-node.js';

const TTL_MS = 10_000;
const WALL_MS = 1_800_000_000_000;

let models: ModelNode[];
let wallMs: number;
let store: RedlockStore;
/** Called before a node serves a request. A promise delays the request, and an error makes it fail. */
let beforeRequest: (request: NodeRequest, node: number) => Promise<void> | void;

beforeEach(() => {
  wallMs = WALL_MS;
  beforeRequest = () => undefined;
  models = Array.from({ length: 3 }, () => new ModelNode({ retentionMs: TTL_MS, quarantineMs: 0 }, () => 0));
  const nodes = models.map((model, index) =>
    promisedNode(`n${index}`, async (request) => {
      await beforeRequest(request, index);
      return model.serve(request);
    }),
  );
  store = new RedlockStore(
    nodes,
    { nodeTimeoutMs: TTL_MS, quarantineMs: 0, log: () => undefined },
    {
      clock: { monotonic: () => 0, wall: () => wallMs },
      timers: { start: () => () => undefined },
      random: { fraction: () => 0, id: () => 'id' },
    },
  );
});

async function grant(owner: string): Promise<number> {
  const result = await store.acquire('a', owner, TTL_MS);
  if (!result.acquired) throw new Error('not granted');
  await allReplies();
  return result.fencingToken;
}

/** Waits until all nodes have replied. The store itself only waits for a majority. */
function allReplies(): Promise<void> {
  return new Promise((resolve) => setImmediate(resolve));
}

const holders = (): (string | undefined)[] => models.map((model) => model.holder('a'));

describe('RedlockStore', () => {
  it('reports its health as degraded while a majority of the nodes replies, and then as down', async () => {
    const failing = new Set<number>();
    beforeRequest = ({ verb }, node) => {
      if (verb === 'ping' && failing.has(node)) throw new Error('refused');
    };
    const up = (node: string): object => ({ node, state: 'up', latencyMs: 0 });
    expect(await store.checkHealth()).toEqual({ status: 'up', nodes: [up('n0'), up('n1'), up('n2')] });
    failing.add(1);
    const down = { node: 'n1', state: 'down', reason: 'refused' };
    expect(await store.checkHealth()).toEqual({ status: 'degraded', nodes: [up('n0'), down, up('n2')] });
    failing.add(2);
    expect(await store.checkHealth()).toMatchObject({ status: 'down' });
  });

  it('repairs the lock and its fence on a node that lost them', async () => {
    const token = await grant('x');
    models[2]!.forgetAll();
    expect(await store.renew('a', 'x', TTL_MS)).toBe(true);
    await allReplies();
    expect(holders()).toEqual(['x', 'x', 'x']);
    expect(models[2]!.fence('a')).toBe(token);
  });

  it('repairs a fence with the highest one of the other nodes', async () => {
    const token = await grant('x');
    models[0]!.serve({ verb: 'raiseFence', key: 'a', owner: 'x', ttlMs: 0, minToken: token + 5 });
    models[2]!.forgetAll();
    await store.renew('a', 'x', TTL_MS);
    await allReplies();
    expect(models[2]!.fence('a')).toBe(token + 5);
  });

  it('repairs a shared lock so that other readers can join it', async () => {
    await store.shared.acquire('a', 'x', TTL_MS);
    await allReplies();
    models[2]!.forgetAll();
    await store.shared.renew('a', 'x', TTL_MS);
    await allReplies();
    expect(holders()).toEqual([READERS, READERS, READERS]);
  });

  it('keeps new readers away while a writer waits for readers', async () => {
    await store.shared.acquire('a', 'p/1', TTL_MS);
    expect(await store.acquire('a', 'writer/1', TTL_MS, {})).toMatchObject({ acquired: false, shared: true });
    expect(await store.shared.acquire('a', 'p/2', TTL_MS)).toMatchObject({ acquired: false });
    store.shared.withdrawWriter!('a', 'writer/1');
    expect(await store.shared.acquire('a', 'p/3', TTL_MS)).toMatchObject({ acquired: true });
  });

  it('counts only the releases of nodes that are in doubt, and reports these nodes as down', async () => {
    await grant('x');
    store.screenReplies((node) => ((node as LockNode).name === 'n0' ? undefined : { reason: 'replaced' }));
    await expect(store.acquire('b', 'x', TTL_MS)).rejects.toBeInstanceOf(LockUnavailableError);
    await expect(store.renew('a', 'x', TTL_MS)).rejects.toBeInstanceOf(LockUnavailableError);
    await expect(store.release('a', 'y')).rejects.toBeInstanceOf(LockUnavailableError);
    expect(await store.release('a', 'x')).toBe(true);
    expect((await store.checkHealth()).nodes.map(({ state }) => state)).toEqual(['up', 'down', 'down']);
  });

  it('reports at the end of a turn that the lock was lost', async () => {
    expect(await new TurnTaking(store).endTurn('a', 'x', { othersWait: () => undefined })).toBe(false);
  });

  it('passes a key on to the next call of its process', async () => {
    await grant('x');
    await new TurnTaking(store).passOn('a', 'x', () => void store.acquire('a', 'y', TTL_MS));
    await allReplies();
    expect(holders()).toEqual(['y', 'y', 'y']);
  });

  it.each(['inspect', 'release'])(
    'does not know the outcome of a forced release without a majority for `%s`',
    async (failing) => {
      await grant('x');
      models[0]!.forgetAll();
      beforeRequest = ({ verb }, node) => {
        if (verb === failing && node > 0) throw new Error('refused');
      };
      await expect(store.forceRelease('a')).rejects.toBeInstanceOf(LockUnavailableError);
    },
  );

  it('confirms completed work only if a majority has marked it, and then finds the mark of a single node', async () => {
    await grant('x');
    beforeRequest = ({ verb }, node) => {
      if (verb === 'markDone' && node > 0) throw new Error('refused');
    };
    await expect(store.markDone('a', 'x', 'work', TTL_MS)).rejects.toBeInstanceOf(LockUnavailableError);
    expect(models.map((model) => model.isDone('a', 'work'))).toEqual([true, false, false]);
    expect(await store.isDone('a', 'work')).toBe(true);
    beforeRequest = () => undefined;
    expect(await store.markDone('a', 'x', 'work', TTL_MS)).toBe(true);
  });

  it('renews many locks one by one if the nodes cannot renew them together', async () => {
    await grant('x');
    const answers = ['x', 'y'].map(
      (owner) =>
        new Promise((renewalAnswered, renewalFailed) => {
          store.renewMany([{ key: 'a', owner, renewals: 0, hasEnded: false, renewalAnswered, renewalFailed }], TTL_MS);
        }),
    );
    expect(await Promise.all(answers)).toEqual([true, false]);
  });

  it('does not repair a lock that a majority has lost', async () => {
    await grant('x');
    models[1]!.forgetAll();
    models[2]!.expireLock('a');
    expect(await store.renew('a', 'x', TTL_MS)).toBe(false);
    await allReplies();
    expect(holders()).toEqual(['x', undefined, undefined]);
  });

  it('does not repair a node that has granted the key to another owner', async () => {
    await grant('x');
    models[2]!.forgetAll();
    models[2]!.serve({ verb: 'acquire', key: 'a', owner: 'y', ttlMs: TTL_MS, minToken: 0 });
    expect(await store.renew('a', 'x', TTL_MS)).toBe(true);
    await allReplies();
    expect(holders()).toEqual(['x', 'x', 'y']);
  });

  it('does not repair a lock that is released during its renewal', async () => {
    await grant('x');
    models[2]!.forgetAll();
    let replyLast: () => void = () => undefined;
    const delay = new Promise<void>((resolve) => (replyLast = resolve));
    beforeRequest = ({ verb }, node) => (verb === 'renew' && node === 2 ? delay : undefined);
    expect(await store.renew('a', 'x', TTL_MS)).toBe(true);
    expect(await store.release('a', 'x')).toBe(true);
    replyLast();
    await allReplies();
    expect(holders()).toEqual([undefined, undefined, undefined]);
  });

  /** The last node has lost both keys of the owner, and answers these renewals only when the test says so. */
  async function renewWithSlowNode(keys: readonly string[]): Promise<(() => void)[]> {
    for (const key of ['a', 'b']) await store.acquire(key, 'x', TTL_MS);
    await allReplies();
    models[2]!.forgetAll();
    const replies: (() => void)[] = [];
    beforeRequest = ({ verb }, node) =>
      verb === 'renew' && node === 2 ? new Promise((resolve) => replies.push(resolve)) : undefined;
    await Promise.all(keys.map((key) => store.renew(key, 'x', TTL_MS)));
    return replies;
  }

  it.each([
    { keys: ['a', 'b'], repliesBefore: 0 },
    { keys: ['a', 'a'], repliesBefore: 0 },
    { keys: ['a', 'a'], repliesBefore: 1 },
  ])('does not repair a lock that is released during several renewals: %j', async ({ keys, repliesBefore }) => {
    const replies = await renewWithSlowNode(keys);
    for (const reply of replies.splice(0, repliesBefore)) reply();
    await allReplies();
    await Promise.all(['a', 'b'].map((key) => store.release(key, 'x')));
    for (const reply of replies) reply();
    await allReplies();
    expect(['a', 'b'].map((key) => models[2]!.holder(key))).toEqual([undefined, undefined]);
  });

  it('repairs each key of a lock on several keys', async () => {
    for (const reply of await renewWithSlowNode(['a', 'b'])) reply();
    await allReplies();
    expect(['a', 'b'].map((key) => models[2]!.holder(key))).toEqual(['x', 'x']);
  });

  it('transfers a lock with a majority, and does not repair it for the previous owner', async () => {
    await grant('x');
    models[2]!.forgetAll();
    let replyLast: () => void = () => undefined;
    const delay = new Promise<void>((resolve) => (replyLast = resolve));
    beforeRequest = ({ verb }, node) => (verb === 'renew' && node === 2 ? delay : undefined);
    const renewal = store.renew('a', 'x', TTL_MS);
    expect(await store.transfer('a', 'x', 'y', TTL_MS)).toBe(true);
    expect(await renewal).toBe(true);
    replyLast();
    await allReplies();
    expect(holders()).toEqual(['y', 'y', undefined]);
    expect(await store.renew('a', 'x', TTL_MS)).toBe(false);
    expect(await store.renew('a', 'y', TTL_MS)).toBe(true);
    await allReplies();
    expect(holders()).toEqual(['y', 'y', 'y']);
  });

  it('does not know the outcome of a transfer if only a minority replies', async () => {
    await grant('x');
    beforeRequest = (_, node) => {
      if (node > 0) throw new Error('refused');
    };
    await expect(store.transfer('a', 'x', 'y', TTL_MS)).rejects.toBeInstanceOf(LockUnavailableError);
    beforeRequest = () => undefined;
    expect(await store.transfer('a', 'x', 'y', TTL_MS)).toBe(true);
    expect(await store.transfer('a', 'x', 'z', TTL_MS)).toBe(false);
  });

  it.each([0, -60_000])(
    'grants a higher token after all nodes lost their data and its clock moved by %i ms',
    async (clockStepMs) => {
      const first = await grant('x');
      for (const model of models) model.forgetAll();
      wallMs += clockStepMs;
      const second = await grant('y');
      expect(first).toBe(WALL_MS * 1000);
      expect(second).toBeGreaterThan(first);
    },
  );

  it('keeps the token of a clock that was ahead once to its key', async () => {
    wallMs += 365 * 86_400_000;
    const future = await grant('x');
    await store.release('a', 'x');
    wallMs = WALL_MS;
    expect(await grant('y')).toBe(future + 1);
    expect(await store.acquire('b', 'y', TTL_MS)).toMatchObject({ fencingToken: WALL_MS * 1000 + 1 });
  });

  it('proposes tokens above the floor of a failover, however far ahead it is', async () => {
    const floor = (WALL_MS + 86_400_000) * 1000;
    store.proposeAbove(floor);
    expect(await grant('x')).toBe(floor + 1);
    expect(await store.acquire('b', 'y', TTL_MS)).toMatchObject({ fencingToken: floor + 2 });
  });

  it('returns the highest fence of the nodes as the token, and writes it to a majority', async () => {
    const ahead = WALL_MS * 1000 + 5000;
    models[1]!.serve({ verb: 'acquire', key: 'a', owner: 'y', ttlMs: TTL_MS, minToken: ahead });
    models[1]!.expireLock('a');
    expect(await grant('x')).toBe(ahead + 1);
    expect(models.filter((model) => model.fence('a') === ahead + 1).length).toBeGreaterThanOrEqual(2);
  });

  it('releases the nodes that granted the key when the majority refused it', async () => {
    for (const model of models.slice(0, 2))
      model.serve({ verb: 'acquire', key: 'a', owner: 'y', ttlMs: TTL_MS, minToken: 0 });
    expect(await store.acquire('a', 'x', TTL_MS)).toEqual({ acquired: false, retryAfterMs: TTL_MS, owner: 'y' });
    await allReplies();
    expect(holders()).toEqual(['y', 'y', undefined]);
  });
});

describe('RedlockStore on a single node with a queue', () => {
  it('removes the previous attempt from the queue first if it is not subscribed to hand-offs', async () => {
    const sent: NodeRequest[] = [];
    const node: LockNode = {
      name: 'n',
      send: (request, _timeoutMs, handler) => {
        sent.push(request);
        queueMicrotask(() => handler.onReply(node, { status: 'no', token: 0, holder: { owner: 'y', remainingMs: 5 } }));
      },
      handOffs: {
        listen: () => () => undefined,
        expect: () => undefined,
        attemptAnswered: () => undefined,
        abandon: () => undefined,
        forget: () => undefined,
      },
      close: async () => undefined,
    };
    const settings = { nodeTimeoutMs: TTL_MS, quarantineMs: 0, log: () => undefined };
    const unsubscribed = new RedlockStore([node], settings, systemRuntime);
    for (const previousOwner of [undefined, 'p/before'])
      expect(await unsubscribed.acquire('a', 'p/x', TTL_MS, { joinsQueue: true, previousOwner })).toMatchObject({
        acquired: false,
      });
    expect(sent.map(({ verb, key, owner }) => [verb, key, owner])).toEqual([
      ['acquire', 'a', 'p/x'],
      ['leave', 'a', 'p/before'],
      ['acquire', 'a', 'p/x'],
    ]);
  });

  it('expects no hand-off for an attempt that failed, because the attempt is undone', async () => {
    const sent: NodeRequest[] = [];
    const expected = new Map<string, QueueEntry>();
    const node: LockNode = {
      name: 'n',
      send: (request, _timeoutMs, handler) => {
        sent.push(request);
        if (request.verb === 'queue') queueMicrotask(() => handler.onFailure(node, { reason: 'no answer' }));
      },
      handOffs: {
        listen: () => () => undefined,
        expect: (_key, owner, queueEntry) => expected.set(owner, queueEntry) && 'secret',
        attemptAnswered: () => undefined,
        abandon: (owner) => void expected.delete(owner),
        forget: (owner) => void expected.delete(owner),
      },
      close: async () => undefined,
    };
    const runtime = { ...systemRuntime, random: { fraction: () => 0, id: () => 'id' } };
    const queueing = new RedlockStore(
      [node],
      { nodeTimeoutMs: TTL_MS, quarantineMs: 0, log: () => undefined },
      runtime,
    );
    await expect(queueing.acquire('a', 'p/x', TTL_MS, { joinsQueue: true })).rejects.toThrow('no answer');
    expect(sent.map(({ verb, owner }) => [verb, owner])).toEqual([
      ['queue', 'p/x'],
      ['undo', 'p/x'],
    ]);
    expect(expected.size).toBe(0);
  });
});

describe('The hand-offs of a RedlockStore', () => {
  function setUp(nodeCount: number) {
    const handOffs = {
      listen: () => () => undefined,
      expect: () => 'secret',
      attemptAnswered: jest.fn(),
      abandon: jest.fn(),
      forget: jest.fn(),
    };
    const nodes = models.slice(0, nodeCount).map((model) =>
      Object.assign(
        promisedNode('n', async (request) => model.serve(request)),
        { handOffs },
      ),
    );
    const settings = { nodeTimeoutMs: TTL_MS, quarantineMs: 0, log: () => undefined };
    return { handOffs, queueing: new RedlockStore(nodes, settings, systemRuntime) };
  }

  it('are no longer expected for an attempt that has got the key, or has left the queue', async () => {
    const { handOffs, queueing } = setUp(1);
    await queueing.acquire('a', 'p/x', TTL_MS, { joinsQueue: true });
    expect(handOffs.forget.mock.calls).toEqual([['p/x']]);
    expect(await queueing.shared.acquire('a', 'p/y', TTL_MS, { joinsQueue: true })).toMatchObject({ queued: true });
    queueing.leaveQueue!('a', 'p/y');
    expect(handOffs.abandon.mock.calls).toEqual([['p/y']]);
  });

  it('are not used on several nodes, which would each choose another waiter', async () => {
    await grant('x');
    const { queueing } = setUp(3);
    expect(await queueing.acquire('a', 'p/y', TTL_MS, { joinsQueue: true })).not.toHaveProperty('queued');
  });
});

it('A RedlockStore warns once about a minHold that is longer than the quarantine', async () => {
  const warnings: string[] = [];
  const nodes = models.map((model, index) => promisedNode(`n${index}`, async (request) => model.serve(request)));
  const settings = { nodeTimeoutMs: TTL_MS, quarantineMs: 1000, log: (line: string) => void warnings.push(line) };
  const quarantined = new RedlockStore(nodes, settings, systemRuntime);
  for (const keepForMs of [1000, 2000, 3000]) await quarantined.release('a', 'owner', keepForMs);
  expect(warnings).toEqual([expect.stringContaining('a minHold of 2000 ms, which is longer than the quarantine')]);
});

it.each([
  [3, 1000, 1],
  [3, 0, 0],
  [1, 1000, 1],
])('%i nodes with a quarantine of %i ms warn %i times about a longer ttl', async (length, quarantineMs, warnings) => {
  const nodes = Array.from({ length }, (_, at) => promisedNode(`n${at}`, async () => ({ status: 'yes', token: 1 })));
  for (const isShared of [false, true]) {
    const log = jest.fn();
    const tested = new RedlockStore(nodes, { nodeTimeoutMs: TTL_MS, quarantineMs, log }, systemRuntime);
    await (isShared ? tested.shared : tested).acquire('a', 'x', 2000);
    expect(log).toHaveBeenCalledTimes(warnings);
  }
});

it.each([
  ['only this process', 1, []],
  ['two other processes', 3, [[2]]],
])('A RedlockStore counts who else waits if the end of a turn notifies %s', async (_, subscribers, calls) => {
  const nodes = [subscribers, 0, subscribers].map((token, index) =>
    Object.assign(
      promisedNode(`n${index}`, async () => ({ status: 'yes', token })),
      { isSubscribed: () => true },
    ),
  );
  const settings = { nodeTimeoutMs: TTL_MS, quarantineMs: 0, log: () => undefined };
  const othersWait = jest.fn();
  await new TurnTaking(new RedlockStore(nodes, settings, systemRuntime)).endTurn('a', 'x', { othersWait });
  await allReplies();
  expect(othersWait.mock.calls).toEqual(calls);
});

it('A RedlockStore renews locks one by one if only some nodes can renew them together', async () => {
  const nodes = models.map((_, index) => promisedNode(`n${index}`, async () => ({ status: 'yes', token: 1 })));
  nodes[0]!.renewMany = () => undefined;
  const mixed = new RedlockStore(
    nodes,
    { nodeTimeoutMs: TTL_MS, quarantineMs: 0, log: () => undefined },
    systemRuntime,
  );
  const renewed = new Promise((renewalAnswered, renewalFailed) => {
    mixed.renewMany([{ key: 'a', owner: 'x', renewals: 0, hasEnded: false, renewalAnswered, renewalFailed }], TTL_MS);
  });
  expect(await renewed).toBe(true);
});

it('A RedlockStore ends its subscription to releases on each node', () => {
  const subscribed = new Set<string>();
  const nodes = models.map((model, index): LockNode => {
    const name = `n${index}`;
    const onRelease = (): (() => void) => {
      subscribed.add(name);
      return () => void subscribed.delete(name);
    };
    return Object.assign(
      promisedNode(name, async (request) => model.serve(request)),
      { onRelease },
    );
  });
  const settings = { nodeTimeoutMs: TTL_MS, quarantineMs: 0, log: () => undefined };
  const stop = new RedlockStore(nodes, settings, systemRuntime).onRelease('a', () => undefined);
  expect(subscribed.size).toBe(3);
  stop();
  expect(subscribed.size).toBe(0);
});

it('A RedlockStore names no end of a quarantine that has not begun', async () => {
  const node = promisedNode('n', async () => ({ status: 'quarantined', remainingMs: 1000, isPending: true }));
  const settings = { nodeTimeoutMs: TTL_MS, quarantineMs: 1000, log: () => undefined };
  const [health] = (await new RedlockStore([node], settings, systemRuntime).checkHealth()).nodes;
  expect(health).toMatchObject({ state: 'quarantine' });
  expect(health).not.toHaveProperty('untilMs');
});

it('A RedlockStore with the option `replicas` refuses a client that cannot open a second connection', async () => {
  const client = { evalsha: async () => 0 } as unknown as RedisClient;
  const opened = connectRedis({ nodes: [client], replicas: 1, ttlMs: TTL_MS });
  await expect(opened).rejects.toBeInstanceOf(LockOptionsError);
  await expect(opened).rejects.toHaveProperty('value', 'replicas');
});

it('A RedlockStore with `replicas` writes no marks with the release, which would free the key before they have them', () => {
  const settings = { nodeTimeoutMs: TTL_MS, quarantineMs: 0, log: () => undefined, waitsForReplicas: true };
  expect(new RedlockStore([], settings, systemRuntime).combinesMarks).toBe(false);
});

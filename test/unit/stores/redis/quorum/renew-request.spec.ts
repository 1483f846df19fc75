import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { beforeEach, describe, expect, it } from '@jest/globals';
import { LockUnavailableError } from '../../../../../lib/common/errors.js';
import type { RenewalRequest } from '../../../../../lib/stores/lock-store.js';
import type { LockNode, RenewalBatch, BatchRenewalHandler } from '../../../../../lib/stores/redis/node/lock-node.js';
import { classify } from '../../../../../lib/stores/redis/node/node-errors.js';
import { BatchRenewal } from '../../../../../lib/stores/redis/quorum/renew-request.js';
import { NodeGroup } from '../../../../../lib/stores/redis/quorum/quorum-request.js';
import { RedlockStore } from '../../../../../lib/stores/redis/redlock.store.js';
import { ManualRuntime } from '../../../../../lib/testing/manual-runtime.js';
import { promisedNode } from '../promised.js';

setFlagsFromString('--expose-gc');
const collectGarbage = runInNewContext('gc') as () => void;

const TTL_MS = 30_000;
const RENEWALS_PER_MINUTE = 6;

/** A node that replies when the test tells it to. */
class ManualNode implements LockNode {
  readonly batches: RenewalBatch[] = [];
  #handler!: BatchRenewalHandler;

  constructor(readonly name: string) {}

  renewMany(batch: RenewalBatch, _timeoutMs: number, handler: BatchRenewalHandler): void {
    this.batches.push(batch);
    this.#handler = handler;
  }

  reply(refused: readonly number[]): void {
    this.#handler.onRenewed(this, refused);
  }

  fail(reason: string): void {
    this.#handler.onFailure(this, classify(reason));
  }

  send(): never {
    throw new Error('a batch must not send single requests');
  }

  async close(): Promise<void> {}
}

class TestLock implements RenewalRequest {
  readonly owner: string;
  /** What the batch reported: whether the lock was renewed, or an error. */
  readonly results: unknown[] = [];
  hasEnded = false;

  constructor(
    readonly key: string,
    readonly renewals = 0,
  ) {
    this.owner = `owner of ${key}`;
  }

  renewalAnswered(renewed: boolean): void {
    this.results.push(renewed);
  }

  renewalFailed(error: unknown): void {
    this.results.push(error);
  }
}

let nodes: [ManualNode, ManualNode, ManualNode];
let locks: [TestLock, TestLock, TestLock];
/** The keys that were renewed with a request of their own. */
let renewedSingly: string[];
/** The reply to each of these requests. */
let renewOne: () => Promise<boolean>;

beforeEach(() => {
  nodes = [new ManualNode('a'), new ManualNode('b'), new ManualNode('c')];
  locks = [new TestLock('x'), new TestLock('y'), new TestLock('z')];
  renewedSingly = [];
  renewOne = async () => true;
});

function send(requests: readonly RenewalRequest[] = locks): NodeGroup {
  const renew = ({ key }: RenewalRequest): Promise<boolean> => {
    renewedSingly.push(key);
    return renewOne();
  };
  const group = new NodeGroup(nodes, 50, { wall: () => 0 });
  new BatchRenewal(requests, group, renew).send(TTL_MS);
  return group;
}

/** Waits until the callbacks of all settled promises have run. */
const settled = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));
const results = (): unknown[][] => locks.map((lock) => lock.results);

describe('BatchRenewal', () => {
  it('renews all locks with one request to each node, as soon as a majority has replied', async () => {
    send();
    nodes[0].reply([]);
    await settled();
    expect(results()).toEqual([[], [], []]);
    nodes[2].reply([]);
    await settled();
    expect(results()).toEqual([[true], [true], [true]]);
    expect(nodes.map(({ batches }) => batches.length)).toEqual([1, 1, 1]);
    expect(renewedSingly).toEqual([]);
  });

  it.each([[true], [false]])(
    'renews a lock that a node refused with a request of its own, and reports its result: %s',
    async (renewed) => {
      renewOne = async () => renewed;
      send();
      nodes[0].reply([1]);
      nodes[1].reply([]);
      await settled();
      expect(renewedSingly).toEqual(['y']);
      expect(results()).toEqual([[true], [renewed], [true]]);
    },
  );

  it('reports the error when that request fails', async () => {
    const error = new Error('unreachable');
    renewOne = async () => Promise.reject(error);
    send();
    nodes[0].reply([1]);
    nodes[1].reply([1]);
    await settled();
    expect(renewedSingly).toEqual(['y']);
    expect(results()).toEqual([[true], [error], [true]]);
  });

  it('repairs the locks that a node lost, also when this node replies last', async () => {
    renewOne = async () => Promise.reject(new Error('the next renewal tries again'));
    send();
    nodes[0].reply([]);
    nodes[1].reply([]);
    await settled();
    nodes[2].reply([0, 2]);
    await settled();
    expect(renewedSingly).toEqual(['x', 'z']);
    expect(results()).toEqual([[true], [true], [true]]);
  });

  it('renews a lock that several nodes refused only once more', async () => {
    send();
    for (const node of nodes) node.reply([1]);
    await settled();
    expect(renewedSingly).toEqual(['y']);
  });

  it('sends no further request for a lock that has ended', async () => {
    send();
    locks[0].hasEnded = true;
    locks[1].hasEnded = true;
    nodes[0].reply([0]);
    nodes[1].reply([]);
    await settled();
    nodes[2].reply([1]);
    await settled();
    expect(renewedSingly).toEqual([]);
    expect(results()).toEqual([[false], [true], [true]]);
  });

  it('reports LockUnavailableError once when a majority can no longer reply', async () => {
    send();
    nodes[0].fail('not connected');
    await settled();
    expect(results()).toEqual([[], [], []]);
    nodes[1].fail('no answer within 50 ms');
    await settled();
    nodes[2].reply([]);
    await settled();
    for (const { key, results } of locks) {
      expect(results).toEqual([expect.any(LockUnavailableError)]);
      expect(results[0]).toMatchObject({
        key,
        causes: [
          { node: 'a', reason: 'not connected' },
          { node: 'b', reason: 'no answer within 50 ms' },
        ],
      });
    }
  });

  it('does not count the replies of nodes that are in doubt', () => {
    send().screenReplies(({ name }) => (name === 'a' ? undefined : { reason: 'replaced' }));
    for (const node of nodes) node.reply([]);
    expect(locks[0].results).toEqual([expect.any(LockUnavailableError)]);
  });

  it('renews all locks while one node is down', async () => {
    send();
    nodes[1].fail('not connected');
    nodes[0].reply([]);
    nodes[2].reply([]);
    await settled();
    expect(results()).toEqual([[true], [true], [true]]);
  });

  it('sends all owners in one argument, and extends a fence only about once a minute', () => {
    send([new TestLock('x', 0), new TestLock('y', RENEWALS_PER_MINUTE - 1), new TestLock('z', RENEWALS_PER_MINUTE)]);
    expect(nodes[1].batches).toEqual([
      {
        locks: ['x', 'y', 'z'].map((key) => expect.objectContaining({ key, owner: `owner of ${key}` })),
        names: ['lock:{x}', 'lock:{y}', 'lock:{z}', 'lock:{y}:fence'],
        owners: 'owner of x\nowner of y\nowner of z\n',
        ttlMs: TTL_MS,
      },
    ]);
  });
});

describe('The renewal of one lock', () => {
  it('does not stay in memory after the nodes have replied', async () => {
    const requests: WeakRef<object>[] = [];
    const node = promisedNode('a', async (request) => {
      requests.push(new WeakRef(request));
      return { status: 'yes', token: 1 };
    });
    const settings = { nodeTimeoutMs: 50, quarantineMs: 0, log: () => undefined };
    const store = new RedlockStore([node], settings, new ManualRuntime());
    for (let round = 0; round < 100; round++) await store.renew('x', 'owner', TTL_MS);
    await settled();
    collectGarbage();
    expect(requests.filter((request) => request.deref()).length).toBeLessThan(10);
    // The store itself must outlive the collection.
    expect(await store.renew('x', 'owner', TTL_MS)).toBe(true);
  });
});

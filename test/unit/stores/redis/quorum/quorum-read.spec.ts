import { describe, expect, it } from '@jest/globals';
import { LockUnavailableError } from '../../../../../lib/common/errors.js';
import { systemRuntime } from '../../../../../lib/common/runtime.js';
import type { LockNode, NodeReply, ReplyHandler } from '../../../../../lib/stores/redis/node/lock-node.js';
import { READERS } from '../../../../../lib/stores/redis/node/reader-lua.js';
import { RedlockStore } from '../../../../../lib/stores/redis/redlock.store.js';

const REPLIES = {
  marked: { status: 'yes', token: 0 },
  unmarked: { status: 'no', token: 0 },
  quarantined: { status: 'quarantined', remainingMs: 1000 },
} satisfies Record<string, NodeReply>;
type Answer = keyof typeof REPLIES | 'down';

/** A store on nodes that answer only when the test says so. */
function openStore(count: number): { store: RedlockStore; answer(index: number, answer: Answer | NodeReply): void } {
  const handlers: ReplyHandler[] = [];
  const nodes = Array.from({ length: count }, (_, index): LockNode => {
    return { name: `n${index}`, send: (_request, _ms, handler) => (handlers[index] = handler), close: async () => {} };
  });
  const store = new RedlockStore(nodes, { nodeTimeoutMs: 50, quarantineMs: 0, log: () => undefined }, systemRuntime);
  const answer = (index: number, reply: Answer | NodeReply): void => {
    if (reply === 'down') handlers[index]!.onFailure(nodes[index]!, { reason: 'down' });
    else handlers[index]!.onReply(nodes[index]!, typeof reply === 'string' ? REPLIES[reply] : reply);
  };
  return { store, answer };
}

describe('isDone on several nodes', () => {
  it.each<[Answer[], boolean | 'unknown']>([
    [['marked'], true],
    [['down', 'down', 'marked'], true],
    [['unmarked', 'unmarked', 'marked'], true],
    [['unmarked', 'unmarked', 'unmarked'], false],
    [['unmarked', 'down', 'unmarked'], false],
    [['unmarked', 'unmarked', 'quarantined'], false],
    [['unmarked', 'down', 'down'], 'unknown'],
    [['unmarked', 'quarantined', 'quarantined'], 'unknown'],
  ])('is decided only by the last of the answers %j: %s', async (answers, expected) => {
    const { store, answer } = openStore(3);
    let outcome: unknown = 'pending';
    const decided = store.isDone('a', 'work').then(
      (isDone) => (outcome = isDone),
      (error: unknown) => (outcome = error instanceof LockUnavailableError ? 'unknown' : error),
    );
    for (const [index, each] of answers.entries()) {
      await new Promise((resolve) => setImmediate(resolve));
      expect(outcome).toBe('pending');
      answer(index, each);
    }
    await decided;
    expect(outcome).toBe(expected);
  });
});

describe('inspect on several nodes', () => {
  it.each([
    [[3, 2, 1], { locked: true, readers: 2 }],
    [[3, 0, 0], { locked: false, readers: 3 }],
  ])('reports the readers %j of the nodes as %j', async (counts, expected) => {
    const { store, answer } = openStore(3);
    const state = store.inspect('a');
    for (const [index, readers] of counts.entries()) {
      const held = { ...REPLIES.marked, state: { owner: READERS, remainingMs: 1000, readers } };
      answer(index, readers > 0 ? held : 'unmarked');
    }
    expect(await state).toMatchObject(expected);
  });

  it.each([
    [[9000, 5000, 1000], 5000],
    [[9000], 9000],
  ])('reports the leases %j of three nodes as %i ms', async (leases, expected) => {
    const { store, answer } = openStore(3);
    const state = store.inspect('a');
    for (const index of [0, 1, 2]) {
      const remainingMs = leases[index];
      answer(index, remainingMs ? { ...REPLIES.marked, state: { owner: 'x', remainingMs } } : 'unmarked');
    }
    expect(await state).toMatchObject({ remainingMs: expected, nodes: { holding: leases.length } });
  });

  it('names the last completed work that most nodes have', async () => {
    const { store, answer } = openStore(3);
    const state = store.inspect('a');
    for (const [index, lastDone] of ['old', 'new', 'new'].entries()) answer(index, { ...REPLIES.unmarked, lastDone });
    expect(await state).toEqual({ locked: false, lastDone: 'new' });
  });
});

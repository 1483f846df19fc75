import { describe, expect, it } from '@jest/globals';
import { LockUnavailableError } from '../../../../../lib/common/errors.js';
import type { NodeReply } from '../../../../../lib/stores/redis/node/lock-node.js';
import { RedlockStore } from '../../../../../lib/stores/redis/redlock.store.js';
import { ManualRuntime } from '../../../../../lib/testing/manual-runtime.js';
import { promisedNode } from '../promised.js';

/** Three nodes grant the key with different tokens, so that a second round has to write the highest one. */
function attemptWithSecondRound(raiseFence: () => Promise<NodeReply>, tokens = [1, 2, 3]) {
  const undone = new Set<number>();
  const nodes = tokens.map((token) =>
    promisedNode(`node ${token}`, async ({ verb }) => {
      if (verb === 'raiseFence') return raiseFence();
      if (verb !== 'acquire') undone.add(token);
      return { status: 'yes', token };
    }),
  );
  const settings = { nodeTimeoutMs: 1000, quarantineMs: 0, log: () => undefined };
  return { undone, result: new RedlockStore(nodes, settings, new ManualRuntime()).acquire('a', 'me', 30_000) };
}

describe('An attempt whose token does not reach a majority', () => {
  it('is refused and undone if the nodes refuse the token', async () => {
    const { result, undone } = attemptWithSecondRound(async () => ({ status: 'no', token: 0 }));
    expect(await result).toEqual({ acquired: false, splitVote: true });
    expect(undone).toEqual(new Set([1, 2, 3]));
  });

  it('fails and is undone if the nodes do not answer', async () => {
    const { result, undone } = attemptWithSecondRound(() => Promise.reject(new Error('no answer')));
    await expect(result).rejects.toThrow(LockUnavailableError);
    expect(undone).toEqual(new Set([1, 2, 3]));
  });
});

it('A lock is not undone because the last node grants it with a higher token', async () => {
  const { result, undone } = attemptWithSecondRound(() => Promise.reject(new Error('no answer')), [1, 1, 5]);
  expect(await result).toEqual({ acquired: true, fencingToken: 1 });
  await new Promise((resolve) => setImmediate(resolve));
  expect(undone.size).toBe(0);
});

describe('A grant that arrives after the timeout of its node', () => {
  const GRANT: NodeReply = { status: 'yes', token: 1 };

  /** Returns the requests that the last of three nodes gets because of its late reply. */
  async function requestsAfter(replyOfOthers: NodeReply, lateReply: NodeReply): Promise<string[]> {
    const verbs: string[] = [];
    let replyLate: ((reply: NodeReply) => void) | undefined;
    const slow = promisedNode('slow', ({ verb }, _timeoutMs, onLateReply) => {
      verbs.push(verb);
      replyLate ??= onLateReply;
      return Promise.reject(new Error('no answer'));
    });
    const others = ['one', 'two'].map((name) => promisedNode(name, async () => replyOfOthers));
    const settings = { nodeTimeoutMs: 1000, quarantineMs: 0, log: () => undefined };
    await new RedlockStore([...others, slow], settings, new ManualRuntime()).acquire('a', 'me', 30_000);
    verbs.length = 0;
    replyLate!(lateReply);
    return verbs;
  }

  it('is undone if the attempt was refused, unlike a late refusal', async () => {
    const refusal: NodeReply = { status: 'no', token: 0, holder: { owner: 'x', remainingMs: 1000 } };
    expect(await requestsAfter(refusal, GRANT)).toEqual(['undo']);
    expect(await requestsAfter(refusal, refusal)).toEqual([]);
  });

  it('stays if the attempt has the lock', async () => {
    expect(await requestsAfter(GRANT, GRANT)).toEqual([]);
  });
});

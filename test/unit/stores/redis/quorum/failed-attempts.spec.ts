import { describe, expect, it } from '@jest/globals';
import { LockUnavailableError } from '../../../../../lib/common/errors.js';
import type { NodeReply } from '../../../../../lib/stores/redis/node/lock-node.js';
import { RedlockStore } from '../../../../../lib/stores/redis/redlock.store.js';
import { ManualRuntime } from '../../../../../lib/testing/manual-runtime.js';
import { promisedNode } from '../promised.js';

/** Three nodes grant the key with different tokens, so that a second round has to write the highest one. */
function attemptWithSecondRound(raiseFence: () => Promise<NodeReply>) {
  const undone = new Set<number>();
  const nodes = [1, 2, 3].map((token) =>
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

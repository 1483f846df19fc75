import { describe, expect, it, jest } from '@jest/globals';
import { IGNORE_REPLY } from '../../../../../lib/stores/redis/node/lock-node.js';
import type { LockNode, NodeReply, NodeRequest } from '../../../../../lib/stores/redis/node/lock-node.js';
import { LockScripts } from '../../../../../lib/stores/redis/node/lock-scripts.js';
import { FENCE_RETENTION_MS } from '../../../../../lib/stores/redis/node/lua.js';
import type { RedisClient } from '../../../../../lib/stores/redis/redis-client.js';
import type { Primaries } from '../../../../../lib/stores/redis/replicas/primaries.js';
import { ReplicaAcknowledgments } from '../../../../../lib/stores/redis/replicas/replica-acknowledgments.js';

const ATTEMPT: NodeRequest = { verb: 'acquire', key: 'a', owner: 'me', ttlMs: 30_000, minToken: 1 };

function primariesWith(replicate: (write: unknown) => Promise<unknown>): Primaries {
  return {
    withPrimaryOf: (_: string, use: (primary: object) => unknown) => use({ replicate }),
  } as unknown as Primaries;
}

/** Returns what counts as the vote of a node that has granted the key, and then gives this reply to the repeated write. */
function voteAfter(repeatedReply: unknown, request = ATTEMPT): Promise<NodeReply['status'] | 'failure'> {
  const primaries = primariesWith(async () => repeatedReply);
  const acknowledgments = new ReplicaAcknowledgments({} as RedisClient, primaries, 'lock');
  return new Promise((resolve) => {
    const handler = acknowledgments.guard(request, 1000, {
      onReply: (_, { status }) => resolve(status),
      onFailure: () => resolve('failure'),
      onLateReply: () => undefined,
    });
    handler.onReply({} as LockNode, { status: 'yes', token: 1 });
  });
}

describe('A grant with the option `replicas`', () => {
  it.each([
    ['counts if the primary still has the lock', 0, 'yes'],
    ['fails if a new primary lacks the lock', [0, 0], 'failure'],
    ['fails after an unknown reply', 'OK', 'failure'],
  ])('%s', async (_, reply, vote) => {
    expect(await voteAfter(reply)).toBe(vote);
  });

  it.each(['queue', 'share'] as const)('also needs the replicas for a `%s`', async (verb) => {
    expect(await voteAfter([0, 0], { ...ATTEMPT, verb })).toBe('failure');
  });
});

describe('The option `replicas`', () => {
  it('holds back requests that give a key to an owner while replicas are missing, but no renewal or release', () => {
    const primaries = { missingReasonFor: () => 'no replica' } as unknown as Primaries;
    const acknowledgments = new ReplicaAcknowledgments({} as RedisClient, primaries, 'lock');
    const verbs = ['acquire', 'queue', 'share', 'transfer', 'renew', 'repair', 'release', 'markDone'] as const;
    const heldBack = verbs.filter((verb) => acknowledgments.obstacleFor({ ...ATTEMPT, verb }));
    expect(heldBack).toEqual(['acquire', 'queue', 'share', 'transfer']);
  });

  it.each(['renew', 'renewShared'] as const)('looks for a replaced primary with each `%s`', (verb) => {
    const renewalSent = jest.fn();
    const acknowledgments = new ReplicaAcknowledgments(
      {} as RedisClient,
      { renewalSent } as unknown as Primaries,
      'lock',
    );
    acknowledgments.guard({ ...ATTEMPT, verb }, 1000, IGNORE_REPLY);
    expect(renewalSent).toHaveBeenCalled();
  });

  it.each<[NodeRequest, NodeRequest]>([
    [
      { ...ATTEMPT, verb: 'transfer', newOwner: 'next' },
      { ...ATTEMPT, verb: 'renew', owner: 'next', minToken: 0 },
    ],
    [
      { ...ATTEMPT, verb: 'share' },
      { ...ATTEMPT, verb: 'renewShared', minToken: 0 },
    ],
  ])('confirms a `$verb` with a renewal of the lock that it has made', (request, renewal) => {
    const replicate = jest.fn(async (_write: unknown) => 0);
    const primaries = primariesWith(replicate);
    const guarded = new ReplicaAcknowledgments({} as RedisClient, primaries, 'lock').guard(request, 1000, IGNORE_REPLY);
    guarded.onReply({} as LockNode, { status: 'yes', token: 1 });
    const scripts = new LockScripts(0, FENCE_RETENTION_MS, false, 'lock');
    expect(replicate.mock.calls[0]![0]).toEqual(scripts.buildCall(renewal));
  });

  it('passes on a failure, a late grant and a quarantine without waiting for replicas', () => {
    const handler = { onReply: jest.fn(), onFailure: jest.fn(), onLateReply: jest.fn() };
    const guarded = new ReplicaAcknowledgments({} as RedisClient, {} as Primaries, 'lock').guard(
      ATTEMPT,
      1000,
      handler,
    );
    const node = {} as LockNode;
    const grant: NodeReply = { status: 'yes', token: 1 };
    const quarantine: NodeReply = { status: 'quarantined', remainingMs: 5 };
    guarded.onFailure(node, { reason: 'no answer' });
    guarded.onLateReply(node, grant);
    guarded.onReply(node, quarantine);
    expect(handler.onFailure.mock.calls).toEqual([[node, { reason: 'no answer' }]]);
    expect(handler.onLateReply.mock.calls).toEqual([[node, grant]]);
    expect(handler.onReply.mock.calls).toEqual([[node, quarantine]]);
  });
});

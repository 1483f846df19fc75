import { describe, expect, it } from '@jest/globals';
import { pause } from '../../../../../lib/common/promises.js';
import { LockManager } from '../../../../../lib/manager/lock-manager.js';
import type { NodeReply } from '../../../../../lib/stores/redis/node/lock-node.js';
import { SplitVotes } from '../../../../../lib/stores/redis/quorum/split-votes.js';
import { RedlockStore } from '../../../../../lib/stores/redis/redlock.store.js';
import { ManualRuntime } from '../../../../../lib/testing/manual-runtime.js';
import { watch } from '../../../../support/locks/manual-locks.js';
import { promisedNode } from '../promised.js';

const FREE: NodeReply = { status: 'yes', token: 1 };
const TAKEN: NodeReply = { status: 'no', token: 0, holder: { owner: 'rival', remainingMs: 30_000 } };
const GRANTED = { value: { acquired: true, fencingToken: 1 } };

/** Each node always gives the same reply, after the same time. */
function storeWith(...answers: (readonly [reply: NodeReply, afterMs: number])[]) {
  const runtime = new ManualRuntime();
  const undoneOn: number[] = [];
  const nodes = answers.map(([reply, afterMs], index) =>
    promisedNode(`node ${index}`, async ({ verb }) => {
      if (verb === 'undo') undoneOn.push(index);
      await pause(runtime, afterMs);
      return reply;
    }),
  );
  const store = new RedlockStore(nodes, { nodeTimeoutMs: 1000, quarantineMs: 0, log: () => undefined }, runtime);
  return { runtime, store, undoneOn };
}

describe('An attempt whose fastest nodes disagree', () => {
  it('gives up soon beside a slow node, and also undoes the late grant of that node', async () => {
    const { runtime, store, undoneOn } = storeWith([FREE, 1], [TAKEN, 1], [FREE, 900]);
    const attempt = watch(store.acquire('a', 'me', 30_000));
    await runtime.advance(20);
    expect(attempt.outcome).toEqual({ value: { acquired: false, splitVote: true } });
    expect(undoneOn.splice(0)).toEqual([0, 2]);
    await runtime.advance(1000);
    expect(undoneOn).toContain(2);
  });

  it.each([
    ['on one network', 1, 8],
    ['in distant regions', 60, 110],
    ['if no majority replies earlier', 800, 800],
  ])('lets the last node decide %s, and keeps that grant', async (_, secondMs, lastMs) => {
    const { runtime, store, undoneOn } = storeWith([TAKEN, 1], [FREE, secondMs], [FREE, lastMs]);
    const attempt = watch(store.acquire('a', 'me', 30_000));
    await runtime.advance(5000);
    expect(attempt.outcome).toEqual(GRANTED);
    expect(undoneOn).toEqual([]);
  });

  it('waits for the last node if that can still give the holder a majority', async () => {
    const other: NodeReply = { status: 'no', token: 0, holder: { owner: 'other', remainingMs: 30_000 } };
    const { runtime, store } = storeWith([other, 1], [TAKEN, 1], [TAKEN, 5]);
    const attempt = watch(store.acquire('a', 'me', 30_000));
    await runtime.advance(20);
    expect(attempt.outcome).toMatchObject({ value: { acquired: false, owner: 'rival' } });
  });

  it('does not wait for a slow node once a majority has named the same holder', async () => {
    const { runtime, store } = storeWith([TAKEN, 1], [TAKEN, 1], [FREE, 900]);
    const attempt = watch(store.acquire('a', 'me', 30_000));
    await runtime.advance(20);
    expect(attempt.outcome).toMatchObject({ value: { acquired: false, owner: 'rival' } });
  });

  it.each([50, 300, 900])('is repeated until a node that needs %i ms has outvoted a leftover', async (slowMs) => {
    const { runtime, store } = storeWith([FREE, 1], [TAKEN, 1], [FREE, slowMs]);
    const call = watch(new LockManager(store, {}, runtime).acquire('a').then((lock) => lock.held));
    await runtime.advance(4 * slowMs);
    expect(call.outcome).toEqual({ value: true });
  });

  it('is repeated until a slow node has confirmed the holder', async () => {
    const { runtime, store } = storeWith([FREE, 1], [TAKEN, 1], [TAKEN, 200]);
    const call = watch(new LockManager(store, {}, runtime).acquire('a'));
    await runtime.advance(1000);
    expect(call.outcome).toMatchObject({ error: { name: 'LockBusyError', retryAfterMs: 30_000 } });
  });
});

describe('SplitVotes', () => {
  it('forgets a contender after thousands of others, so that its memory is limited', () => {
    let nowMs = 0;
    const start = (onTimeout: () => void, delayMs: number): (() => void) => {
      nowMs += delayMs;
      onTimeout();
      return () => undefined;
    };
    const { clock, timers } = new ManualRuntime();
    const votes = new SplitVotes({ clock: { ...clock, monotonic: () => nowMs }, timers: { ...timers, start } });
    const waitFor = (contender: string): number => {
      const sentAt = nowMs;
      votes.limitWait(contender, sentAt, () => undefined);
      return nowMs - sentAt;
    };
    const firstWaitMs = waitFor('first');
    for (let index = 0; index < 2000; index++) waitFor(`contender ${index}`);
    expect(waitFor('first')).toBe(firstWaitMs);
    expect(waitFor('contender 1990')).toBeGreaterThan(firstWaitMs);
  });
});

import { describe, expect, it } from '@jest/globals';
import { LockBusyError, LockReentryError } from 'nestjs-fenced-lock';
import { getEventListeners } from 'node:events';
import { ReentryTurns } from '../../../../lib/locks/holding/reentry-turns.js';
import { manualLocks, watch } from '../../../support/locks/manual-locks.js';

/** The call `first` has the turn. */
async function start() {
  const { locks, runtime } = manualLocks();
  const turns = new ReentryTurns(runtime);
  const { signal } = new AbortController();
  const take = (handle: object, maxWaitMs?: number) =>
    turns.take(handle, ['a'], { ...locks.context.defaults, signal }, { maxWaitMs });
  const first = {};
  await take(first);
  return { runtime, turns, signal, take, first };
}

describe('A call that waits for its turn', () => {
  it('leaves the line and its signal when it gives up', async () => {
    const { runtime, turns, signal, take, first } = await start();
    const second = watch(take({}, 1000));
    await runtime.advance(1000);
    expect([second.outcome, getEventListeners(signal, 'abort')]).toEqual([{ error: expect.any(LockBusyError) }, []]);
    turns.end(first);
    await expect(take({}, 0)).resolves.toBeUndefined();
  });

  it('leaves its signal when it begins, and keeps its turn beyond its limit', async () => {
    const { runtime, turns, signal, take, first } = await start();
    const second = take({}, 1000);
    turns.end(first);
    await second;
    expect(getEventListeners(signal, 'abort')).toEqual([]);
    await runtime.advance(2000);
    await expect(take({}, 0)).rejects.toThrow(LockBusyError);
  });

  it('fails a ttl after the last turn has ended', async () => {
    const { runtime, turns, take, first } = await start();
    const [, third] = [take({}), watch(take({}))] as const;
    await runtime.advance(10_000);
    turns.end(first);
    await runtime.advance(29_000);
    expect(third.outcome).toBe('pending');
    await runtime.advance(2000);
    expect(third.outcome).toEqual({ error: expect.any(LockReentryError) });
  });
});

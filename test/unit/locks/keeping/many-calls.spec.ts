import { getEventListeners } from 'node:events';
import { describe, expect, it, jest } from '@jest/globals';
import type { HeldLock } from '../../../../lib/locks/holding/held-lock.js';
import type { LockSettings } from '../../../../lib/locks/lock.options.js';
import type { TaskGroup } from '../../../../lib/locks/shutdown/task-group.js';
import { Keeper } from '../../../../lib/locks/keeping/keeper.js';
import { KeptKeys, type KeepingContext } from '../../../../lib/locks/keeping/kept-keys.js';
import { PendingMarker } from '../../../../lib/locks/keeping/pending-marker.js';
import { ReentryTurns } from '../../../../lib/locks/holding/reentry-turns.js';
import { ManualRuntime } from '../../../../lib/testing/manual-runtime.js';

const KEYS = Array.from({ length: 100 }, (_, index) => `key ${index}`);
const group = {} as TaskGroup;

const createKeptKeys = () => new KeptKeys(new Keeper(), { runtime: new ManualRuntime() } as unknown as KeepingContext);
const lockOn = (...keys: string[]) => ({ keys, key: keys[0] }) as unknown as HeldLock;

describe('A keeper with many calls', () => {
  it('notifies only the calls that wait for a lent key', () => {
    const kept = createKeptKeys();
    const listener = jest.fn();
    for (const key of KEYS) kept.onLent([key], () => listener(key));
    for (const key of KEYS) kept.lend(lockOn(key), group);
    expect(listener).toHaveBeenCalledTimes(KEYS.length);
    expect(listener.mock.calls.flat()).toEqual(KEYS);
  });

  it('notifies each call that still waits once, in the order of arrival', () => {
    const kept = createKeptKeys();
    const notified: string[] = [];
    const wait = (...keys: string[]) => kept.onLent(keys, () => notified.push(keys.join(' and ')));
    wait('b');
    const stop = wait('a', 'c');
    wait('a', 'b');
    wait('a');
    stop();
    kept.lend(lockOn('a', 'b'), group);
    expect(notified).toEqual(['b', 'a and b', 'a']);
  });

  it('reads no markers of other lists with the same first key', () => {
    const kept = createKeptKeys();
    const settings = { once: 'import' } as LockSettings;
    for (const key of KEYS) kept.addMarker(new PendingMarker(lockOn('a', key), settings, undefined, [kept.keeper]));
    const reads = jest.spyOn(PendingMarker.prototype, 'isUndone', 'get');
    expect(kept.hasDone(['a', 'other'], settings)).toBe(false);
    expect(kept.hasDone(['a'], settings)).toBe(false);
    expect(kept.hasDone(['a', KEYS.at(-1)!], settings)).toBe(true);
    expect(kept.hasDone(['a'], { ...settings, usesFirstKeyOnly: true })).toBe(true);
    expect(reads).toHaveBeenCalledTimes(2);
    reads.mockRestore();
  });
});

describe('Many calls that wait for their turn with one signal', () => {
  it('add one listener to it, and all get its reason', async () => {
    const turns = new ReentryTurns(new ManualRuntime());
    const controller = new AbortController();
    const settings = { waitMs: 0, ttlMs: 30_000, signal: controller.signal } as LockSettings;
    await turns.take({}, KEYS, settings, {});
    const calls = Promise.allSettled(KEYS.map((key) => turns.take({}, [key], settings, {})));
    expect(getEventListeners(controller.signal, 'abort')).toHaveLength(1);
    controller.abort('cancelled');
    expect(await calls).toEqual(KEYS.map(() => ({ status: 'rejected', reason: 'cancelled' })));
    expect(getEventListeners(controller.signal, 'abort')).toEqual([]);
  });
});

import { describe, expect, it, jest } from '@jest/globals';
import { Turns } from '../../../../lib/locks/acquiring/turns.js';
import type { TurnRelease } from '../../../../lib/stores/support/turn-taking.js';
import { ManualRuntime } from '../../../../lib/testing/manual-runtime.js';
import { manualLocks, watch, withMethods } from '../../../support/locks/manual-locks.js';

const TURN_MS = 20;
const HEAD_START_MS = 10;

/** A process that has just got the key `k`, for which another one of its calls waits. */
function setUp() {
  const runtime = new ManualRuntime();
  const releases: TurnRelease[] = [];
  const server = { waitingProcesses: 0, reportRelease: (_owner: string): void => undefined };
  const store = {
    takesTurns: true,
    release: async (_key: string, _owner: string, _keepForMs?: number, turn: TurnRelease = {}) => {
      releases.push(turn);
      await Promise.resolve();
      if (server.waitingProcesses > 0) turn.othersWait?.(server.waitingProcesses);
      return true;
    },
    onRelease: (_key: string, _wake: () => void, _owner?: string, onReported?: (owner: string) => void) => {
      server.reportRelease = onReported!;
      return () => undefined;
    },
  };
  const next = { canTakeOver: true, takeOver: jest.fn(), wake: jest.fn() };
  const turns = new Turns(store, runtime, () => next);
  turns.onRelease('k', () => undefined);
  turns.granted('k');
  /** Returns whether the release goes with the attempt of the next call. */
  const passesOn = async (owner = 'here'): Promise<boolean> => {
    await turns.release('k', owner);
    releases.at(-1)!.acquireNext?.();
    return releases.at(-1)!.acquireNext !== undefined;
  };
  const standBackMs = (): number => turns.find('k')?.standBackMs(runtime.clock.monotonic()) ?? 0;
  return { runtime, server, releases, next, turns, passesOn, standBackMs };
}

describe('The turn of a process', () => {
  it('ends after its time, however often the key was passed on, and the next one has that time again', async () => {
    const { runtime, next, turns, passesOn } = setUp();
    const passed: boolean[] = [];
    for (let call = 0; call < 4; call++) {
      runtime.pause(TURN_MS / 2);
      passed.push(await passesOn());
      turns.granted('k');
    }
    expect(passed).toEqual([true, false, true, false]);
    expect(next.takeOver).toHaveBeenCalledTimes(2);
  });

  it('ends if the next call cannot take the key over', async () => {
    const { next, passesOn } = setUp();
    next.canTakeOver = false;
    expect(await passesOn()).toBe(false);
  });

  it('only wakes the next call if that has begun an attempt before a delayed release', async () => {
    const { releases, next, turns } = setUp();
    await turns.release('k', 'here');
    next.canTakeOver = false;
    releases[0]!.acquireNext!();
    expect([next.takeOver.mock.calls.length, next.wake.mock.calls.length]).toEqual([0, 1]);
  });

  it('begins anew if another process has come between a release and the next attempt', async () => {
    const { runtime, turns, passesOn } = setUp();
    await passesOn();
    turns.refused('k');
    runtime.pause(TURN_MS);
    turns.granted('k');
    expect(await passesOn()).toBe(true);
  });

  it('spares the next call only the wake-up for the release that went with its attempt', async () => {
    const { runtime, server, turns, passesOn } = setUp();
    await passesOn('first');
    expect(['first', 'other'].map((owner) => turns.find('k')!.wasPassedOnBy(owner))).toEqual([true, false]);
    turns.granted('k');
    runtime.pause(TURN_MS);
    server.waitingProcesses = 1;
    await passesOn('second');
    expect(turns.find('k')!.wasPassedOnBy('second')).toBe(false);
  });
});

describe('After its turn, a process', () => {
  it('stands back until each waiting process has had a turn, and does not count its own release', async () => {
    const { runtime, server, passesOn, standBackMs } = setUp();
    server.waitingProcesses = 2;
    runtime.pause(TURN_MS);
    await passesOn();
    const times = ['here', 'first', 'second'].map((owner) => {
      runtime.pause(4);
      server.reportRelease(owner);
      return standBackMs();
    });
    expect(times).toEqual([HEAD_START_MS - 4, HEAD_START_MS, 0]);
  });

  it.each([
    [60, 30],
    [60_000, 50],
  ])('that took %i ms, stands back for %i ms', async (turnMs, expectedMs) => {
    const { runtime, server, passesOn, standBackMs } = setUp();
    server.waitingProcesses = 1;
    runtime.pause(turnMs);
    await passesOn();
    expect(standBackMs()).toBe(expectedMs);
  });

  it('stands back until it knows that no other process waits, and then forgets the key', async () => {
    const { runtime, turns, standBackMs } = setUp();
    runtime.pause(TURN_MS);
    const released = turns.release('k', 'here');
    expect(standBackMs()).toBe(HEAD_START_MS);
    await released;
    expect(turns.find('k')).toBeUndefined();
  });
});

describe('On a store where processes take turns', () => {
  /** Each last release finds another process, which never takes the key. */
  function withOtherProcess() {
    return manualLocks((memory) =>
      withMethods(memory, {
        takesTurns: true,
        release: async (key, owner, keepForMs, turn?: TurnRelease) => {
          const released = memory.release(key, owner, keepForMs);
          turn?.acquireNext?.();
          turn?.othersWait?.(1);
          return released;
        },
      }),
    );
  }

  it('a waiting call gets the key when the head start of the others has stayed unused', async () => {
    const { locks, runtime } = withOtherProcess();
    const first = await locks.acquire('k');
    const second = watch(locks.acquire('k', { wait: '1m' }));
    await runtime.advance(0);
    await first.release();
    await runtime.advance(HEAD_START_MS - 1);
    expect(second.outcome).toBe('pending');
    await runtime.advance(1);
    expect(second.outcome).toMatchObject({ value: { held: true } });
  });

  it('a call whose wait ends during a head start still makes its last attempt', async () => {
    const { locks, runtime } = withOtherProcess();
    await (await locks.acquire('k')).release();
    const call = watch(locks.acquire('k', { wait: '5ms' }));
    await runtime.advance(5);
    expect(call.outcome).toMatchObject({ value: { held: true } });
  });
});

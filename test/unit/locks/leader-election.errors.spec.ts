import { describe, expect, it } from '@jest/globals';
import { once } from 'node:events';
import { setTimeout } from 'node:timers/promises';
import { LockLostError } from '../../../lib/common/errors.js';
import type { Lock } from '../../../lib/locks/lock.js';
import { manualLocks, steal } from '../../support/locks/manual-locks.js';

type LastStep = (lock: Lock) => unknown;

const LATE_ERROR = expect.stringMatching(/after the leadership for "feed" had ended.*Error/);

const failingSave = () => Promise.reject(new Error('not saved'));
const cancelledRequest = () => Promise.reject(Object.assign(new Error('canceled'), { name: 'CanceledError' }));

async function lead(lastStep: LastStep) {
  const setup = manualLocks();
  const onLeadershipAcquired = (lock: Lock) => once(lock.signal, 'abort').then(() => lastStep(lock));
  await setup.locks.elect('feed', { ttl: '3s' }, { onLeadershipAcquired });
  await setup.runtime.advance(0);
  return { ...setup, errors: () => setup.warnings.filter((line) => line.includes('onLeadershipAcquired')) };
}

describe.each(['shutdown', 'loss'])('After a %s, a leader', (cause) => {
  async function errorsOf(lastStep: LastStep): Promise<string[]> {
    const { locks, memory, runtime, errors } = await lead(lastStep);
    if (cause === 'shutdown') void locks.shutdown();
    else await steal(memory, 'feed');
    await runtime.advance(1000);
    return errors();
  }

  it.each<[string, LastStep]>([
    ['a failed save', failingSave],
    ["a client's own abort error", cancelledRequest],
    ['the timeout of a save', () => setTimeout(1, 0, { signal: AbortSignal.abort(new Error('too slow')) })],
    ['the loss of another lock', () => Promise.reject(new LockLostError({ key: 'row', fencingToken: 1 }, 'taken'))],
  ])('logs %s', async (_, lastStep) => {
    expect(await errorsOf(lastStep)).toEqual([LATE_ERROR]);
  });

  it.each<[string, LastStep]>([
    ['the reason of its signal', ({ signal }) => signal.throwIfAborted()],
    ['an aborted pause', ({ signal }) => setTimeout(1, 0, { signal })],
    ['a check of its lock', (lock) => lock.assertHeld()],
    ['an abort error that it has caught', () => cancelledRequest().catch(() => undefined)],
  ])("doesn't log %s", async (_, lastStep) => {
    expect(await errorsOf(lastStep)).toEqual([]);
  });
});

it("Errors after the end of a leadership don't count as failures of the leader", async () => {
  const { locks, memory, runtime, errors } = await lead(failingSave);
  for (let term = 0; term < 4; term++) {
    await memory.forceRelease('feed');
    await runtime.advance(1100);
  }
  expect(errors()).toHaveLength(4);
  expect(await locks.health()).not.toHaveProperty('failingElections');
});

it('A leader logs the error inside of a thrown object, but not the address beside it', async () => {
  const { locks, runtime, warnings } = manualLocks();
  const failure: unknown = { err: new Error('Socket closed'), url: 'amqp://shop:secret@broker' };
  await locks.elect('feed', { onLeadershipAcquired: () => Promise.reject(failure as Error) });
  await runtime.advance(0);
  expect(warnings).toEqual([expect.stringContaining('has failed: Error: Socket closed\n')]);
  expect(warnings[0]).not.toContain('secret');
});

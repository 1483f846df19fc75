import { expect, it } from '@jest/globals';
import { LockShutdownError } from '../../../../lib/common/errors.js';
import { LateRefusals } from '../../../../lib/locks/shutdown/late-refusals.js';
import { runInUnit } from '../../../../lib/locks/units/unit.js';
import { manualLocks, watch } from '../../../support/locks/manual-locks.js';

/** The shutdown of its application never ends, so a delayed refusal never arrives. */
function withDelayedRefusals() {
  const world = manualLocks();
  const lateRefusals = new LateRefusals(world.locks.context.log);
  lateRefusals.startDelaying([], new Promise(() => undefined));
  world.locks.context.shutdown.shareRefusals(lateRefusals);
  return world;
}

it.each([
  ['an open request', { awaitedBy: 'client' as const }],
  ['a queue job', { awaitedBy: 'application' as const }],
  ['a scheduled run', { endsByItself: true }],
])('A shutdown does not delay the refusal of a call from %s, because it may wait for that work', async (_, traits) => {
  const { locks } = withDelayedRefusals();
  await locks.shutdown();
  await expect(runInUnit({ isOpen: true, ...traits }, () => locks.acquire('key'))).rejects.toThrow(LockShutdownError);
});

it('A shutdown does not wait for a waiting call whose refusal it delays', async () => {
  const { locks, memory, runtime } = withDelayedRefusals();
  await memory.acquire('key', 'another instance', 60_000);
  const waiting = watch(locks.acquire('key', { wait: '1m' }));
  await runtime.advance(0);
  const shutdown = watch(locks.shutdown(7000));
  await runtime.advance(0);
  expect([shutdown.outcome, waiting.outcome]).toEqual([{ value: undefined }, 'pending']);
});

it.each([{}, { once: 'March', rememberFor: '1d' }])(
  'A shutdown can keep a refusal from a consumer while a callback with %j runs, but not while a lock from `acquire` is held',
  async (options) => {
    const { locks } = manualLocks();
    const { shutdown } = locks.context;
    expect(await locks.withLock('key', options, () => shutdown.hasUnknownHolder)).toBe(false);
    await locks.acquire('other key', options);
    expect(shutdown.hasUnknownHolder).toBe(true);
  },
);

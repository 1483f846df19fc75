import { describe, expect, it } from '@jest/globals';
import { LockShutdownError } from '../../../../lib/common/errors.js';
import { runInUnit } from '../../../../lib/locks/units/unit.js';
import { manualLocks, watch } from '../../../support/locks/manual-locks.js';
import { surround } from './surroundings.js';

describe('A shutdown with work that the application waits for', () => {
  it.each(['application', 'client'] as const)(
    'ends the lock of an open %s when it closes, but does not free its key',
    async (kind) => {
      const { runtime, memory, locks } = manualLocks();
      surround(locks.context.shutdown, { awaitedBy: kind });
      const lock = await locks.acquire('export', { ttl: 30 });
      void locks.shutdown(1000);
      await runtime.advance(3000);
      expect(await memory.inspect('export')).toMatchObject({ locked: true });
      expect(lock.loss?.reason).toBe('shutdown');
    },
  );

  it('lets an open job keep its lock beyond the timeout, until the last step', async () => {
    const { runtime, memory, locks } = manualLocks();
    const { shutdown } = locks.context;
    surround(shutdown, { awaitedBy: 'application' });
    const lock = await locks.acquire('export', { ttl: 30 });
    void shutdown.begin(10_000);
    await runtime.advance(20_000);
    void shutdown.drain();
    await runtime.advance(20_000);
    expect(lock.loss).toBeUndefined();
    void shutdown.close(10_000);
    await runtime.advance(3000);
    expect(lock.loss?.reason).toBe('shutdown');
    expect(await memory.inspect('export')).toMatchObject({ locked: true });
  });

  it('spares an open request in the first step, and gives it one more second in the second step', async () => {
    const { runtime, locks } = manualLocks();
    const { shutdown } = locks.context;
    surround(shutdown, { awaitedBy: 'client' });
    const lock = await locks.acquire('export');
    void shutdown.begin(10_000);
    await runtime.advance(60_000);
    void shutdown.drain();
    await runtime.advance(700);
    expect(lock.signal.aborted).toBe(false);
    await runtime.advance(300);
    expect(lock.loss?.reason).toBe('shutdown');
  });

  it('knows until when a request that has a lock is open, so that the application can wait for its answer', async () => {
    const { locks } = manualLocks();
    const { shutdown } = locks.context;
    const request = { isOpen: true, awaitedBy: 'client' as const };
    await locks.acquire('outside of a request');
    const lock = await runInUnit(request, () => locks.acquire('export'));
    shutdown.finishWithin(7000);
    await lock.release();
    expect(shutdown.hasUnfinishedUnits).toBe(true);
    request.isOpen = false;
    expect(shutdown.hasUnfinishedUnits).toBe(false);
  });

  it('gives a listener further locks only in the first half of the time, so that the last round of a loop can end', async () => {
    const { locks, runtime } = manualLocks();
    const { shutdown } = locks.context;
    const listener = { isOpen: true, waitsByDefault: true };
    const round = () => runInUnit(listener, () => locks.withLock('export', () => 'ran'));
    await runInUnit(listener, () => locks.withLock('export', () => shutdown.finishWithin(7000)));
    void shutdown.begin(7000);
    await runtime.advance(3400);
    expect(await round()).toBe('ran');
    await runtime.advance(200);
    await expect(round()).rejects.toThrow(LockShutdownError);
  });

  it('waits for no listener whose refusal it keeps back', async () => {
    const { locks, memory, runtime } = manualLocks();
    const { shutdown } = locks.context;
    await memory.acquire('taken', 'another instance', 60_000);
    shutdown.setStartingUp(true);
    watch(runInUnit({ isOpen: true, waitsByDefault: true }, () => locks.acquire('taken')));
    await runtime.advance(1);
    shutdown.finishWithin(7000);
    void shutdown.begin(7000).then(() => shutdown.drain());
    expect(shutdown.hasUnfinishedUnits).toBe(true);
    await runtime.advance(1);
    expect(shutdown.hasUnfinishedUnits).toBe(false);
  });

  it('lets no job fail while an idle process closes its store, because its queue repeats only a killed one', async () => {
    const { runtime, locks } = manualLocks();
    const closed = watch(locks.context.shutdown.closeBeforeExit(1000));
    const call = watch(runInUnit({ isOpen: true, awaitedBy: 'application' }, () => locks.acquire('export')));
    await runtime.advance(5000);
    expect([closed.outcome, call.outcome]).toEqual([{ value: undefined }, 'pending']);
  });

  it('does not spare the work of a request that has ended', async () => {
    const { runtime, locks } = manualLocks();
    surround(locks.context.shutdown, { awaitedBy: 'client', isOpen: false });
    const lock = await locks.acquire('export');
    void locks.context.shutdown.begin(10_000);
    await runtime.advance(10_000);
    expect(lock.loss?.reason).toBe('shutdown');
  });

  it.each([
    { endsByItself: false, outcome: { value: undefined } },
    { endsByItself: true, outcome: 'pending' },
  ])('waits in the first step for work from the startup only if it is scheduled: $endsByItself', async (each) => {
    const { runtime, locks } = manualLocks();
    const { shutdown } = locks.context;
    shutdown.setStartingUp(true);
    surround(shutdown, { endsByItself: each.endsByItself });
    await locks.acquire('consumer');
    const [begun, drained] = [watch(shutdown.begin(10_000)), watch(shutdown.drain())];
    await runtime.advance(1000);
    expect([begun.outcome, drained.outcome]).toEqual([each.outcome, 'pending']);
  });
});

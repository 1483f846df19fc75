import { describe, expect, it } from '@jest/globals';
import { LockDoneError, LockUnavailableError } from '../../../../lib/common/errors.js';
import type { HeldLock } from '../../../../lib/locks/holding/held-lock.js';
import { LockManager } from '../../../../lib/manager/lock-manager.js';
import type { LockStore } from '../../../../lib/stores/lock-store.js';
import { manualLocks, watch, withMethods } from '../../../support/manual-locks.js';

/** Reports the loss of the first lock before any caller has received it. */
function losingFirstLock(store: LockStore): LockStore {
  let grants = 0;
  return withMethods(store, {
    onLoss: (key, owner, onLost) => {
      if (++grants === 1) {
        void store.release(key, owner);
        onLost();
      }
      return () => undefined;
    },
  });
}

describe('A lock that is lost before its caller has it', () => {
  it('does not delay a shutdown, although nobody releases it', async () => {
    const { locks, runtime } = manualLocks(losingFirstLock);
    expect((await locks.acquire('a')).held).toBe(false);
    const shutdown = watch(locks.shutdown());
    await runtime.advance(0);
    expect(shutdown.outcome).toEqual({ value: undefined });
  });

  it('ends the term of a leader, which then takes part again', async () => {
    const { locks, runtime } = manualLocks(losingFirstLock);
    const calls: string[] = [];
    const election = await locks.elect('a', {
      onLeadershipAcquired: ({ signal }) => calls.push(signal.aborted ? 'aborted' : 'leads'),
      onLeadershipLost: () => calls.push('stops'),
    });
    await runtime.advance(0);
    expect(calls).toEqual(['aborted', 'stops', 'leads']);
    expect(election.isLeader).toBe(true);
  });
});

describe('An election', () => {
  it('frees the key without leading, if it is stopped at the moment of its grant', async () => {
    const { locks, memory, runtime } = manualLocks();
    await memory.acquire('a', 'other', 1000);
    let terms = 0;
    const election = await locks.elect('a', { onLeadershipAcquired: () => terms++ });
    const stops: { readonly outcome: unknown }[] = [];
    locks.on('granted', () => stops.push(watch(election.stop())));
    await runtime.advance(3000);
    expect(stops).toEqual([{ outcome: { value: undefined } }]);
    expect(terms).toBe(0);
    expect(await memory.inspect('a')).toMatchObject({ locked: false });
  });

  it('logs once that the store refuses it, and leads when that is repaired', async () => {
    const error = new LockUnavailableError('a', [{ node: 'store', reason: 'wrong password', permanent: true }]);
    let isRepaired = false;
    const { locks, runtime, warnings } = manualLocks((memory) =>
      withMethods(memory, { acquire: (...args) => (isRepaired ? memory.acquire(...args) : Promise.reject(error)) }),
    );
    const election = await locks.elect('a', { onLeadershipAcquired: () => undefined });
    await runtime.advance(10_000);
    expect(warnings).toEqual([expect.stringContaining('wrong password')]);
    isRepaired = true;
    await runtime.advance(30_000);
    expect(election.isLeader).toBe(true);
  });
});

describe('A held lock', () => {
  it('takes a rejection without a reason for an outage, and neither for a success nor for a loss', async () => {
    const reject = (): Promise<never> => Promise.reject(undefined as unknown as Error);
    const { locks } = manualLocks((memory) => withMethods(memory, { renew: reject, release: reject }));
    const lock = await locks.acquire('a');
    await expect(lock.renew()).rejects.toThrow(LockUnavailableError);
    expect(await lock.release()).toBe(false);
    expect(lock.loss).toBeUndefined();
  });

  it('frees its key despite `minHold` if its work has never begun', async () => {
    const { locks, memory } = manualLocks();
    const lock = (await locks.acquire('a', { minHold: '1m' })) as HeldLock;
    expect(await lock.releaseUnused()).toBe(true);
    expect(await memory.inspect('a')).toMatchObject({ locked: false });
  });

  it('can be completed by a call that has re-entered it, until that call releases it', async () => {
    const { locks } = manualLocks();
    await locks.withLock('a', { once: 'import' }, async () => {
      const released = await locks.acquire('a', { reentrant: true });
      await released.release();
      await expect(released.complete()).rejects.toMatchObject({ reason: 'released' });
      expect(await locks.isDone('a', 'import')).toBe(false);
      await locks.withLock('a', { reentrant: true }, (inner) => inner.complete());
      expect(await locks.isDone('a', 'import')).toBe(true);
    });
  });

  it('warns once for each label of a release before the work of `once` has ended', async () => {
    const { locks, warnings } = manualLocks();
    for (const [index, label] of ['import', 'import', 'export'].entries()) {
      await locks.withLock(`key-${index}`, { once: 'work', label }, (lock) => lock.release());
    }
    expect(warnings).toEqual([expect.stringContaining('key-0'), expect.stringContaining('key-2')]);
  });

  it('is named in the log if the process exits, unless it is released', async () => {
    const { locks, warnings } = manualLocks();
    const lock = await locks.acquire('invoices');
    locks.context.shutdown.processExits();
    await lock.release();
    locks.context.shutdown.processExits();
    expect(warnings).toEqual([expect.stringContaining('invoices')]);
  });
});

describe('A call with `once` whose wait ends while `minHold` keeps the key', () => {
  it('learns that the holder has done the work meanwhile', async () => {
    const { locks, store, runtime } = manualLocks();
    const holder = await new LockManager(store, {}, runtime).acquire('a', { once: 'import', minHold: '1m' });
    const call = watch(locks.acquire('a', { once: 'import', wait: '5s' }));
    await runtime.advance(1000);
    await holder.complete();
    await holder.release();
    await runtime.advance(4000);
    expect(call.outcome).toEqual({ error: expect.any(LockDoneError) });
  });
});

describe('A transfer', () => {
  it('succeeds after a shutdown has asked the work to stop, if the work has not learned of that', async () => {
    const { locks, store, runtime } = manualLocks();
    const lock = await locks.acquire('a');
    void locks.shutdown(10_000);
    await runtime.advance(9500);
    const ticket = await lock.transfer({ within: '1m' });
    expect((await new LockManager(store, {}, runtime).resume(ticket)).held).toBe(true);
  });

  it('keeps its ticket valid if a shutdown refuses the resumed lock, also if the cleanup on other nodes fails', async () => {
    const { locks, store, runtime } = manualLocks();
    const ticket = await (await locks.acquire('a')).transfer({ within: '1m' });
    store.fail('release', 'reject');
    store.fail('transfer', 'late', 1);
    const call = watch(locks.resume(ticket));
    await runtime.advance(0);
    void locks.shutdown();
    store.heal('transfer');
    await runtime.advance(0);
    expect(call.outcome).toMatchObject({ error: { name: 'LockShutdownError' } });
    expect((await new LockManager(store, {}, runtime).resume(ticket)).held).toBe(true);
  });
});

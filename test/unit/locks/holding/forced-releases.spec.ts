import { describe, expect, it } from '@jest/globals';
import { ForcedReleases } from '../../../../lib/locks/holding/forced-releases.js';
import type { HeldLock } from '../../../../lib/locks/holding/held-lock.js';
import { Owners } from '../../../../lib/stores/support/owner.js';
import type { LockStore } from '../../../../lib/stores/lock-store.js';
import { manualLocks, withMethods } from '../../../support/locks/manual-locks.js';

const OTHER_HOST = 'other-host';

describe('The holder of a lock that another process has released by force', () => {
  /** Records the release of this owner as if another process held the lock, and returns the number of reads so far. */
  function setUp(change: (store: LockStore) => LockStore = (store) => store) {
    const { runtime, memory } = manualLocks();
    const log: string[] = [];
    let reads = 0;
    const store = change(
      withMethods(memory, {
        readLogs: () => {
          reads++;
          return memory.readLogs();
        },
      }),
    );
    const releases = new ForcedReleases(store, runtime, (message) => log.push(message));
    const owners = new Owners(runtime.random, OTHER_HOST);
    const lock = (key: string): HeldLock =>
      ({ key, owner: owners.next({ wall: runtime.clock.wall(), monotonic: 0 }) }) as HeldLock;
    return { releases, log, lock, reads: () => reads };
  }

  /** Resolves after everything that is due now. */
  const settled = (): Promise<void> => new Promise((resolve) => setImmediate(() => setImmediate(resolve)));

  it('logs who did it, and nothing for locks that were lost for another reason', async () => {
    const { releases, log, lock, reads } = setUp();
    const [released, deleted, moved] = [lock('a'), lock('b'), lock('c')];
    await releases.record(released.owner, 'alice');
    await releases.record(`${moved.owner}/1`, 'bob');
    for (const lost of [released, deleted, moved]) releases.explainLoss(lost);
    await settled();
    const time = String.raw`\d{4}-\d\d-\d\d \d\d:\d\d:\d\d UTC`;
    expect(log).toEqual([
      expect.stringMatching(
        `^Lock "a" was released by force at ${time}, by alice, on \\S+ \\(pid ${process.pid}\\)\\.$`,
      ),
      expect.stringMatching(`^Lock "c" was released by force at ${time}, by bob, `),
    ]);
    expect(reads()).toBe(1);
  });

  it('logs each release once, also after an earlier loss', async () => {
    const { releases, log, lock } = setUp();
    for (const lost of [lock('a'), lock('b')]) {
      await releases.record(lost.owner, 'alice');
      releases.explainLoss(lost);
      await settled();
    }
    expect(log).toEqual([expect.stringContaining('"a"'), expect.stringContaining('"b"')]);
  });

  it('ignores entries of the shared log that no release has written', async () => {
    const { releases, log, lock } = setUp((store) =>
      withMethods(store, {
        readLogs: async () => new Map([['forced-releases', [JSON.stringify({ owner: lost.owner })]]]),
      }),
    );
    const lost = lock('a');
    releases.explainLoss(lost);
    await settled();
    expect(log).toEqual([]);
  });

  it('logs nothing more if the store does not answer, or has no log', async () => {
    const broken = (): Promise<never> => Promise.reject(new Error('unreachable'));
    for (const methods of [
      { appendToLog: broken, readLogs: broken },
      { appendToLog: undefined, readLogs: undefined },
    ]) {
      const { releases, log, lock } = setUp((store) => withMethods(store, methods));
      const released = lock('a');
      await releases.record(released.owner, 'alice');
      releases.explainLoss(released);
      await settled();
      expect(log).toEqual([]);
    }
  });
});

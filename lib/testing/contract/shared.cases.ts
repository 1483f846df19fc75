import { strict as assert } from 'node:assert';
import type { SharedLocks } from '../../stores/lock-store.js';
import { LONG_MS, type ContractCases, type ContractContext } from './contract-context.js';

const READERS = 20;
/** A waiting attempt keeps new readers away for about 2 s. A slow machine needs longer. */
const TIMEOUT_MS = 30_000;
const STEP_MS = 50;

/** What the locks of readers must do. A case passes if the store does not have `shared`. */
export const sharedCases: ContractCases = {
  'shared grants a key to many readers, and to an exclusive owner only after the last one': forShared(
    async (context, shared) => {
      const { key } = context;
      const readers = await Promise.all(Array.from({ length: READERS }, () => read(context, shared)));
      for (const reader of readers) {
        await context.expectRefused();
        assert.equal(await shared.renew(key, reader, LONG_MS), true, 'renew must return true');
        assert.equal(await shared.release(key, reader), true, 'release must return true');
        assert.equal(await shared.release(key, reader), false, 'release must return false');
        assert.equal(await shared.renew(key, reader, LONG_MS), false, 'renew must return false');
      }
      await context.expectFree();
    },
  ),
  'shared refuses a key that an exclusive owner holds, or that is still taken for keepForMs': forShared(
    async (context, shared) => {
      const { key, store } = context;
      const { owner } = await context.expectGranted();
      await expectNoReader(context, shared);
      assert.equal(await shared.renew(key, owner, LONG_MS), false, 'renew must return false');
      assert.equal(await shared.release(key, owner), false, 'release must return false');
      await store.release(key, owner, LONG_MS);
      await expectNoReader(context, shared);
    },
  ),
  'shared grants a key to readers or to one exclusive owner, if both request it at the same time': forShared(
    async (context, shared) => {
      const { key, store } = context;
      for (let round = 0; round < READERS; round++) {
        const attempts = Array.from({ length: 6 }, async (_, index) => {
          const [methods, owner] = [index % 2 === 0 ? shared : store, context.newOwner()];
          const { acquired } = await methods.acquire(key, owner, LONG_MS);
          return acquired ? [{ methods, owner }] : [];
        });
        const granted = (await Promise.all(attempts)).flat();
        const exclusive = granted.filter(({ methods }) => methods === store);
        assert(exclusive.length === 0 || granted.length === 1, 'an exclusive owner must be alone');
        for (const { methods, owner } of granted) {
          assert.equal(await methods.release(key, owner), true, 'release must return true');
        }
      }
    },
  ),
  'shared frees a key when the last reader expires, also if others have released it later': forShared(
    async (context, shared) => {
      await context.withShortLease('a reader could not hold the key', async (leaseMs, key) => {
        const crashed = await read(context, shared, key, leaseMs);
        const other = await read(context, shared, key);
        if (!(await shared.release(key, other))) return false;
        const { owner } = await context.acquireWhenFree(key);
        assert.equal(await shared.renew(key, crashed, LONG_MS), false, 'renew must return false');
        assert.equal(await shared.release(key, crashed), false, 'release must return false');
        assert.equal(await context.store.release(key, owner), true, 'release must return true');
        return true;
      });
    },
  ),
  'shared keeps a key taken until the end of a renewed lock': forShared(async (context, shared) => {
    await context.withShortLease('a reader could not renew its lock', async (leaseMs, key) => {
      const reader = await read(context, shared, key, leaseMs);
      const other = await read(context, shared, key, leaseMs);
      if (!(await shared.renew(key, reader, LONG_MS))) return false;
      await context.elapse(leaseMs * 1.5);
      await context.expectRefused(key);
      assert.equal(await shared.renew(key, other, LONG_MS), false, 'renew must return false');
      assert.equal(await shared.release(key, reader), true, 'release must return true');
      await context.expectFree(key);
      return true;
    });
  }),
  'shared grants a key to no new readers while an exclusive attempt waits, and again soon after': forShared(
    async (context, shared) => {
      const { key, store } = context;
      const keepsReadersOut = async (): Promise<boolean> => {
        await context.expectRefused(key, context.newOwner(), {});
        return !(await canRead(context, shared));
      };
      const first = await read(context, shared);
      await waitFor(context, keepsReadersOut);
      assert.equal(await shared.renew(key, first, LONG_MS), true, 'renew must return true');
      // The waiting caller has crashed.
      await waitFor(context, () => canRead(context, shared));
      await waitFor(context, keepsReadersOut);
      assert.equal(await shared.release(key, first), true, 'release must return true');
      const { owner } = await context.expectGranted(key);
      await store.release(key, owner);
      // The waiting owner has had the key, so new readers can get it again.
      await waitFor(context, () => canRead(context, shared));
    },
  ),
  'shared readers are visible, and can be released by force': forShared(async (context, shared) => {
    const { key, store } = context;
    const reader = await read(context, shared);
    if (store.inspect) {
      const { locked, readers, owner } = await store.inspect(key);
      assert.deepEqual({ locked, readers, owner }, { locked: true, readers: 1, owner: undefined });
    }
    if (store.list) {
      const { keys } = await store.list({ prefix: key, limit: 10 });
      assert.deepEqual(
        keys.map(({ locked, readers }) => ({ locked, readers })),
        [{ locked: true, readers: 1 }],
      );
    }
    if (!store.forceRelease) return;
    assert.equal(await store.forceRelease(key, context.newOwner()), false, 'forceRelease must return false');
    assert.equal(await store.forceRelease(key), true, 'forceRelease must return true');
    const { owner } = await context.acquireWhenFree(key);
    assert.equal(await shared.renew(key, reader, LONG_MS), false, 'renew must return false');
    await store.release(key, owner);
    await read(context, shared);
    assert.equal(await shared.renew(key, reader, LONG_MS), false, 'renew must return false');
  }),
};

function forShared(run: (context: ContractContext, shared: SharedLocks) => Promise<void>): ContractCases[string] {
  return async (context) => {
    if (context.store.shared) await run(context, context.store.shared);
  };
}

async function read(
  context: ContractContext,
  shared: SharedLocks,
  key = context.key,
  ttlMs = LONG_MS,
): Promise<string> {
  const owner = context.newOwner();
  const { acquired } = await shared.acquire(key, owner, ttlMs);
  assert(acquired, `key ${JSON.stringify(key)} has no exclusive owner, but a reader was refused`);
  return owner;
}

/** Makes an attempt, and releases the key again if it is granted. */
async function canRead(context: ContractContext, shared: SharedLocks): Promise<boolean> {
  const owner = context.newOwner();
  const { acquired } = await shared.acquire(context.key, owner, LONG_MS);
  if (acquired) await shared.release(context.key, owner);
  return acquired;
}

async function expectNoReader(context: ContractContext, shared: SharedLocks): Promise<void> {
  const acquired = await canRead(context, shared);
  assert(!acquired, `key ${JSON.stringify(context.key)} has an exclusive owner, but a reader got it as well`);
}

async function waitFor(context: ContractContext, isReached: () => Promise<boolean>): Promise<void> {
  for (let waitedMs = 0; waitedMs < TIMEOUT_MS; waitedMs += STEP_MS) {
    if (await isReached()) return;
    await context.elapse(STEP_MS);
  }
  assert.fail(`readers were not admitted or refused as expected within ${TIMEOUT_MS} ms`);
}

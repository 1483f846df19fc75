import { describe, expect, it } from '@jest/globals';
import { ConflictException } from '@nestjs/common';
import { MemoryStore } from 'nestjs-fenced-lock';
import {
  checkExclusion,
  KEY_COUNT,
  lockHeldKey,
  lockNewKeys,
  lockSameKeys,
  openChecked,
  repeatWork,
  runContenders,
  whileHeld,
  type Contender,
  type LockClient,
} from '../../../bench/contenders/contender.js';

type Lock = LockClient['lock'];

/** Returns a function that opens clients with the same `lock`. It adds their names to `closed` when they close. */
function opener(lock: Lock, closed: string[] = []): () => Promise<LockClient> {
  let opened = 0;
  return async () => {
    const name = `client ${++opened}`;
    return { name, role: 'peer', lock, close: async () => void closed.push(name) };
  };
}

function exclusiveLock(waits: boolean): Lock {
  const store = new MemoryStore();
  let owners = 0;
  let last: Promise<unknown> = Promise.resolve();
  return async (key, work) => {
    const owner = String(++owners);
    if (waits) {
      const previous = last;
      let release = (): void => undefined;
      last = new Promise<void>((resolve) => (release = resolve));
      await previous;
      await work?.();
      return release();
    }
    if (!(await store.acquire(key, owner, 30_000)).acquired) throw new ConflictException('taken');
    await work?.();
    await store.release(key, owner);
  };
}

describe('checkExclusion', () => {
  it.each([false, true])('accepts a lock that excludes (waits: %o)', async (waits) => {
    const closed: string[] = [];
    await checkExclusion(opener(exclusiveLock(waits), closed));
    expect(closed).toHaveLength(2);
  });

  it('rejects a lock that two clients hold at once', async () => {
    const closed: string[] = [];
    const open = opener(async (_key, work) => work?.(), closed);
    await expect(checkExclusion(open)).rejects.toThrow('does not exclude: two clients held a key at once');
    expect(closed).toHaveLength(2);
  });

  it('rejects a lock that cannot be acquired again after its release', async () => {
    let isTaken = false;
    const open = opener(async (_key, work) => {
      if (isTaken) throw new Error('taken for good');
      isTaken = true;
      await work?.();
    });
    await expect(checkExclusion(open)).rejects.toThrow('taken for good');
  });
});

describe('runContenders', () => {
  const exclusive: Contender = { id: 'exclusive', open: opener(exclusiveLock(false)) };
  const broken: Contender = { id: 'broken', open: opener(async (_key, work) => work?.()), peerName: 'broken 1.0' };
  const open = (contender: Contender): Promise<LockClient> => openChecked(contender, { urls: [], waits: false });

  it.each([false, true])('leaves out peers that fail, with the reason (parallel: %o)', async (parallel) => {
    const absent: Contender = {
      id: 'absent',
      peerName: 'absent 2.0',
      open: () => Promise.reject(new Error('not there')),
    };
    const { results, leftOut } = await runContenders([exclusive, broken, absent], open, { parallel });
    expect(results).toHaveLength(1);
    expect(leftOut).toEqual([
      expect.stringMatching(/^broken 1.0: client \d does not exclude: two clients held a key at once$/),
      'absent 2.0: not there',
    ]);
  });

  it('rejects if a contender fails that is not a peer', async () => {
    const { peerName: _, ...notPeer } = broken;
    await expect(runContenders([exclusive, notPeer], open)).rejects.toThrow('does not exclude');
  });
});

describe('The keys of a contender', () => {
  const lockedKeys = async (createOperation: typeof lockNewKeys): Promise<string[]> => {
    const keys: string[] = [];
    const operation = createOperation(await opener(async (key) => void keys.push(key))());
    for (const index of [0, 1, KEY_COUNT]) await operation(index);
    return keys;
  };

  it('repeat with lockSameKeys', async () => {
    expect(await lockedKeys(lockSameKeys)).toEqual(['order:0', 'order:1', 'order:0']);
  });

  it('never repeat with lockNewKeys', async () => {
    expect(new Set(await lockedKeys(lockNewKeys)).size).toBe(3);
  });
});

describe('lockHeldKey', () => {
  it('counts a refusal, but not a grant', async () => {
    const open = opener(exclusiveLock(false));
    const [holder, askForKey] = [await open(), lockHeldKey(await open())];
    await expect(whileHeld(holder, () => askForKey(0))).resolves.toBeUndefined();
    await expect(askForKey(1)).rejects.toThrow('client 2 got a key that another client holds');
  });

  it('does not count another error as a refusal', async () => {
    const client = await opener(() => Promise.reject(new Error('no connection')))();
    await expect(lockHeldKey(client)(0)).rejects.toThrow('no connection');
  });
});

describe('repeatWork', () => {
  it('rejects if a contender runs completed work again', async () => {
    const repeat = repeatWork(await opener(exclusiveLock(false))());
    await repeat(0);
    await expect(repeat(1)).rejects.toThrow('client 1 ran completed work again');
  });
});

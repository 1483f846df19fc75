import { describe, expect, it } from '@jest/globals';
import { AsyncLocalStorage } from 'node:async_hooks';
import { DeferredStore } from '../../../lib/locks/deferred-store.js';
import type { Lock } from '../../../lib/locks/lock.js';
import { LockManager } from '../../../lib/manager/lock-manager.js';
import { MemoryStore } from '../../../lib/stores/memory.store.js';
import { withMethods } from '../../support/locks/manual-locks.js';

const request = new AsyncLocalStorage<string>();

/** Resolves with the request in whose context the signal aborts. */
function requestOfAbort({ signal }: Lock): Promise<string | undefined> {
  return new Promise((resolve) => {
    if (signal.aborted) resolve(undefined);
    signal.addEventListener('abort', () => resolve(request.getStore()));
  });
}

describe('Work that calls share', () => {
  it('ends a lock outside of the request that has started the timer', async () => {
    const locks = new LockManager(new MemoryStore());
    const first = await request.run('alice', () => locks.acquire('a'));
    const second = await request.run('bob', () => locks.acquire('b', { maxHold: '1100ms' }));
    await first.release();
    expect(await requestOfAbort(second)).toBeUndefined();
  });

  it('reports a lost connection outside of the request that has noticed it', async () => {
    let lose!: () => void;
    const onLoss = (_key: string, _owner: string, lost: () => void) => ((lose = lost), () => undefined);
    const locks = new LockManager(withMethods(new MemoryStore(), { onLoss }));
    const aborted = requestOfAbort(await request.run('bob', () => locks.acquire('b')));
    request.run('alice', lose);
    expect(await aborted).toBeUndefined();
  });

  it('sends no attempt in the request of the previous holder, and runs the work in its own', async () => {
    const memory = new MemoryStore();
    const senders: (string | undefined)[] = [];
    const acquire: MemoryStore['acquire'] = (...args) => (senders.push(request.getStore()), memory.acquire(...args));
    const locks = new LockManager(withMethods(memory, { acquire }));
    const names = ['alice', 'bob', 'carol'];
    const work = (): Promise<string | undefined> => locks.withLock('a', { wait: '1m' }, () => request.getStore());
    expect(await Promise.all(names.map((name) => request.run(name, work)))).toEqual(names);
    expect(senders.filter(Boolean)).toEqual(['alice']);
  });

  it('opens the store outside of the first request', async () => {
    let opener: string | undefined = 'nobody yet';
    const { view } = new DeferredStore(async () => ((opener = request.getStore()), new MemoryStore()));
    await request.run('alice', () => new LockManager(view).withLock('a', () => undefined));
    expect(opener).toBeUndefined();
  });
});

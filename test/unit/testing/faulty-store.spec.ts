import { describe, expect, it } from '@jest/globals';
import { MemoryStore } from '../../../lib/stores/memory.store.js';
import { FaultyStore, ManualRuntime } from '../../../lib/testing/index.js';
import { withMethods, watch } from '../../support/locks/manual-locks.js';

function setUp() {
  const runtime = new ManualRuntime();
  const inner = new MemoryStore(runtime);
  return { runtime, inner, store: new FaultyStore(inner) };
}

describe('FaultyStore', () => {
  it('passes calls on and counts them', async () => {
    const { inner, store } = setUp();
    expect((await store.acquire('a', 'me', 1000)).acquired).toBe(true);
    expect(await store.renew('a', 'me', 1000)).toBe(true);
    const { fencingToken = 0 } = await inner.inspect('a');
    expect(await store.raiseFence!('a', 'me', fencingToken)).toBe(true);
    expect(await store.markDone!('a', 'me', 'work', 1000)).toBe(true);
    expect(await store.isDone!('a', 'work')).toBe(true);
    expect((await store.inspect!('a')).owner).toBe('me');
    expect(await store.transfer!('a', 'me', 'you', 1000)).toBe(true);
    expect(await store.release('a', 'you', 500)).toBe(true);
    expect((await inner.inspect('a')).locked).toBe(true);
    expect((await store.list!({ prefix: '', limit: 1 })).keys).toMatchObject([{ key: 'a', locked: true }]);
    expect(await store.forceRelease!('a')).toBe(true);
    expect((await inner.inspect('a')).locked).toBe(false);
    await store.appendToLog!('log', 'entry', 1000);
    expect([...(await store.readLogs!()).keys()]).toEqual(['log']);
    const reads = { inspect: 1, list: 1, forceRelease: 1, appendToLog: 1, readLogs: 1 };
    expect(store.calls).toEqual({
      acquire: 1,
      renew: 1,
      release: 1,
      transfer: 1,
      raiseFence: 1,
      markDone: 1,
      isDone: 1,
      ...reads,
    });
  });

  it('passes release notifications on', async () => {
    const { inner, store } = setUp();
    let woken = 0;
    const unsubscribe = store.onRelease!('a', () => woken++);
    await inner.acquire('a', 'me', 1000);
    await inner.release('a', 'me');
    unsubscribe();
    await inner.acquire('a', 'me', 1000);
    await inner.release('a', 'me');
    expect(woken).toBe(1);
  });

  it('has only the optional methods of the wrapped store', () => {
    const { inner, store } = setUp();
    expect(store.close).toBeUndefined();
    expect(new FaultyStore(withMethods(inner, { raiseFence: undefined })).raiseFence).toBeUndefined();
    expect(new FaultyStore(withMethods(inner, { inspect: undefined })).inspect).toBeUndefined();
    expect(new FaultyStore(withMethods(inner, { onRelease: undefined })).onRelease).toBeUndefined();
    expect(new FaultyStore(withMethods(inner, { list: undefined })).list).toBeUndefined();
    expect(new FaultyStore(withMethods(inner, { forceRelease: undefined })).forceRelease).toBeUndefined();
  });

  it('rejects without calling the store', async () => {
    const { inner, store } = setUp();
    store.fail('acquire', 'reject');
    await expect(store.acquire('a', 'me', 1000)).rejects.toThrow('acquire did not reach the store');
    expect((await inner.inspect('a')).locked).toBe(false);
    expect(store.calls.acquire).toBe(1);
  });

  it('executes a call and loses its result', async () => {
    const { inner, store } = setUp();
    store.fail('acquire', 'lost');
    await expect(store.acquire('a', 'me', 1000)).rejects.toThrow('the result of acquire was lost');
    expect((await inner.inspect('a')).owner).toBe('me');
  });

  it('delays a call until heal()', async () => {
    const { runtime, inner, store } = setUp();
    store.fail('acquire', 'hang');
    const attempt = watch(store.acquire('a', 'me', 1000));
    await runtime.advance(10);
    expect(attempt.outcome).toBe('pending');
    expect((await inner.inspect('a')).locked).toBe(false);
    store.heal('acquire');
    await runtime.advance(0);
    expect(attempt.outcome).toMatchObject({ value: { acquired: true } });
  });

  it('executes a call at once and delays its result until heal()', async () => {
    const { runtime, inner, store } = setUp();
    store.fail('acquire', 'late');
    const attempt = watch(store.acquire('a', 'me', 1000));
    await runtime.advance(10);
    expect(attempt.outcome).toBe('pending');
    expect((await inner.inspect('a')).owner).toBe('me');
    store.heal();
    await runtime.advance(0);
    expect(attempt.outcome).toMatchObject({ value: { acquired: true } });
  });

  it('applies several faults of one method one after the other, each to the given number of calls', async () => {
    const { store } = setUp();
    store.fail('renew', 'reject', 2);
    store.fail('renew', 'lost', 1);
    await store.acquire('a', 'me', 1000);
    await expect(store.renew('a', 'me', 1000)).rejects.toThrow('did not reach');
    await expect(store.renew('a', 'me', 1000)).rejects.toThrow('did not reach');
    await expect(store.renew('a', 'me', 1000)).rejects.toThrow('was lost');
    expect(await store.renew('a', 'me', 1000)).toBe(true);
  });

  it('ends the faults of one method, or all faults, with heal()', async () => {
    const { store } = setUp();
    store.fail('acquire', 'reject');
    store.fail('release', 'reject');
    store.heal('acquire');
    await store.acquire('a', 'me', 1000);
    await expect(store.release('a', 'me')).rejects.toThrow('injected fault');
    store.heal();
    expect(await store.release('a', 'me')).toBe(true);
  });
});

import { afterAll, beforeAll, describe, expect, it, jest } from '@jest/globals';
import type { Type } from '@nestjs/common';
import {
  LockBusyError,
  LockManager,
  LockShutdownError,
  LockUnavailableError,
  MemoryStore,
  type LockDefaults,
} from 'nestjs-fenced-lock';
import { FaultyStore, ManualRuntime } from 'nestjs-fenced-lock/testing';
import { Snippets } from './snippets.js';

const snippets = new Snippets('docs/outages.md');

async function createCache(defaults: LockDefaults = {}) {
  const { CacheService } = await snippets.claim('class CacheService').load<{
    CacheService: Type<{ refresh(name: string, load: () => Promise<string>): Promise<string> }>;
  }>();
  const clock = new ManualRuntime();
  const store = new FaultyStore(new MemoryStore(clock));
  const locks = new LockManager(store, { defaults }, clock);
  return { clock, store, locks, cache: new CacheService(locks), load: jest.fn(async () => 'prices') };
}

describe('The example that runs without the lock', () => {
  beforeAll(() => snippets.write());
  afterAll(() => snippets.remove());

  it('does the work once for each call, also during an outage', async () => {
    const { store, cache, load } = await createCache();
    expect(await cache.refresh('a', load)).toBe('prices');
    store.fail('acquire', 'reject');
    expect(await cache.refresh('a', load)).toBe('prices');
    expect(load).toHaveBeenCalledTimes(2);
  });

  it('returns the value if an outage ends the lock during the work', async () => {
    const { clock, store, cache, load } = await createCache();
    load.mockImplementation(async () => {
      store.fail('renew', 'reject');
      await clock.advance(60_000);
      expect(LockManager.current()?.held).toBe(false);
      return 'prices';
    });
    expect(await cache.refresh('a', load)).toBe('prices');
    expect(load).toHaveBeenCalledTimes(1);
  });

  it('does not wait for the store, although the module has a default for `wait`', async () => {
    const { clock, store, cache, load } = await createCache({ wait: '10s' });
    store.fail('acquire', 'reject');
    const value = cache.refresh('a', load);
    await clock.advance(1000);
    expect(load).toHaveBeenCalledTimes(1);
    expect(await value).toBe('prices');
  });

  it('does not repeat work that has started', async () => {
    const { cache, load } = await createCache();
    load.mockRejectedValueOnce(new LockUnavailableError('inner', []));
    await expect(cache.refresh('a', load)).rejects.toThrow(LockUnavailableError);
    expect(load).toHaveBeenCalledTimes(1);
  });

  it('does no work for a busy key, or after a shutdown', async () => {
    const { store, locks, cache, load } = await createCache();
    await using _ = await new LockManager(store).acquire('cache:a');
    await expect(cache.refresh('a', load)).rejects.toThrow(LockBusyError);
    await locks.shutdown();
    await expect(cache.refresh('b', load)).rejects.toThrow(LockShutdownError);
    expect(load).not.toHaveBeenCalled();
  });
});

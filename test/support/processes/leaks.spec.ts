import { afterEach, beforeEach, describe, expect, it } from '@jest/globals';
import { setTimeout as sleep } from 'node:timers/promises';
import { runInNewContext } from 'node:vm';
import { systemRuntime } from '../../../lib/common/runtime.js';
import { eventually } from '../eventually.js';
import { expectNoTimers, referencedTimers, TimerWatch } from './leaks.js';

describe('TimerWatch', () => {
  let watch: TimerWatch;
  beforeEach(() => {
    watch = new TimerWatch();
  });
  afterEach(() => watch.stop());

  it("finds an unref'd timer and its stack trace", async () => {
    const before = referencedTimers();
    const timer = setTimeout(() => undefined, 60_000).unref();
    expect(referencedTimers()).toBe(before);
    await expect(expectNoTimers(watch, 'leaks.spec')).rejects.toThrow(/1 timers are still active[\s\S]*leaks\.spec/);
    clearTimeout(timer);
    await expectNoTimers(watch, 'leaks.spec');
  });

  it('omits timers that have fired, and includes intervals until they are cleared', async () => {
    let ticks = 0;
    const interval = setInterval(() => ticks++, 1);
    await new Promise((resolve) => setTimeout(resolve, 1));
    await eventually(() => expect(ticks).toBeGreaterThan(1));
    expect(await watch.active('leaks.spec')).toHaveLength(1);
    clearInterval(interval);
    await expectNoTimers(watch, 'leaks.spec');
  });

  it('finds a timer of the package, but not one whose callback belongs to another test file', async () => {
    // Each test file loads its own copy of the package, which creates the callbacks of its timers.
    const ofOtherFile = setTimeout(runInNewContext('() => undefined') as () => void, 60_000);
    expect(await watch.active('leaks.spec')).toEqual([]);
    const cancelOwn = systemRuntime.timers.start(() => undefined, 60_000);
    expect(await watch.active('/lib/')).toHaveLength(1);
    clearTimeout(ofOtherFile);
    cancelOwn();
  });

  it('finds a timer whose callback belongs to Node', async () => {
    const controller = new AbortController();
    const sleeping = sleep(60_000, undefined, { signal: controller.signal });
    expect(await watch.active('leaks.spec')).toHaveLength(1);
    controller.abort();
    await expect(sleeping).rejects.toThrow('aborted');
  });
});

describe('eventually', () => {
  it('returns the result of the assertion when it passes', async () => {
    let calls = 0;
    const result = await eventually(() => {
      expect(++calls).toBe(3);
      return 'held';
    });
    expect(result).toBe('held');
  });

  it('fails with the last error of an assertion that never passes', async () => {
    await expect(eventually(() => expect('never').toBe('held'), { timeoutMs: 30 })).rejects.toThrow('never');
  });
});

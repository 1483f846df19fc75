import { describe, expect, it } from '@jest/globals';
import { BlockRetries } from '../../../lib/common/block-retries.js';
import { ManualRuntime } from '../../../lib/testing/manual-runtime.js';

describe('BlockRetries', () => {
  function setUp() {
    const runtime = new ManualRuntime();
    const block = (): void => {
      const dueAt = runtime.clock.monotonic();
      runtime.pause(3000);
      runtime.timers.eventLoop!.timerFired(dueAt);
    };
    return { runtime, block, retries: new BlockRetries(runtime.timers, 2) };
  }

  it('allows a retry only shortly after a block', async () => {
    const { runtime, block, retries } = setUp();
    expect(retries.take()).toBe(false);
    block();
    expect(retries.take()).toBe(true);
    await runtime.advance(1000);
    expect(retries.take()).toBe(false);
  });

  it('allows no more than its limit, until the step has succeeded', () => {
    const { block, retries } = setUp();
    block();
    expect([retries.take(), retries.take(), retries.take()]).toEqual([true, true, false]);
    retries.reset();
    expect(retries.take()).toBe(true);
  });
});

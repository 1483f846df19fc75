import { describe, expect, it } from '@jest/globals';
import type { LockLostError } from '../../../lib/common/errors.js';
import { LockManager } from '../../../lib/manager/lock-manager.js';
import type { LockStore } from '../../../lib/stores/lock-store.js';
import { MemoryStore } from '../../../lib/stores/memory.store.js';
import { ManualRuntime } from '../../../lib/testing/manual-runtime.js';

const never = (): Promise<never> => new Promise(() => undefined);

function setUp(methods: (runtime: ManualRuntime) => Partial<LockStore> = () => ({})) {
  const runtime = new ManualRuntime();
  const warnings: string[] = [];
  const store = Object.assign(new MemoryStore(runtime), methods(runtime));
  const locks = new LockManager(store, { log: { warn: (message) => void warnings.push(message) } }, runtime);
  return { runtime, locks, warnings };
}

describe('After the event loop was blocked for longer than the ttl,', () => {
  const LOSS =
    'is not held any more: its lease ran out before it was renewed, and the event loop of this process was blocked ' +
    'for at least 39000 ms. Stop the work and guard its writes with the fencing token. Move long synchronous work to ' +
    'a worker thread, or raise `ttl`.';

  it('the work learns of the loss and of the block before any timer has run', async () => {
    const { runtime, locks } = setUp();
    const lock = await locks.acquire('a');
    runtime.pause(40_000);
    expect(() => lock.assertHeld()).toThrow(LOSS);
  });

  it('the error of work that has returned names the block', async () => {
    const { runtime, locks } = setUp();
    await expect(locks.withLock('a', async () => runtime.pause(40_000))).rejects.toThrow(LOSS);
  });

  it('the signal and the log name the block', async () => {
    const { runtime, locks, warnings } = setUp();
    const { signal } = await locks.acquire('a');
    runtime.pause(40_000);
    await runtime.advance(0);
    expect((signal.reason as LockLostError).fullMessage).toContain(LOSS);
    expect(warnings).toEqual([expect.stringContaining(LOSS)]);
  });

  it('an attempt names the block instead of the nodes', async () => {
    const { runtime, locks } = setUp(() => ({ acquire: never }));
    const failure = locks.acquire('a').catch(String);
    await runtime.advance(0);
    runtime.pause(40_000);
    await runtime.advance(0);
    expect(await failure).toMatch(/blocked for at least 39000 ms\. Move long synchronous work to a worker thread\.$/);
  });
});

describe('The message of a lost lock', () => {
  it('names `sessionTimeout` if a block has outlasted the session of the store', async () => {
    const { runtime, locks } = setUp(({ clock }) => ({ sessionRemainingMs: () => 5000 - clock.monotonic() }));
    const lock = await locks.acquire('a');
    runtime.pause(6000);
    expect(() => lock.assertHeld()).toThrow(/blocked for at least 5000 ms.*raise `sessionTimeout`/);
  });

  it('does not blame a short block for an outage of the store', async () => {
    const { runtime, locks } = setUp(() => ({ renew: never }));
    const lock = await locks.acquire('a');
    await runtime.advance(27_000);
    runtime.pause(4000);
    expect(() => lock.assertHeld()).toThrow('the store did not respond');
  });
});

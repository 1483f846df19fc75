import { describe, expect, it } from '@jest/globals';
import { LockUnavailableError } from '../../../lib/common/errors.js';
import type { Timers } from '../../../lib/common/runtime.js';
import { ONE_REQUEST, ServerTimeout, TIMEOUT_STEPS } from '../../../lib/common/server-timeout.js';
import { ManualRuntime } from '../../../lib/testing/manual-runtime.js';

const LIMIT_MS = 1000;

function setUp(toTimers = (timers: Timers): Timers => timers, options = {}) {
  const runtime = new ManualRuntime();
  const reasons: string[] = [];
  const onTimeout = (): void => void reasons.push(timeout.explain().reason);
  const timeout = new ServerTimeout(toTimers(runtime.timers), LIMIT_MS, onTimeout, options);
  const block = async (ms: number): Promise<void> => {
    runtime.pause(ms);
    await runtime.advance(0);
  };
  return { runtime, timeout, reasons, block };
}

describe('ServerTimeout', () => {
  it('expires at its limit, and leaves no timer', async () => {
    const { runtime, reasons } = setUp();
    await runtime.advance(LIMIT_MS - 1);
    expect(reasons).toEqual([]);
    await runtime.advance(1);
    expect(reasons).toEqual(['no answer within 1000 ms']);
    expect(runtime.pendingTimers).toBe(0);
  });

  it('does not add up the usual delays of its timers', async () => {
    const { reasons, block } = setUp();
    for (let ms = 0; ms < LIMIT_MS; ms += 10) await block(10);
    expect(reasons).toHaveLength(1);
  });

  it.each([LIMIT_MS - 1, LIMIT_MS, 9000])('leaves the server most of its time after a block of %d ms', async (ms) => {
    const { runtime, reasons, block } = setUp();
    await block(ms);
    await runtime.advance(0.8 * LIMIT_MS);
    expect(reasons).toEqual([]);
    await runtime.advance(0.2 * LIMIT_MS);
    expect(reasons).toHaveLength(1);
  });

  it('does that also with the timers of a custom runtime, which have only `start`', async () => {
    const { runtime, reasons, block } = setUp(({ start }) => ({ start }));
    await block(9000);
    expect(reasons).toEqual([]);
    await runtime.advance(LIMIT_MS);
    expect(reasons).toEqual(['no answer within 1000 ms']);
  });

  it('expires in a process that is blocked all the time, and its message blames no node', async () => {
    const { timeout, reasons, block } = setUp();
    for (let blocks = 0; blocks < TIMEOUT_STEPS; blocks++) await block(3000);
    expect(reasons).toHaveLength(1);
    expect(new LockUnavailableError('a', [{ node: 'n', ...timeout.explain() }]).fullMessage).toBe(
      'Lock "a" is unavailable: n: no answer within 1000 ms, and the event loop of this process was blocked for at ' +
        'least 23000 ms. Move long synchronous work to a worker thread.',
    );
  });

  it('ignores only the longest block for one request, so that a busy process moves to another server in time', async () => {
    const { reasons, block } = setUp(undefined, ONE_REQUEST);
    for (const ms of [200, 9000, 300]) await block(ms);
    expect(reasons).toEqual([]);
    await block(400);
    expect(reasons).toHaveLength(1);
  });

  it('does not name a block that was short compared with the limit', async () => {
    const { runtime, reasons, block } = setUp();
    await block(400);
    await runtime.advance(LIMIT_MS);
    expect(reasons).toEqual(['no answer within 1000 ms']);
  });

  it('accepts an answer that is read after its last timer', async () => {
    const { runtime, timeout, reasons } = setUp();
    await runtime.advance(LIMIT_MS - 1);
    const advanced = runtime.advance(1);
    await new Promise((resolve) => setImmediate(resolve));
    expect(runtime.pendingTimers).toBe(0);
    timeout.cancel();
    await advanced;
    expect(reasons).toEqual([]);
  });
});

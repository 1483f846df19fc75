import { describe, expect, it, jest } from '@jest/globals';
import { DeadlineTimer, type DeadlineTimerOptions } from '../../../lib/common/deadline-timer.js';
import { ManualRuntime } from '../../../lib/testing/manual-runtime.js';

/** All times count from the call of this function. */
function createTimer(options?: DeadlineTimerOptions) {
  const runtime = new ManualRuntime();
  const start = runtime.clock.monotonic();
  const firedAt: number[] = [];
  const timer = new DeadlineTimer(runtime, () => firedAt.push(runtime.clock.monotonic() - start), options);
  return { runtime, timer, firedAt, schedule: (ms: number) => timer.schedule(start + ms) };
}

describe('DeadlineTimer', () => {
  it('fires once, at the earliest deadline, and can then be scheduled again', async () => {
    const { runtime, firedAt, schedule } = createTimer();
    [300, 100, 200].forEach(schedule);
    expect(runtime.pendingTimers).toBe(1);
    await runtime.advance(400);
    schedule(500);
    await runtime.advance(400);
    expect(firedAt).toEqual([100, 500]);
  });

  it('forgets its deadline when it is cancelled', async () => {
    const { runtime, timer, firedAt, schedule } = createTimer();
    schedule(100);
    timer.cancel();
    schedule(200);
    await runtime.advance(400);
    expect(firedAt).toEqual([200]);
  });

  it('starts no timer for Infinity', () => {
    const { runtime, schedule } = createTimer({ longestDelayMs: 1000 });
    schedule(Number.POSITIVE_INFINITY);
    expect(runtime.pendingTimers).toBe(0);
  });

  it('waits for the shortest delay if the deadline has passed', async () => {
    const { runtime, firedAt, schedule } = createTimer({ shortestDelayMs: 1 });
    schedule(-50);
    await runtime.advance(10);
    expect(firedAt).toEqual([1]);
  });

  it('fires after the longest delay, which a deadline beyond it does not postpone', async () => {
    const { runtime, firedAt, schedule } = createTimer({ longestDelayMs: 1000 });
    schedule(5000);
    await runtime.advance(500);
    schedule(4000);
    await runtime.advance(5000);
    expect(firedAt).toEqual([1000]);
  });

  it.each([
    [{}, false],
    [{ keepAlive: true }, true],
  ])('with %j keeps the process alive: %s', (options, keepsAlive) => {
    const { runtime, schedule } = createTimer(options);
    const start = jest.spyOn(runtime.timers, 'start');
    schedule(100);
    expect(start).toHaveBeenCalledWith(expect.any(Function), 100, keepsAlive);
  });
});

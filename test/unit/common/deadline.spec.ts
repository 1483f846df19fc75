import { describe, expect, it } from '@jest/globals';
import { Deadline, elapsed, now, validityMs } from '../../../lib/common/deadline.js';
import { ManualRuntime } from '../../../lib/testing/manual-runtime.js';

function deadlineOf(ms: number) {
  const runtime = new ManualRuntime();
  return { runtime, deadline: new Deadline(runtime.clock, now(runtime.clock), ms) };
}

describe('Deadline', () => {
  it('returns less remaining time as time passes, and a negative one afterwards', () => {
    const { runtime, deadline } = deadlineOf(1000);
    expect(deadline.remaining).toBe(1000);
    runtime.pause(400);
    expect(deadline.remaining).toBe(600);
    runtime.pause(700);
    expect(deadline.remaining).toBe(-100);
  });

  it('includes the time of a suspended machine', () => {
    const { runtime, deadline } = deadlineOf(1000);
    runtime.skewWall(900);
    expect(deadline.remaining).toBe(100);
    runtime.pause(50);
    expect(deadline.remaining).toBe(50);
  });

  it('is not extended by a wall clock that is set back', () => {
    const { runtime, deadline } = deadlineOf(1000);
    runtime.skewWall(-3_600_000);
    expect(deadline.remaining).toBe(1000);
    runtime.pause(600);
    expect(deadline.remaining).toBe(400);
  });

  it('returns its time on the monotonic clock for timers', () => {
    const { runtime } = deadlineOf(0);
    runtime.pause(5000);
    expect(new Deadline(runtime.clock, now(runtime.clock), 1000).at(now(runtime.clock))).toBe(6000);
  });

  it('can be later than the longest delay of a timer', () => {
    const month = 30 * 86_400_000;
    const { runtime, deadline } = deadlineOf(month);
    runtime.pause(month - 1);
    expect(deadline.remaining).toBe(1);
  });

  it('is never reached with an infinite duration', () => {
    const { runtime, deadline } = deadlineOf(Number.POSITIVE_INFINITY);
    runtime.pause(1e12);
    expect(deadline.remaining).toBe(Number.POSITIVE_INFINITY);
    expect(deadline.at(now(runtime.clock))).toBe(Number.POSITIVE_INFINITY);
  });
});

describe('elapsed', () => {
  it('returns the larger time of both clocks', () => {
    const runtime = new ManualRuntime();
    const start = now(runtime.clock);
    expect(elapsed(runtime.clock, start)).toBe(0);
    runtime.pause(100);
    expect(elapsed(runtime.clock, start)).toBe(100);
    runtime.skewWall(-40);
    expect(elapsed(runtime.clock, start)).toBe(100);
    runtime.skewWall(70);
    expect(elapsed(runtime.clock, start)).toBe(130);
  });
});

describe('validityMs', () => {
  it('reserves a part of the ttl for clock drift', () => {
    expect(validityMs(30_000)).toBe(29_698);
    expect(validityMs(10)).toBeCloseTo(7.9);
  });
});

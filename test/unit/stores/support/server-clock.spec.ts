import { beforeEach, describe, expect, it, jest } from '@jest/globals';
import { systemRuntime } from '../../../../lib/common/runtime.js';
import { ServerClock, smallestOffset } from '../../../../lib/stores/support/server-clock.js';

const MINUTE_MS = 60_000;

describe('ServerClock', () => {
  let monotonicMs: number;
  let wallMs: number;
  let logged: string[];
  let server: ServerClock;
  beforeEach(() => {
    [monotonicMs, wallMs, logged] = [0, 1_900_000_000_000, []];
    const clock = { monotonic: () => monotonicMs, wall: () => wallMs };
    server = new ServerClock('Redis node a:6379', { ...systemRuntime, clock }, (message) => void logged.push(message));
  });

  const pass = (ms: number): void => {
    monotonicMs += ms;
    wallMs += ms;
  };

  /** The server answers in the middle of the round trip, with a clock that is ahead by `aheadMs`. */
  function compare(aheadMs: number, roundTripMs = 10): void {
    const onReply = server.requestSent();
    pass(roundTripMs / 2);
    const serverMs = wallMs + aheadMs;
    pass(roundTripMs / 2);
    onReply(serverMs);
  }

  it('returns how far the server is ahead, without the time that the reply took', () => {
    expect(server.offsetMs).toBeUndefined();
    compare(MINUTE_MS, 400);
    expect(server.offsetMs).toBe(MINUTE_MS);
    pass(5 * MINUTE_MS);
    expect(server.offsetMs).toBe(MINUTE_MS);
  });

  it('keeps its offset if a blocked event loop has delayed a reply', () => {
    compare(MINUTE_MS);
    const [onReply, serverMs] = [server.requestSent(), wallMs + MINUTE_MS];
    pass(6000);
    onReply(serverMs);
    expect(server.offsetMs).toBe(MINUTE_MS);
  });

  it('corrects times only if the clocks differ by more than a second, and no more once the clock was set', () => {
    compare(900);
    expect(server.correctionMs).toBe(0);
    compare(-MINUTE_MS);
    expect(server.correctionMs).toBe(-MINUTE_MS);
    wallMs -= MINUTE_MS;
    expect(server.correctionMs).toBe(0);
  });

  it('warns once until the clocks are the same again', () => {
    compare(900);
    expect(logged).toEqual([]);
    compare(5 * MINUTE_MS);
    compare(6 * MINUTE_MS);
    expect(logged).toEqual([expect.stringContaining('is 5 min behind the clock of Redis node a:6379. Scheduled jobs')]);
    compare(0);
    compare(-2000);
    expect(logged).toHaveLength(2);
    expect(logged[1]).toContain('is 2 s ahead of the clock of Redis node a:6379');
  });

  it('does not warn if a slow reply can explain the difference', () => {
    compare(1500, 2000);
    expect(logged).toEqual([]);
  });

  it('compares nothing while a test controls the clock', () => {
    jest.useFakeTimers({ now: 0 });
    const faked = new ServerClock('a', systemRuntime, (message) => void logged.push(message));
    faked.requestSent()(1_900_000_000_000);
    jest.useRealTimers();
    expect([faked.offsetMs, faked.correctionMs, logged]).toEqual([undefined, 0, []]);
  });
});

it('smallestOffset returns the offset of the server with the most similar time', () => {
  expect(smallestOffset([-5000, 3, 9000])).toBe(3);
  expect(smallestOffset([-5000, -4000])).toBe(-4000);
  expect(smallestOffset([])).toBe(0);
});

import { describe, expect, it } from '@jest/globals';
import { competeForHotKey } from './hot-key.js';

const several = (count: number, callers: number, roundTripMs: number) =>
  Array.from({ length: count }, () => ({ callers, roundTripMs }));

describe('Turns at a hot key on three nodes, in simulated time', () => {
  it.each([
    { near: 1, callers: 4, workMs: 40, durationMs: 4000 },
    { near: 2, callers: 4, workMs: 40, durationMs: 4000 },
    { near: 3, callers: 1, workMs: 40, durationMs: 4000 },
    { near: 2, callers: 1, workMs: 1, durationMs: 500 },
  ])(
    'give a distant process its share beside $near others, with $callers callers and $workMs ms of work',
    async (load) => {
      const processes = [...several(load.near, load.callers, 0.2), ...several(1, load.callers, 2.2)];
      const { shares, refusals } = await competeForHotKey({ ...load, processes });
      expect(shares.at(-1)).toBeGreaterThan(0.8 / processes.length);
      expect(refusals).toBe(0);
    },
  );

  it.each([6, 10, 30])('keep their order with short work and round trips of %i ms', async (roundTripMs) => {
    const processes = [1, 1.02, 1.05, 1.15].flatMap((factor) => several(1, 1, factor * roundTripMs));
    const { shares, longestWaitsMs } = await competeForHotKey({
      processes,
      workMs: 1,
      durationMs: 150 * roundTripMs,
    });
    const turnMs = 1 + 2 * roundTripMs;
    expect(Math.max(...longestWaitsMs)).toBeLessThan(7 * turnMs);
    expect(Math.min(...shares)).toBeGreaterThan(0.2);
  });

  it('hand the key on in at most one and a half round trips', async () => {
    const { handOffMs, shares } = await competeForHotKey({
      processes: several(4, 16, 10),
      workMs: 1,
      durationMs: 3000,
    });
    expect(handOffMs).toBeLessThanOrEqual(15);
    expect(Math.min(...shares)).toBeGreaterThan(0.2);
  });

  it('let a single caller beside three busy processes wait for at most 0.2 s', async () => {
    const processes = [...several(3, 16, 10), ...several(1, 1, 10)];
    const { longestWaitsMs, shares } = await competeForHotKey({ processes, workMs: 1, durationMs: 3000 });
    expect(longestWaitsMs.at(-1)).toBeLessThanOrEqual(200);
    expect(shares.at(-1)).toBeGreaterThan(0.05);
  });

  it('give no further head starts to a process that is still subscribed, but no longer waits', async () => {
    const processes = [...several(1, 1, 1), { callers: 1, roundTripMs: 2, pauseMs: 200 }];
    const { handOffMs, longestWaitsMs } = await competeForHotKey({ processes, workMs: 2, durationMs: 1000 });
    // A loop that is alone needs two round trips.
    expect(handOffMs).toBeLessThan(2.5);
    expect(longestWaitsMs.at(-1)).toBeLessThan(20);
  });

  it('leave the key to nobody else if no other process waits', async () => {
    const { handOffMs } = await competeForHotKey({ processes: several(1, 16, 2), workMs: 1, durationMs: 500 });
    expect(handOffMs).toBeLessThan(2.5);
  });
});

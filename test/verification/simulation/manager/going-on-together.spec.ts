import { describe, expect, it } from '@jest/globals';
import type { LockOptions } from '../../../../lib/locks/lock.options.js';
import { playArrivals, ROUND_TRIP_MS, type CallOutcome, type PlannedCall } from './arrivals.js';

const WORK_MS = 300;
const ONCE: LockOptions = { once: 'version-1', rememberFor: '1m', wait: '30s' };

function behindHolder(holder: LockOptions, count: number, instances: number, options: LockOptions): PlannedCall[] {
  const others = Array.from({ length: count }, (_, number) => ({
    instance: number % instances,
    atMs: 50,
    workMs: 0,
    options,
  }));
  return [{ instance: 0, atMs: 1, workMs: WORK_MS, options: holder }, ...others];
}

function roundTripsUntil(moment: 'startedAtMs' | 'endedAtMs', [holder, ...others]: readonly CallOutcome[]): number {
  const lastMs = Math.max(...others.map((call) => call[moment] ?? Number.POSITIVE_INFINITY));
  return (lastMs - holder!.startedAtMs! - WORK_MS) / ROUND_TRIP_MS;
}

describe('Calls that wait for one piece of work, in simulated time', () => {
  it.each([
    { count: 50, instances: 2, nodes: 1 },
    { count: 500, instances: 4, nodes: 1 },
    { count: 500, instances: 2, nodes: 3 },
  ])(
    'end together as $count duplicates on $instances instances and $nodes nodes',
    async ({ count, instances, nodes }) => {
      const outcomes = await playArrivals(behindHolder(ONCE, count, instances, ONCE), { nodes });
      expect(outcomes.filter(({ startedAtMs, error }) => startedAtMs ?? error)).toEqual([outcomes[0]]);
      expect(roundTripsUntil('endedAtMs', outcomes)).toBeLessThanOrEqual(3);
    },
  );

  it('end as duplicates behind other work of their instance', async () => {
    const other: PlannedCall = { instance: 0, atMs: 20, workMs: 5000, options: { ...ONCE, once: 'version-2' } };
    const outcomes = await playArrivals([...behindHolder(ONCE, 5, 1, ONCE), other]);
    expect(outcomes.pop()!.startedAtMs).toBeGreaterThan(WORK_MS);
    expect(roundTripsUntil('endedAtMs', outcomes)).toBeLessThanOrEqual(1);
  });

  it.each([1, 3])(
    'reuse its result within ten round trips, as 500 calls on two instances and %i nodes',
    async (nodes) => {
      const calls = behindHolder({}, 500, 2, {}).map((call) => ({ ...call, reuses: true }));
      const outcomes = await playArrivals(calls, { nodes });
      expect(outcomes.filter(({ startedAtMs, error }) => startedAtMs ?? error)).toEqual([outcomes[0]]);
      expect(roundTripsUntil('endedAtMs', outcomes)).toBeLessThanOrEqual(10);
    },
  );

  it('leave their key free when they have reused its result', async () => {
    const calls = behindHolder({}, 1, 1, {}).map((call) => ({ ...call, reuses: true }));
    const atMs = Math.max(...(await playArrivals(calls)).map(({ endedAtMs }) => endedAtMs!));
    const next = (await playArrivals([...calls, { instance: 0, atMs, workMs: 0, options: {} }])).at(-1)!;
    expect([next.error, next.startedAtMs]).toEqual([undefined, expect.any(Number)]);
  });

  it.each([1, 3])('enter together as readers whose work ends at once, on %i nodes', async (nodes) => {
    const outcomes = await playArrivals(behindHolder({}, 500, 2, { mode: 'shared', wait: '30s' }), { nodes });
    expect(roundTripsUntil('startedAtMs', outcomes)).toBeLessThanOrEqual(5);
  });
});

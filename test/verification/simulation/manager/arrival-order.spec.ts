import { describe, expect, it } from '@jest/globals';
import type { LockOptions } from '../../../../lib/locks/lock.options.js';
import { HAND_OFF_MS } from '../../../../lib/stores/redis/node/lua.js';
import { Prng } from '../prng.js';
import { ArrivalOnlyNode, UnsortedQueueNode } from '../tokens/mutations.js';
import { INSTANCES, playArrivals, ROUND_TRIP_MS, type CallOutcome, type PlannedCall } from './arrivals.js';

const SEEDS = [1, 2, 3, 4, 5, 6];
const HELD_MS = 500;
const HOLDER: PlannedCall = { instance: INSTANCES - 1, atMs: 1, workMs: HELD_MS, options: {} };

type Variation = (number: number, random: Prng) => Partial<PlannedCall>;

/** The first calls find a holder, and the later ones a backlog. */
function burst(seed: number, vary: Variation = () => ({})): PlannedCall[] {
  const random = new Prng(seed);
  const calls = Array.from({ length: 30 }, (_, number): PlannedCall => {
    const call = { instance: random.below(INSTANCES), atMs: 20 + 23 * number, workMs: random.pick([0, 1, 30]) };
    const variation = vary(number, random);
    return { ...call, ...variation, options: { wait: '30s', ...variation.options } };
  });
  return [HOLDER, ...calls];
}

/** Readers may enter together, ahead of their places. */
function countOvertaken(outcomes: readonly CallOutcome[]): number {
  const starts = outcomes.flatMap(({ options, startedAtMs }) => (options.mode ? [] : (startedAtMs ?? [])));
  return starts.filter((start, place) => starts.slice(place + 1).some((later) => later < start)).length;
}

describe('The order of waiting calls on one Redis, in simulated time', () => {
  it.each<[string, Variation]>([
    ['plain calls', () => ({})],
    ['calls with their own `once`', (number) => ({ options: { once: `event-${number}`, rememberFor: '1m' } })],
    ['calls with a `minHold`', () => ({ options: { minHold: '50ms' } })],
    ['writers among readers', (_, random) => (random.chance(0.3) ? { options: { mode: 'shared' } } : {})],
    [
      'calls behind some that give up',
      (number, random) => (number < 15 && random.chance(0.5) ? { abortsAtMs: 450 } : {}),
    ],
  ])('is that of their arrival for %s', async (_, vary) => {
    for (const seed of SEEDS) {
      const outcomes = await playArrivals(burst(seed, vary));
      expect(outcomes.filter(({ abortsAtMs, startedAtMs }) => !abortsAtMs && !startedAtMs)).toEqual([]);
      expect({ seed, overtaken: countOvertaken(outcomes) }).toEqual({ seed, overtaken: 0 });
    }
  });

  it('is another one if the queue is not sorted', async () => {
    expect(countOvertaken(await playArrivals(burst(1), { Node: UnsortedQueueNode }))).toBeGreaterThan(0);
  });

  const calls = (count: number, options: LockOptions, place: (number: number) => [number, number]): PlannedCall[] =>
    Array.from({ length: count }, (_, number) => {
      const [instance, atMs] = place(number);
      return { instance, atMs, workMs: 20, options };
    });
  const behindBacklog = [...calls(200, { wait: '5m' }, () => [0, 1]), ...calls(1, { wait: '2s' }, () => [1, 500])];

  it('gives a short wait its turn behind a backlog of long ones, which an order by arrival alone would not', async () => {
    expect((await playArrivals(behindBacklog)).at(-1)!.startedAtMs).toBeLessThan(500 + 15 * ROUND_TRIP_MS);
    const control = await playArrivals(behindBacklog, { Node: ArrivalOnlyNode });
    expect(control.at(-1)!.error).toMatchObject({ name: 'LockBusyError' });
  });

  it('gives a short wait its turn beside an overloaded instance, whose oldest call is always about to give up', async () => {
    const overload = calls(600, { wait: '3s' }, (number) => [0, 1 + 10 * number]);
    const outcomes = await playArrivals([...overload, ...calls(1, { wait: '1s' }, () => [1, 5000])]);
    expect(outcomes.at(-1)!.startedAtMs).toBeLessThan(5000 + 15 * ROUND_TRIP_MS);
  });

  it('lets no later call with a short wait pass a long one', async () => {
    const stream = calls(150, { wait: '2s' }, (number) => [number % 3, 1 + 30 * number]);
    const outcomes = await playArrivals([...stream, ...calls(1, { wait: '5m' }, () => [3, 1000])]);
    const { startedAtMs } = outcomes.at(-1)!;
    expect(outcomes.filter((call) => call.atMs > 1100 && call.startedAtMs! < startedAtMs!)).toEqual([]);
    expect(startedAtMs).toBeLessThan(2000);
  });

  it('costs the others one reservation if the instance with the oldest calls is frozen', async () => {
    const oldest = calls(5, { wait: '30s' }, () => [0, 20]);
    const others = calls(10, { wait: '30s' }, (number) => [1 + (number % 2), 200]);
    const outcomes = await playArrivals([HOLDER, ...oldest, ...others], { freeze: { atMs: 150, forMs: 10_000 } });
    const lastStartMs = Math.max(...outcomes.slice(-others.length).map(({ startedAtMs }) => startedAtMs!));
    expect(lastStartMs).toBeGreaterThan(HELD_MS + HAND_OFF_MS);
    expect(lastStartMs).toBeLessThan(HELD_MS + 2 * HAND_OFF_MS);
    expect(outcomes.filter(({ startedAtMs }) => startedAtMs === undefined)).toEqual([]);
  });
});

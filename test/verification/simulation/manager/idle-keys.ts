import { setImmediate } from 'node:timers/promises';
import { LockManager, type LockOptions } from '../../../../lib/index.js';
import { SlowKey } from '../../../../lib/locks/acquiring/slow-key.js';
import { Prng } from '../prng.js';
import { SimulatedProcess } from '../simulated-process.js';
import { Timeline } from '../timeline.js';
import { steadyMemory, steadyRedis } from './steady-stores.js';

const ROUND_TRIP_MS = 1;
const MIN_HOLD_MS = 20;
const WAIT_MS = 60_000;

const STORES = {
  memory: steadyMemory,
  'one Redis': (timeline: Timeline) => steadyRedis(timeline, 1),
  'three nodes': (timeline: Timeline) => steadyRedis(timeline, 3),
};

/** The locks of one call, from the outermost to the innermost. */
type Plan = readonly (LockOptions & { readonly keys: string | string[] })[];

/** Each gets two to four different keys. */
const KINDS = {
  single: ([key]) => [{ keys: key! }],
  list: (keys) => [{ keys }],
  nested: (keys) => keys.toSorted().map((key) => ({ keys: key })),
  reader: ([key]) => [{ keys: key!, mode: 'shared' }],
  slot: ([key]) => [{ keys: key!, slots: 2 }],
  impatient: (keys) => [{ keys, wait: '30ms' }],
  minHold: ([key]) => [{ keys: key!, minHold: `${MIN_HOLD_MS}ms` }],
  rate: () => [{ keys: 'rate', slots: 2, minHold: `${MIN_HOLD_MS}ms` }],
} satisfies Record<string, (keys: string[]) => Plan>;

export interface Mix {
  readonly store: keyof typeof STORES;
  readonly kinds: readonly (keyof typeof KINDS)[];
}

export interface MixResult {
  readonly seed: number;
  /** The longest time in which calls have waited although no work or `minHold` was running. */
  readonly longestIdleMs: number;
  /** The errors of all calls but the impatient ones. */
  readonly errors: readonly string[];
}

/** Lets one to three processes make random calls with a few ms of work, without faults. */
export async function playMix({ store, kinds }: Mix, seed: number): Promise<MixResult> {
  const random = new Prng(seed);
  const timeline = new Timeline();
  const connect = STORES[store](timeline);
  const managers = Array.from({ length: 1 + random.below(3) }, (_, index) => {
    const process = new SimulatedProcess(`p${index}`, 1, timeline, new Prng(seed * 3 + index));
    return new LockManager(connect(process, ROUND_TRIP_MS * random.between(0.5, 1)), {}, process);
  });
  const sleep = (ms: number) => new Promise<void>((resolve) => timeline.schedule(ms, resolve));
  const keyCount = random.pick([4, 10]);
  const arrivalsMs = random.pick([0, 20, 100]);
  const errors: string[] = [];
  let openCalls = 0;
  let idleSince = 0;
  let longestIdleMs = 0;

  function work(ms: number, minHoldMs: number): Promise<void> {
    longestIdleMs = Math.max(longestIdleMs, timeline.nowMs - idleSince);
    idleSince = Math.max(idleSince, timeline.nowMs + Math.max(ms, minHoldMs));
    return sleep(ms);
  }

  function lockAndWork(locks: LockManager, [outermost, ...inner]: Plan): Promise<unknown> {
    const { keys, ...options } = outermost!;
    return locks.withLock(keys, { wait: `${WAIT_MS}ms`, ...options }, () =>
      inner.length > 0 ? lockAndWork(locks, inner) : work(random.between(1, 6), options.minHold ? MIN_HOLD_MS : 0),
    );
  }

  async function call(): Promise<void> {
    const kind = random.pick(kinds);
    const plan = KINDS[kind](pickKeys(random, 2 + random.below(3), keyCount));
    await sleep(random.between(0, arrivalsMs));
    if (openCalls++ === 0) idleSince = Math.max(idleSince, timeline.nowMs);
    try {
      await lockAndWork(random.pick(managers), plan);
    } catch (error) {
      if (kind !== 'impatient') errors.push(String(error));
    }
    openCalls--;
  }

  const calls = Array.from({ length: random.pick([6, 15, 40]) }, call);
  while (timeline.runNext(2 * WAIT_MS)) await setImmediate();
  await Promise.all(calls);
  return { seed, longestIdleMs, errors };
}

/** A mutation: each list reserves all its free keys, also those that sort after the busy one. */
export async function playMixWithUnsortedReservations(mix: Mix, seed: number): Promise<MixResult> {
  const original = Object.getOwnPropertyDescriptor(SlowKey.prototype, 'is')!;
  SlowKey.prototype.is = () => true;
  try {
    return await playMix(mix, seed);
  } finally {
    Object.defineProperty(SlowKey.prototype, 'is', original);
  }
}

function pickKeys(random: Prng, size: number, keyCount: number): string[] {
  const keys = new Set<string>();
  while (keys.size < size) keys.add(`key:${random.below(keyCount)}`);
  return [...keys];
}

import { describe, expect, it } from '@jest/globals';
import { inPlainNode } from '../../../support/processes/plain-node.js';
import { IS_THOROUGH } from '../../../support/thorough.mjs';
import type { Mix, MixResult } from './idle-keys.js';

const call = inPlainNode<typeof import('./idle-keys.js')>(new URL('./idle-keys.ts', import.meta.url));

const SEEDS = IS_THOROUGH ? 100 : 20;
/**
 * A round trip takes up to 1 ms, and a key may pass several calls before one of them has all its keys. Without a queue,
 * a head start or the first retry after a race takes up to 50 ms. A reservation or the poll of a queued call takes
 * at least 400 ms.
 */
const LONGEST_IDLE_MS = { memory: 50, 'one Redis': 20, 'three nodes': 50 };

const MIXES: Pick<Mix, 'kinds'>[] = [
  { kinds: ['list'] },
  { kinds: ['single', 'list', 'nested', 'reader', 'slot'] },
  { kinds: ['single', 'list', 'impatient', 'reader', 'minHold'] },
  { kinds: ['rate'] },
];

async function findStall(
  mix: Mix,
  play: 'playMix' | 'playMixWithUnsortedReservations' = 'playMix',
): Promise<MixResult | undefined> {
  for (let seed = 1; seed <= SEEDS; seed++) {
    const result = await call(play, mix, seed);
    if (result.longestIdleMs > LONGEST_IDLE_MS[mix.store] || result.errors.length > 0) return result;
  }
  return undefined;
}

describe('Waiting calls without faults, in simulated time', () => {
  describe.each(['memory', 'one Redis', 'three nodes'] as const)('on %s', (store) => {
    it.each(MIXES)('never wait for a timer: $kinds', async ({ kinds }) => {
      expect(await findStall({ store, kinds })).toBeUndefined();
    });
  });

  it.each(MIXES.slice(0, 2))('stall if lists reserve their keys in any order: $kinds', async ({ kinds }) => {
    const stall = await findStall({ store: 'one Redis', kinds }, 'playMixWithUnsortedReservations');
    expect(stall?.longestIdleMs).toBeGreaterThan(400);
  });
});

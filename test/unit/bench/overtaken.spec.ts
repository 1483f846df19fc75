import { expect, it } from '@jest/globals';
import { overtakenShareOf } from '../../../bench/scenarios/behind-network.js';

it.each([
  ['in order', [0, 100, 200, 300], [400, 400, 400, 400], 0],
  ['with one call that passes two', [0, 100, 200, 300], [400, 600, 600, 200], 50],
  ['with calls that came within a round trip', [0, 1], [400, 100], 0],
])('counts the overtaken calls of a run %s', (_, arrivals, waitsMs, share) => {
  expect(overtakenShareOf({ arrivals, waitsMs })).toBe(share);
});

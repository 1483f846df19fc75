import { expect, it } from '@jest/globals';
import { UnusedHeadStarts } from '../../../../lib/stores/postgres/unused-head-starts.js';
import { ManualRuntime } from '../../../../lib/testing/manual-runtime.js';

function setUp() {
  const runtime = new ManualRuntime();
  const headStarts = new UnusedHeadStarts(runtime.clock);
  /** Releases the key every 10 ms for a second, and returns the number of head starts. */
  const releaseOften = (key = 'stock', followsOther = false) =>
    Array.from({ length: 100 }).filter(() => {
      runtime.pause(10);
      return headStarts.offer(key, followsOther);
    }).length;
  return { runtime, headStarts, releaseOften };
}

it('gives a waiter that never takes the key each head start for a second, and then ten a second', () => {
  const { releaseOften } = setUp();
  expect([releaseOften(), releaseOften(), releaseOften(), releaseOften('other')]).toEqual([100, 10, 10, 100]);
});

it('gives each head start again after another process has had the key, and after a pause', () => {
  const { runtime, headStarts, releaseOften } = setUp();
  expect([releaseOften(), releaseOften()]).toEqual([100, 10]);
  expect(headStarts.offer('stock', true)).toBe(true);
  expect([releaseOften(), releaseOften()]).toEqual([100, 10]);
  runtime.pause(2000);
  expect(releaseOften()).toBe(100);
});

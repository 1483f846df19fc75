import { describe, expect, it } from '@jest/globals';
import { measure, sampler, type Benchmark } from '../../../bench/measure.js';
import type { Table } from '../../../bench/table.js';

/** Returns a benchmark whose operations take these times in ms, one for each round. */
function benchmark(ms: number[], onSample?: () => void): Benchmark {
  const takeSample: Benchmark['takeSample'] = async () => {
    onSample?.();
    return { msPerOperation: ms.shift()!, cpuUs: 7 };
  };
  return { name: 'x', role: 'peer', takeSample };
}

function compare(benchmarks: readonly Benchmark[], warmUpRounds = 0): Promise<Table> {
  return measure({ title: 'x', rounds: 3, benchmarks }, { rounds: 1, operations: 1, warmUpRounds });
}

describe('measure', () => {
  it('compares the total time, so that a rare pause counts', async () => {
    const { rows } = await compare([benchmark([1, 1, 1]), benchmark([1, 1, 4])]);
    expect(rows[1]!.figures).toEqual({ ratio: 2, ratioQuartiles: [1, 2.5], perSecond: 500, cpuUs: 7 });
  });

  it('does not count the warm-up rounds', async () => {
    const { rows } = await compare([benchmark([50, 1, 1, 1]), benchmark([50, 3, 3, 3])], 1);
    expect(rows[1]!.figures['ratio']).toBe(3);
  });

  it('starts each round with another benchmark', async () => {
    let order = '';
    await compare(['a', 'b', 'c'].map((name) => benchmark([1, 1, 1], () => (order += name))));
    expect(order).toBe('abcbcacab');
  });
});

describe('sampler', () => {
  it.each([
    [1, [1, 1, 1, 1, 1]],
    [2, [1, 2, 2, 2, 2]],
  ])('keeps %i operations in flight', async (concurrency, expected) => {
    const running: number[] = [];
    let count = 0;
    await sampler({ operations: 5, concurrency }, async (index) => {
      running.push(++count);
      for (let ticks = index % 2 === 0 ? 1 : 5; ticks > 0; ticks--) await Promise.resolve();
      count--;
    })();
    expect(running).toEqual(expected);
  });
});

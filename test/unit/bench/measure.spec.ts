import { describe, expect, it } from '@jest/globals';
import {
  measure,
  sampler,
  type Benchmark,
  type Comparison,
  type Sample,
  type Workload,
} from '../../../bench/measure.js';
import type { Table } from '../../../bench/table.js';

/** Returns a benchmark whose operations take these times in ms, one for each round, again and again. */
function benchmark(name: string, ...ms: number[]): Benchmark & { readonly samples: number[] } {
  const samples: number[] = [];
  return {
    name,
    role: 'peer',
    samples,
    async takeSample(): Promise<Sample> {
      const time = ms[samples.length % ms.length]!;
      samples.push(time);
      return { times: [time, time], msPerOperation: time * 10, cpuUs: null };
    },
  };
}

function compare(
  benchmarks: Comparison['benchmarks'],
  rest: Partial<Comparison> = {},
  warmUpRounds = 0,
): Promise<Table> {
  const comparison: Comparison = {
    ...{ title: 'x', operation: 'nothing', rounds: 4, ratioOf: 'median operation', columns: ['ratio'] },
    benchmarks,
    ...rest,
  };
  return measure(comparison, { rounds: 1, operations: 1, warmUpRounds });
}

const figure = ({ rows }: Table, name: string, key: string): unknown =>
  rows.find((row) => row.name === name)!.figures[key];

describe('measure', () => {
  it('compares samples of the same round, so that a slow moment of the machine cancels out', async () => {
    const table = await compare([benchmark('bare', 1, 100, 1, 100), benchmark('other', 2, 200, 2, 200)]);
    expect(figure(table, 'bare', 'ratio')).toBe(1);
    expect(figure(table, 'other', 'ratio')).toBe(2);
    expect(figure(table, 'other', 'ratioQuartiles')).toEqual([2, 2]);
    expect(figure(table, 'other', 'speed')).toBe(0.5);
  });

  it('compares the total time of samples if operations overlap', async () => {
    const takeSample =
      (msPerOperation: number): Benchmark['takeSample'] =>
      async () => ({ times: [1], msPerOperation, cpuUs: 7 });
    const table = await compare(
      [
        { name: 'bare', role: 'limit', takeSample: takeSample(8) },
        { name: 'other', role: 'ours', takeSample: takeSample(2) },
      ],
      { ratioOf: 'total time', columns: ['speed'] },
    );
    expect(figure(table, 'other', 'speed')).toBe(4);
    expect(figure(table, 'other', 'perSecond')).toBe(500);
    expect(figure(table, 'other', 'cpuUs')).toBe(7);
    expect(table.chart).toEqual({ column: 'speed', better: 'higher' });
  });

  it('counts the added µs from the selected row', async () => {
    const rows = [benchmark('bare', 1), benchmark('plain', 2), benchmark('more', 2.5)] as const;
    const table = await compare(rows, { addedTo: 'plain' });
    expect(figure(table, 'more', 'addedUs')).toBe(500);
    expect(figure(table, 'plain', 'addedUs')).toBe(0);
  });

  it('does not count the warm-up rounds', async () => {
    const bare = benchmark('bare', 50, 50, 1, 1, 1, 1);
    const table = await compare([bare, benchmark('other', 50, 50, 3, 3, 3, 3)], {}, 2);
    expect(bare.samples).toHaveLength(6);
    expect(figure(table, 'other', 'ratio')).toBe(3);
    expect(figure(table, 'other', 'p95Us')).toBe(3000);
  });

  it('runs fewer warm-up rounds if the comparison asks for it, but never more than the default', async () => {
    const [fewer, more] = [benchmark('fewer', 1), benchmark('more', 1)];
    await compare([fewer], { warmUpRounds: 1 }, 2);
    await compare([more], { warmUpRounds: 9 }, 2);
    expect([fewer.samples.length, more.samples.length]).toEqual([4 + 1, 4 + 2]);
  });

  it('starts each round with another benchmark', async () => {
    const order: string[] = [];
    const recording = (name: string): Benchmark => ({
      name,
      role: 'peer',
      takeSample: async () => (order.push(name), { times: [1], msPerOperation: 1, cpuUs: null }),
    });
    await compare([recording('a'), recording('b'), recording('c')], { rounds: 3 });
    expect(order.join('')).toBe('abcbcacab');
  });
});

describe('sampler', () => {
  /** Returns how many operations are running when each one starts. Every second operation takes longer. */
  async function runningAtStart(workload: Workload): Promise<{ running: number[]; sample: Sample }> {
    const running: number[] = [];
    let count = 0;
    const sample = await sampler(workload, async (index) => {
      running.push(++count);
      for (let ticks = index % 2 === 0 ? 1 : 5; ticks > 0; ticks--) await Promise.resolve();
      count--;
    })();
    return { running, sample };
  }

  it.each([
    ['one after another', { operations: 5, concurrency: 1 }, [1, 1, 1, 1, 1]],
    ['in bursts', { operations: 5, concurrency: 2 }, [1, 2, 1, 2, 1]],
    ['steadily', { operations: 5, concurrency: 2, steady: true }, [1, 2, 2, 2, 2]],
  ])('runs and times operations %s', async (_title, workload, expected) => {
    const { running, sample } = await runningAtStart(workload);
    expect(running).toEqual(expected);
    expect(sample.times).toHaveLength(5);
  });
});

import { scaleRounds, type Scale } from './scenario.js';
import type { Column, Role, Row, Table } from './table.js';

/** One row of a comparison: a function that is measured in samples. */
export interface Benchmark {
  readonly name: string;
  readonly role: Role;
  /** Runs and measures some operations. `sampler` creates such a function. */
  readonly takeSample: Sampler;
}

export type Sampler = () => Promise<Sample>;

/** The measurements of one benchmark in one round. */
export interface Sample {
  /** The duration of the whole sample in ms, divided by the number of operations. */
  readonly msPerOperation: number;
  /** The CPU time of the process for each operation in µs. */
  readonly cpuUs: number;
}

export interface Comparison {
  readonly title: string;
  readonly about?: string;
  /** The first one is the baseline for the ratios of all others. */
  readonly benchmarks: readonly Benchmark[];
  /** The number of counted rounds, before `--rounds` and `--smoke` change it. */
  readonly rounds: number;
  /** What the table calls an operation. Default: `locks`. */
  readonly unit?: string;
  /** Contenders that could not take part, with the reason. */
  readonly leftOut?: readonly string[];
}

/**
 * Runs all benchmarks in every round, so that other load on the machine affects all of them alike. Compares the total
 * time, because a median would leave out the pauses for garbage collection.
 */
export async function measure(comparison: Comparison, scale: Scale): Promise<Table> {
  const { title, about = '', benchmarks, unit = 'locks', leftOut = [] } = comparison;
  const samples = benchmarks.map((): Sample[] => []);
  for (let round = -scale.warmUpRounds; round < scaleRounds(comparison.rounds, scale); round++) {
    for (let offset = 0; offset < benchmarks.length; offset++) {
      // The order rotates, so that no benchmark is always the first one.
      const index = (offset + Math.max(round, 0)) % benchmarks.length;
      const sample = await benchmarks[index]!.takeSample();
      if (round >= 0) samples[index]!.push(sample);
    }
  }
  const rows = benchmarks.map(({ name, role }, index): Row => {
    return { name, role, figures: summarize(samples[index]!, samples[0]!) };
  });
  const columns: Column[] = [
    { key: 'ratio', head: 'time ratio', digits: 2 },
    { key: 'ratioQuartiles', head: 'quartiles', digits: 2 },
    { key: 'perSecond', head: `${unit}/s` },
    { key: 'cpuUs', head: 'CPU µs' },
  ];
  return { title, about, columns, chart: { column: 'ratio', better: 'lower' }, rows, leftOut };
}

function summarize(samples: readonly Sample[], baseline: readonly Sample[]): Row['figures'] {
  const ratios = samples.map(({ msPerOperation }, round) => msPerOperation / baseline[round]!.msPerOperation);
  return {
    ratio: mean(samples, 'msPerOperation') / mean(baseline, 'msPerOperation'),
    ratioQuartiles: [quantile(ratios, 0.25), quantile(ratios, 0.75)],
    perSecond: 1000 / mean(samples, 'msPerOperation'),
    cpuUs: mean(samples, 'cpuUs'),
  };
}

function mean(samples: readonly Sample[], figure: keyof Sample): number {
  return samples.reduce((sum, sample) => sum + sample[figure], 0) / samples.length;
}

export function median(values: readonly number[]): number {
  return quantile(values, 0.5);
}

export function quantile(values: readonly number[], q: number): number {
  if (values.length === 0) throw new Error('nothing was measured');
  const sorted = [...values].sort((a, b) => a - b);
  const position = (sorted.length - 1) * q;
  const below = sorted[Math.floor(position)]!;
  return below + (sorted[Math.ceil(position)]! - below) * (position % 1);
}

/** The operations of one sample. Plain data, so that it can be sent to a worker process. */
export interface Workload {
  readonly operations: number;
  /** How many operations run at the same time. The next one starts as soon as one ends. */
  readonly concurrency: number;
}

/** Receives the number of the operation, which rises over all samples. */
export type Operation = (index: number) => Promise<unknown>;

/** Runs the workload for each sample. */
export function sampler({ operations, concurrency }: Workload, operation: Operation): Sampler {
  let index = 0;
  return async () => {
    const end = index + operations;
    const runCaller = async (): Promise<void> => {
      while (index < end) await operation(index++);
    };
    const cpuBefore = process.cpuUsage();
    const start = performance.now();
    await Promise.all(Array.from({ length: concurrency }, runCaller));
    const elapsedMs = performance.now() - start;
    const { user, system } = process.cpuUsage(cpuBefore);
    return { msPerOperation: elapsedMs / operations, cpuUs: (user + system) / operations };
  };
}

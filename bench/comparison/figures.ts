import { figureText, type Column } from '../table.js';

/** What one build has done under a load. */
export interface Sample {
  /** For each instance. */
  readonly grants: readonly number[];
  readonly failedCalls: number;
  /** Commands and queries, to all servers together. */
  readonly requests: number;
  readonly durationMs: number;
}

interface ComparedColumn extends Column {
  readonly key: keyof Figures;
  readonly better: 'lower' | 'higher';
  /** A smaller difference is not marked, because a few calls cause it. */
  readonly noise: number;
}

type Figures = Readonly<Record<'requests' | 'failed' | 'perSecond' | 'smallestShare', number>>;

export const TOLERANCE = 0.2;
/** A row is looked at many times, so the usual two standard errors would often be reached by chance. */
const CERTAIN_STANDARD_ERRORS = 4;
export const MARK = '⚠';
export const COLUMNS: readonly ComparedColumn[] = [
  { key: 'requests', head: 'requests for each grant', digits: 2, better: 'lower', noise: 0 },
  { key: 'failed', head: 'failed calls, %', digits: 1, better: 'lower', noise: 0.1 },
  { key: 'perSecond', head: 'grants/s', digits: 0, better: 'higher', noise: 0 },
  { key: 'smallestShare', head: 'smallest share of an instance, %', digits: 0, better: 'higher', noise: 2 },
];

export interface ComparedRow {
  readonly figures: Readonly<Record<string, string>>;
  readonly isWorse: boolean;
  /** Whether a mark is so far beyond the scatter of the samples that chance does not explain it. */
  readonly isCertain: boolean;
}

/** Returns a cell for each column, with the figures of both builds, and a mark if the second one is worse. */
export function compareSamples(before: readonly Sample[], after: readonly Sample[]): ComparedRow {
  const figures: Record<string, string> = {};
  let isWorse = false;
  let isCertain = false;
  for (const column of COLUMNS) {
    const [earlier, present] = [figuresOf(before)[column.key], figuresOf(after)[column.key]];
    const loss = column.better === 'lower' ? present - earlier : earlier - present;
    const isMarked = loss > Math.max(earlier * TOLERANCE, column.noise);
    const text = `${figureText(earlier, column)} → ${figureText(present, column)}`;
    figures[column.key] = isMarked ? `**${text}** ${MARK}` : text;
    isWorse ||= isMarked;
    const scatter = Math.hypot(standardError(before, column), standardError(after, column));
    isCertain ||= isMarked && loss > CERTAIN_STANDARD_ERRORS * scatter;
  }
  return { figures, isWorse, isCertain };
}

function standardError(samples: readonly Sample[], { key }: ComparedColumn): number {
  const values = samples.map((sample) => figuresOf([sample])[key]);
  const mean = sum(values) / values.length;
  return Math.sqrt(sum(values.map((value) => (value - mean) ** 2))) / values.length;
}

/** Uses totals, because a median would hide a stall that only some samples have. */
function figuresOf(samples: readonly Sample[]): Figures {
  const total = (read: (sample: Sample) => number): number => sum(samples.map(read));
  const grants = total((sample) => sum(sample.grants));
  const failedCalls = total((sample) => sample.failedCalls);
  return {
    requests: total((sample) => sample.requests) / Math.max(1, grants),
    failed: (100 * failedCalls) / Math.max(1, grants + failedCalls),
    perSecond: (1000 * grants) / total((sample) => sample.durationMs),
    smallestShare: (100 * total((sample) => Math.min(...sample.grants))) / Math.max(1, grants),
  };
}

function sum(values: readonly number[]): number {
  return values.reduce((total, value) => total + value, 0);
}

import type { NotDoneRow } from '../protocol.js';
import { formatCount } from './format.js';

/** Returns texts such as `5 runs not done`. Unknown runs have their own text, because they may be completed. */
export function summarizeNotDone(ranges: readonly NotDoneRow[]): string[] {
  const known = ranges.filter(({ result }) => result !== 'unknown');
  const unknown = ranges.filter(({ result }) => result === 'unknown');
  return [
    ...(known.length > 0 ? [`${countRuns(known)} not done`] : []),
    ...(unknown.length > 0 ? [`${countRuns(unknown)} unknown`] : []),
  ];
}

function countRuns(ranges: readonly NotDoneRow[]): string {
  const total = ranges.reduce((sum, { count = 0 }) => sum + count, 0);
  if (total === 0) return 'some runs';
  const isExact = ranges.every(({ count, hasMore }) => count !== undefined && !hasMore);
  return `${isExact ? '' : 'at least '}${formatCount(total, 'run')}`;
}

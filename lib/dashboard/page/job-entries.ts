import type { JobRow, JobRunRow, MissedTimesRow } from '../protocol.js';
import { formatDateTime } from './format.js';

/** What happened at a scheduled time: a run, or no run. */
export type JobEntry = ShownRun | MissedTimesRow;
type ShownRun = Omit<JobRunRow, 'result'> & { readonly result: JobRunRow['result'] | 'hanging' };
type DescribedRun = Pick<ShownRun, 'result' | 'startedAt' | 'key' | 'error' | 'byHand'>;

/** Returns the scheduled time. A run of an interval has only its start. */
export function timeOf(entry: JobEntry): number {
  return entry.scheduledAt ?? startOf(entry);
}

function startOf(entry: JobEntry): number {
  return 'startedAt' in entry ? entry.startedAt : entry.scheduledAt;
}

/** Several calls of a loop can start in the same millisecond. */
export function idOf(entry: JobEntry): string {
  return `${timeOf(entry)} ${startOf(entry)} ${describeEntry(entry)}`;
}

/** Returns the history of a job, latest scheduled time first, so that all runs for one time are next to each other. */
export function entriesOf({ runs, missed, hanging }: JobRow): readonly JobEntry[] {
  // If several runs overlap, the oldest one hangs.
  const hangingRun = hanging === undefined ? undefined : runs.findLast(({ result }) => result === 'running');
  const shownRuns = runs.map((run): ShownRun => (run === hangingRun ? { ...run, result: 'hanging' } : run));
  return [...shownRuns, ...missed].sort((one, other) => timeOf(other) - timeOf(one) || startOf(other) - startOf(one));
}

export function describeEntry(entry: MissedTimesRow | DescribedRun): string {
  if ('startedAt' in entry) {
    const details = [entry.key, entry.error, entry.byHand && 'by hand'].filter(Boolean).join(', ');
    return details === '' ? entry.result : `${entry.result} (${details})`;
  }
  return entry.until === undefined ? entry.result : `${entry.result} until just before ${formatDateTime(entry.until)}`;
}

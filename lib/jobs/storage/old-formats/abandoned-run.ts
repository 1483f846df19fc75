import { scheduleIdOf, type RecordPart } from '../../record/job-record.js';
import { spanAt } from '../../record/span.js';

/** With `times: 'all'`, a release without a ledger keeps only the last run that it has given up. */
export interface AbandonedRun {
  /** Orders the copies: the scheduled time, and 1 ms more once the run is resolved. */
  readonly at: number;
  readonly time: number;
  readonly state: 'failed' | 'lost';
  readonly executions: number;
  readonly isResolved?: boolean | undefined;
}

/** Returns the ledger for that run, unless the other parts of its record have a ledger, which includes it. */
export function importAbandonedRun(copies: readonly AbandonedRun[], parts: readonly RecordPart[]): RecordPart[] {
  const run = copies.toSorted((one, other) => one.at - other.at).at(-1);
  const schedule = parts.find(({ schedules }) => schedules)?.schedules?.[0];
  if (!run || run.isResolved || !schedule || parts.some(({ ledger }) => ledger)) return [];
  const { time, state, executions } = run;
  const span = { ...spanAt(time), schedule: scheduleIdOf(schedule), result: state, executions, count: 1 };
  return [{ ledger: { open: [span], closed: [] } }];
}

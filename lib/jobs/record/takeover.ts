import type { JobRecord, RecordedSchedule, ScheduleName } from './job-record.js';
import { findPredecessor, findSchedule, standingOf } from './schedule-states.js';

/**
 * What it means that an instance comes with its schedule. `takenOver` has one case for each situation, and
 * docs/design/job-record.md has the table of their effects.
 * - `first deployment`: the record has no schedule.
 * - `same schedule`: it is the current one already.
 * - `new schedule`: the record does not have it, or has lost it.
 * - `switched on`: the record has it as off.
 * - `end of a canary`: it is in charge, and the current one has not stayed long enough to count as deployed.
 * - `early rollback`: it is in charge, and is back before its next time.
 * - `late rollback`: it is in charge, and its next time has passed.
 * - `side by side`: it is not in charge, but may have been deployed all the time.
 * - `return`: it is not in charge, and has been away.
 */
export type Situation =
  | 'first deployment'
  | 'same schedule'
  | 'new schedule'
  | 'switched on'
  | 'end of a canary'
  | 'early rollback'
  | 'late rollback'
  | 'side by side'
  | 'return';

/** @param since when the instance has started to run its schedule */
export function situationOf(record: JobRecord, own: ScheduleName, since: number, now: number): Situation {
  if (record.schedules.length === 0) return 'first deployment';
  const stored = findSchedule(record, own);
  if (!stored) return 'new schedule';
  const isPredecessor = stored === findPredecessor(record);
  switch (standingOf(record, stored, now).state) {
    case 'established':
    case 'new':
      return 'same schedule';
    case 'lost':
      return 'new schedule';
    case 'off':
      return 'switched on';
    case 'challenged':
      if (isPredecessor) return 'end of a canary';
      return hasMissedTime(stored, since) ? 'late rollback' : 'early rollback';
    case 'replaced':
      return isPredecessor || hasRunBesideOthers(record, stored) ? 'side by side' : 'return';
  }
}

/** Whether the next time of this schedule has passed before its instance started. */
export function hasMissedTime({ nextAt = Infinity }: RecordedSchedule, since: number): boolean {
  return nextAt < since;
}

/** Whether this schedule has had a run, and an instance still had it at the last run of the job. */
function hasRunBesideOthers({ schedules }: JobRecord, stored: RecordedSchedule): boolean {
  return Boolean(stored.lastRun) && schedules.every(({ lastRun = 0 }) => lastRun <= stored.seenAt);
}

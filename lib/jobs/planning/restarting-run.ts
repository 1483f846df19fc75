import { findTime, type JobRecord } from '../record/job-record.js';
import { handoversOf } from '../record/time-entry.js';
import { toIncompleteRun, type IncompleteRun } from './incomplete-run.js';
import { findNextCatchUp } from './job-planner.js';

/** A long run can meet several deploys. With this many shutdowns, the run itself may be their cause. */
const SUSPICIOUS_INTERRUPTIONS = 10;

/** Returns how often shutdowns have interrupted the run for this time, or undefined if deploys can explain that number. */
export function countSuspiciousInterruptions(record: JobRecord, time: number): number | undefined {
  const entry = findTime(record, time);
  const count = entry ? handoversOf(entry) : 0;
  return count >= SUSPICIOUS_INTERRUPTIONS ? count : undefined;
}

/** Returns the run that `catchUp` keeps repeating after too many shutdowns. It stays incomplete during each further attempt. */
export function findRestartingRun(record: JobRecord, now: number): IncompleteRun | undefined {
  const suspects = record.times.filter(({ time }) => countSuspiciousInterruptions(record, time));
  if (suspects.length === 0) return undefined;
  const running = suspects.find(({ state }) => state === 'running');
  if (running)
    return { scheduledAt: new Date(running.time), result: 'lost', attempts: running.executions, retry: 'catchUp' };
  const next = findNextCatchUp(record, now);
  return next && suspects.includes(next) ? toIncompleteRun(record, next, now) : undefined;
}

import { CHECK_ROUND_MS, LONGEST_DEPLOYMENT_MS } from '../schedule/job-periods.js';
import { countTimes } from '../schedule/scheduled-times.js';
import { isPaused, type JobRecord } from './job-record.js';
import { findOutcomes } from './past-runs.js';
import type { ScheduledJob } from './registration.js';
import { findSchedule } from './schedule-states.js';
import type { Span } from './span.js';

/** An instance leaves out times from its start. But until it is known to be no script, it doesn't record that. */
const LONGEST_SWITCH_MS = 2 * CHECK_ROUND_MS;

/**
 * Returns the times that a job with `catchUp` has left out, if this instance is about to switch it on again after a short
 * time. An instance that was only meant not to run the job itself may have switched it off during a deployment.
 */
export function findLeftOutTimes(record: JobRecord, own: ScheduledJob): Span | undefined {
  const { timeAfter } = own.schedule;
  const stored = findSchedule(record, own.schedule);
  if (!stored?.isOff || !own.switch?.isOn || !own.job.catchUpMs || !timeAfter || isPaused(record)) return undefined;
  const last = own.switch.since;
  if (last - stored.since > LONGEST_DEPLOYMENT_MS) return undefined;
  const known = [...findOutcomes(record).map((span) => span.last), ...record.times.map(({ time }) => time)];
  const first = Math.max(stored.since - LONGEST_SWITCH_MS, stored.knownSince ?? 0, ...known) + 1;
  const times = first <= last ? countTimes(timeAfter, { first, last }) : undefined;
  return times && { first: times.first, last: times.last };
}

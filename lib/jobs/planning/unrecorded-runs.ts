import { groupBy } from '../../common/group-by.js';
import type { JobSchedule } from '../job.js';
import type { JobRecord } from '../record/job-record.js';
import { withOutcomes } from '../record/outcome-transitions.js';
import type { Outcome, OutcomeSpan } from '../record/outcomes.js';
import { findOutcomes, outcomeOf } from '../record/past-runs.js';
import { findRequest } from '../record/requested-runs.js';
import { findTimeAfter } from '../record/schedule-states.js';
import { within, type Span } from '../record/span.js';
import { SHORTEST_MARK_MS } from '../schedule/job-periods.js';
import { latestTime, type TimeAfter } from '../schedule/scheduled-times.js';

/*
 * While the history can't be written, a run leaves only its mark. If its instance then stops, the record looks as it does
 * after a downtime. Most of these marks have expired by then, so one that is left casts doubt on the times around it.
 */

/** Some of the times that one schedule has passed without a run. */
export interface Sample {
  /** The id of the schedule. */
  readonly schedule: string;
  readonly timeAfter: TimeAfter;
  /** Latest first. The steps between them grow, so that a job that runs each second needs about 20. */
  readonly times: readonly number[];
}

/**
 * Returns the times whose marks are worth a request. The deployment that stops an instance can also change the schedule.
 * @param after the marks up to this time are checked already
 */
export function findSamples(record: JobRecord, own: JobSchedule, after: number): Sample[] {
  const unstarted = record.times.filter(({ type }) => type === 'unstarted');
  return groupBy(unstarted, ({ schedule }) => schedule).flatMap(([oldest]) => {
    const { schedule, time } = oldest!;
    const timeAfter = findTimeAfter(record, own, schedule);
    const span = findSpansWithoutRun(record, schedule).at(-1);
    if (!timeAfter || !span || span.last <= after) return [];
    // Only the ends of a range have entries, so the times right after the checked ones can have none.
    const continuesCheck = after > 0 && (time <= after || span.first <= timeAfter(after));
    const picked = pickTimes(timeAfter, { first: continuesCheck ? after + 1 : time, last: span.last });
    const times = picked.filter((each) => hasNoRecordedRun(record, each));
    return times.length > 0 ? { schedule, timeAfter, times } : [];
  });
}

/**
 * If a marked time has no run in the record, the range is unknown. Only the times at its end stay missed that were each
 * found without a mark, because their marks would have outlasted the older one.
 * @param marked the times of the sample that have a mark. The record must have been read after that.
 */
export function withUnrecordedRuns(
  record: JobRecord,
  sample: Sample,
  marked: readonly number[],
  now: number,
): JobRecord {
  const { schedule, timeAfter, times } = sample;
  const unrecorded = marked.filter((time) => hasNoRecordedRun(record, time));
  if (unrecorded.length === 0) return record;
  const precedesGap = (time: number, index: number): boolean => index > 0 && timeAfter(time) < times[index - 1]!;
  const inDoubt = times.findIndex((time, index) => unrecorded.includes(time) || precedesGap(time, index));
  const range: Span = { first: times.at(-1)!, last: inDoubt === 0 ? times[0]! : times[inDoubt - 1]! - 1 };
  const unknown = within(findSpansWithoutRun(record, schedule), range);
  return withOutcomes(
    record,
    unknown.map((span) => ({ ...span, outcome: 'unknown', schedule })),
    now,
  );
}

/** Goes back as far as a mark usually lasts, and adds the first time, because a job can set its own `rememberFor`. */
function pickTimes(timeAfter: TimeAfter, range: Span): number[] {
  const [first, last] = [timeAfter(range.first - 1), latestTime(timeAfter, range.last)];
  if (first > last) return [];
  const markMs = Math.max(SHORTEST_MARK_MS, 2 * (timeAfter(last) - last));
  const times: number[] = [];
  for (let time = last; time > first && last - time <= markMs; time = stepBack(timeAfter, time, last)) times.push(time);
  return [...times, first];
}

function stepBack(timeAfter: TimeAfter, time: number, last: number): number {
  return latestTime(timeAfter, time - Math.max(1, Math.floor((last - time) / 2)));
}

function findSpansWithoutRun(record: JobRecord, schedule: string): OutcomeSpan[] {
  return findOutcomes(record).filter((span) => isWithoutRun(span.outcome) && span.schedule === schedule);
}

/** A run that has not ended has no outcome yet. */
function hasNoRecordedRun(record: JobRecord, time: number): boolean {
  const hasStarted = record.times.some((entry) => entry.time === time && entry.executions > 0);
  return !hasStarted && findRequest(record, time)?.state !== 'running' && isWithoutRun(outcomeOf(record, time));
}

function isWithoutRun(outcome: Outcome): boolean {
  return outcome === 'missed' || outcome === 'skipped';
}

import { isSameSchedule, scheduleIdOf } from '../record/job-record.js';
import type { NotDoneSpan } from '../record/outcomes.js';
import { hasGivenUpTimes } from '../record/past-runs.js';
import { spanAt } from '../record/span.js';
import type { WatchedJob } from './job-attention.js';
import { isMissed, isRunning, needsAdvice, type Finding, type OpenRun, type Problem } from './job-problems.js';
import { isUnattended } from './job-status.js';
import type { MissedSpan } from './range-groups.js';
import { describeHangingRun, describeProblem } from './texts/job-report.js';
import {
  describeEarlierRun,
  describeLeftTimes,
  describeMissedTimes,
  describeNotDoneTimes,
} from './texts/not-done-times.js';

/* Chooses the warnings for a problem. The folder `texts` has their words. */

export interface Warning {
  readonly job: WatchedJob;
  readonly text: string;
  /** Set if the problem is a range of missed times, which can share a warning with those of other jobs. */
  readonly missed?: MissedSpan | undefined;
  /** Set if the problem is another range of times that are not done. */
  readonly isRange?: true;
}

/** @param news all problems of the job that are logged at this check, because some of them share a warning */
export function toWarnings(finding: Finding, problem: Problem, news: readonly Problem[], flags: string): Warning[] {
  const { job, recent } = finding;
  switch (problem.kind) {
    case 'earlier run':
      return [{ job, text: describeEarlierRun(job, problem.run, flags) }];
    case 'unnamed range': {
      const spans = news.flatMap((each) => (each.kind === 'unnamed range' ? each.span : []));
      return problem.span === spans[0] ? toRangeWarnings(finding, spans, flags) : [];
    }
    case 'incomplete run':
    case 'reminder':
      return toRunWarnings(job, problem, flags);
    case 'overdue': {
      // The warning about the run also says that the job is overdue.
      const isCovered = news.some(
        (each) => each.kind === 'reminder' || (each.kind === 'incomplete run' && each.run === recent),
      );
      return isCovered ? [] : [{ job, text: describeProblem(recent ? { ...job, incomplete: recent } : job, flags)! }];
    }
    case 'hanging run':
      return [{ job, text: describeHangingRun(job)! }];
    case 'waiting request':
      return [];
  }
}

function toRunWarnings(listed: WatchedJob, { identity, run }: OpenRun, flags: string): Warning[] {
  const job = { ...listed, incomplete: run };
  const isListed = !job.overdue && isMissed(run) && !isUnattended(job);
  const missed = isListed ? { ...spanAt(identity), startsAgain: run.retry !== undefined } : undefined;
  const warning = { job, text: describeProblem(job, flags)!, missed };
  // During an execution, the text about an overdue job names only that execution.
  const isRunLeftOut = job.overdue && needsAdvice(job, run) && isRunning(job);
  return isRunLeftOut ? [warning, { job, text: describeProblem({ ...job, overdue: false }, flags)! }] : [warning];
}

/** Each range of missed times has its own warning, and all other ranges share one. */
function toRangeWarnings({ job, record, checked }: Finding, spans: readonly NotDoneSpan[], flags: string): Warning[] {
  const misses = spans
    .filter(({ outcome }) => outcome === 'missed')
    .map((span): Warning => {
      const previous = record.schedules.find(
        (each) => scheduleIdOf(each) === span.schedule && !isSameSchedule(each, checked!.own),
      );
      if (previous) return { job, isRange: true, text: describeLeftTimes(job, span, previous.text, flags) };
      const missed = hasGivenUpTimes(record, span) ? undefined : { ...span, startsAgain: false };
      return { job, missed, text: describeMissedTimes(job, span, flags) };
    });
  const others = spans.filter(({ outcome }) => outcome !== 'missed');
  if (others.length === 0) return misses;
  return [...misses, { job, isRange: true, text: describeNotDoneTimes(job, others, flags) }];
}

import { formatTime } from '../../../common/errors.js';
import { quote } from '../../../common/redact.js';
import { MAX_LOG_ENTRIES } from '../../../stores/support/shared-logs.js';
import { spanOf, type IncompleteRun } from '../../planning/incomplete-run.js';
import { currentScheduleOf } from '../../record/job-record.js';
import { hasUnknownTimes } from '../../record/past-runs.js';
import type { ReportedJob, WatchedJob } from '../job-attention.js';
import { isUnattended } from '../job-status.js';
import type { NotDoneRange } from '../not-done.js';
import { findOpenCalls } from '../open-calls.js';
import { findRun, isLoopInterrupted, isUnknown } from '../run-situation.js';

/* Why a run is not completed, and whether it starts again. */

/** Returns the scheduled time of a run, or the number and both ends of several. */
export function describeRuns(run: IncompleteRun): string {
  const { scheduledAt, range } = run;
  return range ? describeRange({ first: scheduledAt, ...range }) : formatTime(scheduledAt);
}

/** Returns the scheduled time of one run, or the number and both ends of several. */
export function describeRange({ first, last, count, hasMore }: Omit<NotDoneRange, 'result'>): string {
  if (Number(first) === Number(last)) return `the run for ${formatTime(first)}`;
  if (count !== undefined)
    return `${hasMore ? 'more than ' : ''}${count} runs from ${formatTime(first)} to ${formatTime(last)}`;
  // Scheduled times are whole seconds, so any other end lies beside a time that has left the range.
  const start = first.getUTCMilliseconds() === 0 ? 'from' : 'after';
  const end = last.getUTCMilliseconds() === 999 ? `before ${formatTime(new Date(Number(last) + 1))}` : undefined;
  return `the runs ${start} ${formatTime(first)} ${end ? `and ${end}` : `up to ${formatTime(last)}`}`;
}

/** The rest of a range begins 1 ms after the run that has left it, until an instance finds the next scheduled time. */
export function describeFirstTime({ scheduledAt, range }: IncompleteRun): string {
  const followsClosedRun = range !== undefined && range.count === undefined && scheduledAt.getUTCMilliseconds() === 1;
  return `${followsClosedRun ? 'the scheduled time after ' : ''}${formatTime(scheduledAt)}`;
}

const OBSTACLES = {
  hanging: 'One instance does not start it, because an earlier attempt has lost its lock there and has not returned.',
  unknown: 'It should start again, but has not for two minutes, although its key is free.',
  unscheduled: 'It does not start, because that is not a scheduled time of the job.',
};

/** Returns why the run is incomplete, and whether it will be repeated. */
export function explainIncomplete(job: ReportedJob): string {
  const { incomplete, hasJob, keyResult, hasUnnamedCalls = false } = job;
  const { attempts, retry, blockedBy, result, otherSchedule } = incomplete!;
  if (retry === 'delayed' && incomplete!.cause === 'busy')
    return 'it is delayed, because other work has its key. An instance waits for it until the next run is due.';
  if (retry === 'delayed')
    return 'it is delayed, because the lock store was unavailable or slow, or an instance was busy. An instance keeps trying to start it.';
  if (job.interruptions)
    return `shutdowns have interrupted it ${job.interruptions} times, and \`catchUp\` keeps repeating it. A start that could not be recorded counts too. The job itself may cause these restarts, for example by exceeding a memory limit of PM2 or Kubernetes.`;
  const absence = isUnattended(job) ? ' No instance has had the job since.' : '';
  const cause = explainCause(job, incomplete!) + describeOtherCalls(job, incomplete!, hasUnnamedCalls) + absence;
  if (blockedBy) return `${cause} ${OBSTACLES[blockedBy]}`;
  if (job.hasUnreachedCalls)
    return `${cause} The retry has left out calls that the job does not make any more, or whose result is unknown.`;
  if (keyResult !== undefined && !hasJob && !incomplete!.resolveOnly && !incomplete!.harmless)
    return `${cause} ${describeKeyCondition(keyResult)}`;
  if (retry === 'catchUp' && result === 'failed' && !isLoopInterrupted(job))
    return `${cause} An instance that has the job repeats it after a delay (\`catchUp\`).`;
  if (retry === 'catchUp' && otherSchedule)
    return `${cause} An instance that has the job starts it (\`catchUp\`), unless one with the other schedule (${otherSchedule}) is still running. It can take a minute to find that out.`;
  if (retry)
    return `${cause} An instance that has the job starts it when its key is free (${retry === 'catchUp' ? '`catchUp`' : 'on request'}).`;
  if (otherSchedule)
    return `${cause} The job has also had another schedule (${otherSchedule}). If both schedules get a run for the same period, as a retry can cause, the work is done twice.`;
  return job.isOutOfAttempts && attempts > 1 ? `${cause} It is not repeated after ${attempts} attempts.` : cause;
}

const MISS_CAUSES = {
  absent: 'no instance with the job was ready to run it and connected to the lock store',
  busy: 'its key was taken',
  unavailable: 'the lock store was unavailable',
};

function explainCause(job: ReportedJob, incomplete: IncompleteRun): string {
  const { result, attempts, requested, cause } = incomplete;
  if (incomplete.range) return explainRange(job, incomplete);
  if (requested && attempts === 0) return 'an operator has asked for it.';
  const { pod, pid, error, key } = findRun(job, incomplete) ?? {};
  if ((result === 'missed' && attempts > 0) || (result === 'lost' && job.isLoop && pod === undefined))
    return 'only some of its calls have run. A crash or a shutdown has interrupted the job that calls it, or the log of the instances names skipped keys.';
  // A loop that throws between its calls has no run in the history.
  if (result === 'failed' && job.isLoop && pod === undefined)
    return 'one of its calls has failed, or the job that calls it has thrown before its last call.';
  const subject = key === undefined ? 'it' : `its call with the key ${quote(key)}`;
  const place = pod === undefined ? '' : ` on ${pod} (pid ${pid})`;
  return {
    failed: `${subject} has failed${place}. ${describeError(job, error)}`,
    // A start is stored before the method is called, so another instance can't know whether it has begun.
    lost: `${subject} could not begin or was interrupted${place}, by a crash, a shutdown or the loss of its lock.`,
    skipped: 'it was skipped, because the previous run had not ended.',
    missed: cause
      ? `it was missed, because ${MISS_CAUSES[cause]}.`
      : 'it was missed. No instance has recorded a start.',
  }[result];
}

const RANGE_RESULTS = {
  failed: 'They have failed.',
  lost: 'They could not begin or were interrupted.',
  missed: 'They have not started.',
  skipped: 'They have not started.',
};

function explainRange({ record }: ReportedJob, run: IncompleteRun): string {
  const subject = `\`catchUp\` has given up ${describeRuns(run)}.`;
  if (run.range!.includesCompleted)
    return `${subject} They are too many to list, and completed runs lie between them. The log of the instances names each one.`;
  return `${subject} ${record && hasUnknownTimes(record, spanOf(run)) ? 'Their results may not have been saved.' : RANGE_RESULTS[run.result]}`;
}

/** A loop can have problems with several keys, and an operator who knows only one would resolve the others unseen. */
function describeOtherCalls(job: ReportedJob, incomplete: IncompleteRun, hasUnnamedCalls: boolean): string {
  const named = findRun(job, incomplete)?.key;
  const { runs, isCut } = findOpenCalls(job.runs, job.record, incomplete);
  const keys = runs.filter(({ key }) => key !== named).map(({ key }) => quote(key!));
  const list = keys.length === 0 ? '' : ` These calls are not completed either: ${keys.join(', ')}.`;
  if (!(isCut || hasUnnamedCalls) || runs.length === 0) return list;
  return `${list} More calls can be incomplete. The history keeps only the last ${MAX_LOG_ENTRIES} calls with each result, and lacks calls that have not started.`;
}

/** A loop usually catches the errors of its calls, and need not log them. */
export function describeError({ isLoop }: ReportedJob, error: string | undefined): string {
  const name = error === undefined || error === 'Error' ? '' : ` (${error})`;
  return isLoop
    ? `The job that calls it has received the error${name}.`
    : `The log of that process has the error${name}.`;
}

/** For a time that is not the latest one any more, so that neither `catchUp` nor a plain retry starts it. */
export function explainEarlierRun(job: WatchedJob, incomplete: IncompleteRun): string {
  const { name, record } = job;
  const { scheduledAt, result, retry } = incomplete;
  if (retry === 'requested')
    return `The retry of ${name} for ${formatTime(scheduledAt)} was dropped, because the next scheduled time came first.`;
  const run = findRun(job, incomplete);
  const cause =
    result === 'lost' && run
      ? `${run.pod} (pid ${run.pid}) got its lock at ${formatTime(run.startedAt)}, and then has crashed, was frozen or stopped, or has lost the lock.`
      : `The reason: ${explainCause(job, incomplete)}`;
  const reason = currentScheduleOf(record).catchesUpAll ? '`catchUp` has given up' : 'a later scheduled time has come';
  const state = isUnknown({ ...job, incomplete }) ? 'is not known to be completed' : 'was not completed';
  return `The run of ${name} at ${formatTime(scheduledAt)} ${state}. ${cause}${describeOtherCalls(job, incomplete, false)} It does not start again, because ${reason}.`;
}

/** Each result of a key function is a job of its own, and no instance returns an earlier date again. */
export function describeKeyCondition(keyResult: string): string {
  return `It can start again only on an instance whose key function still returns ${quote(keyResult)}. If that key contains a date that has passed, call the method yourself with the scheduled time, and forget this job.`;
}

import { formatCompactDuration } from '../common/format-duration.js';
import type { IncompleteRun } from '../jobs/planning/incomplete-run.js';
import { describePause, describeProblem, isUnattended } from '../jobs/reporting/job-messages.js';
import type { JobRun, JobStatus, MissedTimes } from '../jobs/reporting/job-status.js';
import type { LockManager } from '../locks/lock-manager.js';
import { toCommandFlags } from '../locks/lock-warnings.js';
import {
  alignColumns,
  describeUser,
  durationOrUnknown,
  namespaceHint,
  toPrintable,
  toPrintableJson,
} from './lock-commands.js';
import { EXIT, type CliArguments } from './usage.js';

const NONE = '-';

export function formatJobs(jobs: readonly JobStatus[], now: Date): string {
  const head = ['JOB', 'SCHEDULE', 'STATE', 'LAST SUCCESS', 'LAST RUN', 'NEXT'];
  const hasProblem = ({ overdue, incomplete }: JobStatus): number => Number(overdue || incomplete !== undefined);
  const problemsFirst = jobs.toSorted((one, other) => hasProblem(other) - hasProblem(one));
  const rows = problemsFirst.map(
    ({ name, schedule, overdue, incomplete, resolved, paused, off, lastSuccess, runs: [last], nextAt }) => {
      const result = (incomplete && stateOf(incomplete)) ?? (resolved ? 'resolved' : (last?.result ?? 'waiting'));
      const lastRun = last ? `${formatDistance(last.startedAt, now)} on ${formatInstance(last)}` : NONE;
      const cells = [
        [off && 'off', paused && 'paused', overdue && 'overdue', result].filter(Boolean).join(', '),
        formatDistance(lastSuccess, now),
        lastRun,
        (nextAt && nextAt <= now ? 'was due ' : '') + formatDistance(nextAt, now),
      ];
      return [toPrintable(name), toPrintable(schedule), ...cells];
    },
  );
  return alignColumns([head, ...rows]);
}

function stateOf({ result, retry, requested, attempts }: IncompleteRun): string {
  if (retry === 'delayed') return retry;
  return requested && attempts === 0 ? 'requested' : result;
}

export function formatRuns({ runs, missed }: Pick<JobStatus, 'runs' | 'missed'>): string {
  const head = ['SCHEDULED', 'STARTED', 'RESULT', 'DURATION', 'INSTANCE'];
  const timeOf = (row: JobRun | MissedTimes): number => (row.scheduledAt ?? (row as JobRun).startedAt).getTime();
  const rows = [...runs, ...missed].sort((one, other) => timeOf(other) - timeOf(one));
  return alignColumns([head, ...rows.map((row) => ('startedAt' in row ? formatRun(row) : formatMissed(row)))]);
}

function formatRun(run: JobRun): string[] {
  const { scheduledAt, startedAt, result, error, durationMs, attempt = 1, transferred, key } = run;
  const details = [key, error, attempt > 1 && `attempt ${attempt}`, transferred && 'transferred']
    .filter(Boolean)
    .join(', ');
  const outcome = details === '' ? result : `${result} (${toPrintable(details)})`;
  const times = [scheduledAt?.toISOString() ?? NONE, startedAt.toISOString()];
  return [...times, outcome, durationOrUnknown(durationMs), formatInstance(run)];
}

function formatMissed({ scheduledAt, result, until }: MissedTimes): string[] {
  return [scheduledAt.toISOString(), NONE, until ? `${result} until ${until.toISOString()}` : result, NONE, NONE];
}

function formatInstance({ pod, pid }: JobRun): string {
  return `${toPrintable(pod)} (${pid})`;
}

/** Returns a time as `in 5m` or `5m ago`. */
function formatDistance(time: Date | undefined, now: Date): string {
  if (!time) return NONE;
  const ms = time.getTime() - now.getTime();
  return ms > 0 ? `in ${formatCompactDuration(ms)}` : `${formatCompactDuration(-ms)} ago`;
}

function describeRequest(job: JobStatus, at: Date | undefined): string {
  const isForEarlierTime = at
    ? Number(at) !== Number(job.incomplete?.scheduledAt) || job.incomplete?.requested
    : job.incomplete?.requested;
  const limit = isForEarlierTime ? '' : ', unless the next scheduled time comes first';
  if (job.paused) return `Requested. The retry starts after --resume${limit}.`;
  if (job.incomplete?.blockedBy === 'hanging')
    return 'Requested, but the last attempt has not returned. The retry starts when its process is restarted, or on another instance.';
  if (isUnattended(job) || job.nextAt === undefined)
    return 'Requested, but no instance runs this job at the moment. The retry starts only when one does. If the job was removed on purpose, use --forget.';
  if (isForEarlierTime)
    return 'Requested. Within a minute, an instance that has the job checks the time, and starts the run when its key is free. `jobs` shows the result.';
  return 'Requested. An instance that has the job starts it when its key is free, unless its next scheduled time comes first.';
}

export async function jobs(
  locks: LockManager,
  { key: given, json, forget, retry, at, resolve, pause, resume, namespace, fallback }: CliArguments,
  print: (text: string) => void,
): Promise<number> {
  const all = await locks.jobs();
  // Warnings show a name with its unprintable characters escaped.
  const name =
    all.find((job) => job.name === given)?.name ?? all.find((job) => toPrintable(job.name) === given)?.name ?? given;
  if (forget) {
    const isForgotten = await locks.forgetJob(name);
    print(
      isForgotten
        ? 'Removed. Running instances notice that within a minute. If the job runs again, it is back.\n'
        : `No such job${namespaceHint(namespace)}\n`,
    );
    return isForgotten ? EXIT.ok : EXIT.notFound;
  }
  const found = name === '' ? all : all.filter((job) => job.name === name);
  if (pause && found.length > 0) {
    await locks.pauseJob(name, `the command line${describeUser()}`);
    print(
      'Paused. A run that has begun continues, and the times in the pause are not caught up. Instances with an earlier release of this package ignore the pause.\n',
    );
    return EXIT.ok;
  }
  if (resume && found.length > 0) {
    await locks.resumeJob(name);
    print(found[0]!.paused ? 'Resumed. The job runs at its next scheduled time.\n' : 'This job is not paused.\n');
    return EXIT.ok;
  }
  if ((retry || resolve) && found.length > 0) {
    const isRecorded = await (resolve
      ? locks.resolveJob(name)
      : at
        ? locks.retryJob(name, { at })
        : locks.retryJob(name));
    const outcome = retry ? describeRequest(found[0]!, at) : 'Resolved.';
    print(`${isRecorded ? outcome : 'This job has no failed, lost or missed run for its latest scheduled time.'}\n`);
    return isRecorded ? EXIT.ok : EXIT.notFound;
  }
  if (json) for (const job of found) print(`${toPrintableJson(job)}\n`);
  else if (found.length === 0 && all.length > 0)
    print(`No such job. These are the known ones:\n${formatJobs(all, new Date())}`);
  else if (found.length === 0) print(`No ${name === '' ? 'jobs' : 'such job'}${namespaceHint(namespace)}\n`);
  else {
    print(formatJobs(found, new Date()));
    if (name !== '') print(`\n${formatRuns(found[0]!)}`);
    const flags = toCommandFlags(namespace, fallback);
    for (const job of found) {
      const report = job.paused ? describePause(job) : describeProblem(job, flags);
      if (report) print(`\n${toPrintable(report)}\n`);
    }
  }
  return name !== '' && found.length === 0 ? EXIT.notFound : EXIT.ok;
}

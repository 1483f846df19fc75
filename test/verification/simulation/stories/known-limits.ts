import { Facts, namesTime, PATIENCE_MS } from './facts.js';
import { includesTime, isDuring, type Life, type Observations, type Outage, type Run } from './observations.js';
import { readCheck, readWarning } from './reports.js';
import { DAY, hasTime, HOUR, MINUTE, nextTime } from './story.js';

/** The longest round trip in a story. */
const RENEWAL_MS = 25;

/** A situation in which the package breaks some rules of the stories. The same rules still count in any other. */
export interface KnownLimit {
  readonly name: string;
  /** Why the package can't do better, or need not. */
  readonly reason: string;
  readonly rules: readonly string[];
  /** A part of the name of a scenario, and a seed that shows the limit. */
  readonly example: { readonly scenario: string; readonly seed: number };
  /** @param time the scheduled time of the finding, or the moment of its check */
  applies(time: number, seen: Observations, facts: Facts): boolean;
}

/** A disabled instance switches the job off in its first 15 minutes, once a minute. */
const SWITCHING_MS = 14 * MINUTE;
const REPORTS_OF_A_DISABLED_JOB = [
  'the log names a time of a disabled job',
  'the check names a time of a disabled job',
  'a job without a problem is overdue',
];
const REPORTS_OF_A_COMPLETED_RUN = ['advice repeats a completed time', 'the list has a completed time'];

export const KNOWN_LIMITS: readonly KnownLimit[] = [
  {
    name: 'a slow deploy to `disabled: true` leaves the job on',
    reason: 'A disabled instance that runs so long beside an enabled one looks like a web process beside its worker.',
    rules: ['a dropped time starts', ...REPORTS_OF_A_DISABLED_JOB],
    example: { scenario: 'disabled', seed: 50 },
    applies: (time, { lives }, facts) => {
      const lastOn = lives.findLast(({ from, isDisabled }) => from <= time && !isDisabled);
      const firstOff = lastOn && lives[lives.indexOf(lastOn) + 1];
      return facts.isOff(time) && firstOff !== undefined && lastOn!.until > firstOff.from + SWITCHING_MS;
    },
  },
  {
    name: 'a job that is disabled with another schedule reports the times of the earlier one',
    reason: 'The disabled instance may be a canary or a console, so these times may have been due. None is caught up.',
    rules: [...REPORTS_OF_A_DISABLED_JOB, 'the log names a time that was not due'],
    example: { scenario: 'disabled', seed: 75 },
    applies: (time, { lives, runs, checks }, facts) => {
      // The next run shows which schedule counts.
      const lastRunAt = runs.findLast(({ from }) => from <= time)?.from ?? 0;
      const disabled = lives.filter(({ isDisabled, from, until }) => isDisabled && from <= time && until > lastRunAt);
      const earlier = disabled.flatMap((off) =>
        facts.deployedAt(off.from - 1).filter((on) => on.schedule !== off.schedule),
      );
      // A finding has its time in whole seconds.
      const isOfCheck = checks.some(({ at }) => at - (at % 1000) === time);
      return earlier.some(({ schedule }) => isOfCheck || hasTime(schedule, time));
    },
  },
  {
    name: 'a job that returns disabled before the first run of a new schedule reports the times of the earlier one',
    reason: 'No run has shown which schedule counts in the downtime. None of these times is caught up.',
    rules: ['the log names a time that was not due'],
    example: { scenario: 'disabled', seed: 486 },
    applies: (time, { runs }, facts) => {
      const earlier = runs.findLast(({ from }) => from <= time)?.life.schedule;
      const [next] = facts.startedBetween(time, Infinity);
      if (!earlier || !next?.isDisabled || facts.hasInstances(time)) return false;
      return next.schedule !== earlier && hasTime(earlier, time);
    },
  },
  {
    name: 'a rollback takes a skipped time of the newer schedule out of `givenUp`',
    reason: 'A run of the restored schedule had the key for that period. A warning and the list name the time.',
    rules: ["times: 'all' does not list an open time"],
    example: { scenario: 'team', seed: 45 },
    applies: (time, { runs }, facts) =>
      runs
        .filter((run) => isDuring(run, time) && !hasTime(run.life.schedule, time))
        .some(({ life }) => facts.startedBetween(time, Infinity).some(({ schedule }) => schedule === life.schedule)),
  },
  {
    name: 'the check passes after a pause in an outage',
    reason: 'The latest time was in the pause, and needs no run. The list has the times that were missed before it.',
    rules: ['the check passes after an incomplete run'],
    example: { scenario: 'faults', seed: 789 },
    applies: (at, { pauses }, facts) => {
      const missed = facts.owed.findLast((time) => time <= at)!;
      return pauses.some(({ from, until }) => missed < from && until <= at && facts.hasFault(from, from));
    },
  },
  {
    name: 'the check passes at first in a downtime just after a new schedule',
    reason: 'The new schedule may belong to a removed canary, so the check waits for the next time of the earlier one.',
    rules: ['the check passes in a downtime'],
    example: { scenario: 'faults', seed: 1521 },
    applies: (at, { lives }, facts) => {
      const last = facts.deployedAt(at).at(-1)!;
      // The new schedule is confirmed by the first check after it has been alone for a round of checks.
      const isInDoubt = (earlier: Life): boolean =>
        earlier.until < last.until + PATIENCE_MS && last.until < Math.max(earlier.until, last.from) + PATIENCE_MS;
      return lives
        .filter((life) => life.schedule !== last.schedule && isInDoubt(life) && last.from < life.until + PATIENCE_MS)
        .some(({ schedule }) => at < nextTime(schedule, last.until) + PATIENCE_MS);
    },
  },
  {
    name: 'the check passes for some minutes in a downtime, just before the job is overdue',
    reason: 'Without an instance, the time until the job is overdue stands for its period, so the job looks frequent.',
    rules: ['the check passes in a downtime'],
    example: { scenario: 'team', seed: 498 },
    applies: (at, { runs }) => {
      const success = runs.findLast(({ result, until }) => result === 'done' && until < at);
      if (!success) return false;
      const overdueAt = success.until + 2 * success.life.schedule.everyMs;
      return at < overdueAt && overdueAt - at < 10 * MINUTE;
    },
  },
  {
    name: 'the check passes at first in a downtime after a run that was not recorded',
    reason:
      'The stored next time has a mark, and only an instance calculates later ones. Then the job becomes overdue.',
    rules: ['the check passes in a downtime'],
    example: { scenario: 'history fails', seed: 80 },
    applies: (at, seen) => {
      const success = seen.runs.findLast(({ result, until }) => result === 'done' && until < at);
      const stoppedAt = Math.max(...seen.lives.filter(({ from }) => from < at).map(({ until }) => until));
      if (!success || !findHistoryFailure(seen, success.until, stoppedAt)) return false;
      return at < success.until + 2 * success.life.schedule.everyMs + PATIENCE_MS;
    },
  },
  {
    name: 'the check passes at first after a job is resumed in a downtime',
    reason: 'Only an instance calculates the times around a pause. The check fails when the job is overdue.',
    rules: ['the check passes in a downtime'],
    example: { scenario: 'team', seed: 1021 },
    applies: (at, { pauses }, facts) => {
      const missed = facts.owed.findLast((time) => time <= at)!;
      const { schedule } = facts.deployedAt(at).at(-1)!;
      return pauses
        .filter(({ from, until }) => missed < from && until <= at && !facts.hasInstances(until))
        .some(({ until }) => at < nextTime(schedule, until) + PATIENCE_MS);
    },
  },
  {
    name: 'without `catchUp`, a range ends before a run in progress',
    reason: 'The operator has not checked that run. The log names the shorter range, and the later times stay listed.',
    rules: ['a range ends without a report'],
    example: { scenario: 'faults', seed: 63 },
    applies: (time, { ranges, runs, lists }) => {
      const range = ranges.findLast(({ listed }) => listed.includes(time))!;
      const running = runs.find((run) => isDuring(run, range.at) && includesTime(range, run.time) && run.time < time);
      const staysListed = lists.at(-1)!.ranges.some((times) => includesTime(times, time));
      return running?.life.mode === 'none' && staysListed;
    },
  },
  {
    name: 'an instance that starts while the history has only a part of its data does not see a pause',
    reason:
      'The job then looks new. To wait for the whole history would stop each job, which that policy is meant to avoid.',
    rules: ['a run starts in a pause', 'a dropped time starts'],
    example: { scenario: 'partial answers', seed: 60 },
    applies: (time, { outages }, facts) => {
      const isInPartialHistory = ({ from, life }: Run): boolean =>
        outages.some((outage) => outage.style === 'partial' && isDuring(outage, life.from) && isDuring(outage, from));
      const runs = facts.runsFor(time);
      return facts.isPaused(time) && runs.length > 0 && runs.every(isInPartialHistory);
    },
  },
  {
    name: 'a run whose start is not recorded, and which then loses its lock, is started by an instance that waits',
    reason: 'The store has no trace of that run. To wait for the history would stop each job while it fails.',
    rules: ['a time starts twice without catchUp'],
    example: { scenario: 'faults', seed: 1572 },
    applies: (time, { outages }, facts) => {
      const [first, ...later] = facts.runsFor(time);
      const cut = outages.find((each) => isDuring(first!, each.from) && each.until > first!.until);
      const hasFailedWrite = outages.some((each) => each !== cut && each.from <= first!.from && each.until >= time);
      return first!.result === 'interrupted' && later.length === 1 && cut !== undefined && hasFailedWrite;
    },
  },
  {
    name: 'a loop that runs while the history has only a part of its data can stay reported',
    reason:
      'Its end is stored without the facts that it answers. Nothing starts again, and an operator can resolve it.',
    rules: ['the log names a completed time', 'the check names a completed time'],
    example: { scenario: 'a part of its history', seed: 21 },
    applies: (time, { isLoop, outages }, facts) =>
      isLoop === true &&
      facts.runsFor(time).some((run) => outages.some((each) => each.style === 'partial' && isDuring(each, run.until))),
  },
  {
    name: 'a completed run whose end was not recorded looks interrupted once its mark has expired',
    reason: 'Only its start is stored, and its instance has stopped. The advice asks to check what the run has done.',
    rules: REPORTS_OF_A_COMPLETED_RUN,
    example: { scenario: 'history fails', seed: 35 },
    applies: (time, seen, facts) =>
      facts.runsFor(time).some(
        (run) =>
          run.result === 'done' &&
          // A repetition renews its lock between the write of its start and its first line.
          (findHistoryFailure(seen, run.until, run.life.until)?.from ?? 0) >= run.from - RENEWAL_MS &&
          findFirstMistake(run, seen, facts) >= findMarkExpiry(run),
      ),
  },
  {
    name: 'unrecorded runs look missed if no instance looks before the last of their marks has expired',
    reason: 'The store then has no trace of them. `design/job-record.md` says so.',
    rules: REPORTS_OF_A_COMPLETED_RUN,
    example: { scenario: 'history fails', seed: 1281 },
    applies: (time, seen, facts) =>
      facts.runsFor(time).some(({ until, life }) => {
        const failure = findHistoryFailure(seen, until, life.until);
        // Nobody can ask for the marks of a schedule that came and went during the failure.
        const lastRun = seen.runs
          .filter((run) => run.life.schedule === life.schedule || run.life.until > (failure?.until ?? 0))
          .findLast((run) => failure && isDuring(failure, run.until) && run.result === 'done');
        if (!failure || !lastRun) return false;
        const expiresAt = findMarkExpiry({ until: lastRun.until, life });
        // An instance that can't read the history asks for no marks.
        const from = Math.max(lastRun.life.until, failure.style === 'no history' ? failure.until : 0);
        const lookAt = Math.min(
          ...seen.lives.filter((each) => each.until > from).map((each) => Math.max(each.from, from)),
        );
        return expiresAt < lookAt + PATIENCE_MS;
      }),
  },
  {
    name: 'the check and the log are behind while runs are not recorded',
    reason: 'They ask for a look at the data, or a mark corrects them.',
    rules: ['the log names a completed time', 'the check names a completed time', 'a job without a problem is overdue'],
    example: { scenario: 'history fails', seed: 16 },
    applies: (time, seen, facts) => {
      const [lastRun] = [...facts.runsFor(time), ...seen.runs.filter(({ until }) => until < time).slice(-1)];
      const failure = lastRun && findHistoryFailure(seen, lastRun.until, lastRun.until);
      if (!failure) return false;
      const nextRecorded = seen.runs.find(
        ({ from, until, result }) => from >= failure.until && result === 'done' && !facts.hasFault(from, until),
      );
      return findLastReport(time, seen) < (nextRecorded?.until ?? Infinity) + PATIENCE_MS;
    },
  },
  {
    name: 'a completed run can stay reported if its instance stops before it can record the end',
    reason: 'No other instance has seen that end. The report asks for a look at the data.',
    rules: ['the log names a completed time', 'the check names a completed time'],
    example: { scenario: 'history fails', seed: 16 },
    applies: (time, seen, facts) =>
      facts.runsFor(time).some(({ until, life }) => findHistoryFailure(seen, until, life.until) !== undefined),
  },
];

/** Returns when the log or the check has last called this time incomplete. For the moment of a check, that is `time`. */
function findLastReport(time: number, { warnings, checks, lives }: Observations): number {
  const reports = [...warnings.flatMap(readWarning), ...checks.flatMap(readCheck)];
  const ofTime = reports.filter(
    (report) => !report.isUnknown && report.source !== 'range' && namesTime(report, time, lives),
  );
  return Math.max(time, ...ofTime.map(({ at }) => at));
}

function findMarkExpiry({ until, life }: Pick<Run, 'until' | 'life'>): number {
  return until + Math.min(Math.max(2 * life.schedule.everyMs, HOUR), DAY);
}

/** Returns when a completed run first starts again, or is listed as not done while the store works. */
function findFirstMistake({ time, until }: Run, { lists }: Observations, facts: Facts): number {
  const repeats = facts.runsFor(time).filter(({ from }) => from > until);
  const wrongLists = lists
    .filter(({ at }) => at > until && !facts.hasFault(at - PATIENCE_MS, at))
    .filter(({ ranges }) => ranges.some((range) => range.result !== 'unknown' && includesTime(range, time)));
  return Math.min(...repeats.map(({ from }) => from), ...wrongLists.map(({ at }) => at));
}

/** Returns the failure of only the history that lasts from the end of a run until about the given moment. */
function findHistoryFailure({ outages }: Observations, endedAt: number, until: number): Outage | undefined {
  return outages.find(
    (outage) => outage.style.endsWith(' history') && isDuring(outage, endedAt) && until < outage.until + PATIENCE_MS,
  );
}

/** @param finding a broken rule, followed by its time */
export function findKnownLimit(finding: string, seen: Observations): KnownLimit | undefined {
  const time = Date.parse(finding.slice(finding.lastIndexOf(': ') + 2));
  return KNOWN_LIMITS.find(
    (limit) =>
      limit.rules.some((rule) => finding.startsWith(`${rule}: `)) && limit.applies(time, seen, new Facts(seen)),
  );
}

import type { JobRun, JobStatus } from '../../../lib/index.js';
import type { Contents } from './formats.js';

/** The status of a job in few words. Lists are latest first, except for `givenUp` and `notDone`. */
interface Summary {
  readonly runs: readonly string[];
  readonly missed?: readonly string[] | undefined;
  readonly lastSuccess?: string | undefined;
  readonly incomplete?: string | undefined;
  readonly givenUp?: readonly string[] | undefined;
  readonly notDone?: readonly string[] | undefined;
  readonly retrying?: readonly string[] | undefined;
  readonly resolved?: true | undefined;
  readonly paused?: string | undefined;
}

type Summaries = Record<string, Summary>;

export const timeOf = (date: Date): string => date.toISOString().slice(11, 16);

const rangeOf = (first: Date, last = first): string => [...new Set([first, last].map(timeOf))].join('-');

const words = (...parts: (string | undefined)[]): string => parts.filter(Boolean).join(' ');

function summarizeRun({ scheduledAt, key, result, error, errorMessage, errorCause, byHand }: JobRun): string {
  return words(scheduledAt && timeOf(scheduledAt), key, result, error, errorMessage, errorCause, byHand && 'by hand');
}

export function summarize(jobs: readonly JobStatus[], { hasOutcomes }: Contents): Summaries {
  const summarizeJob = (job: JobStatus): Summary => ({
    runs: job.runs.map(summarizeRun),
    missed: job.missed.length > 0 ? job.missed.map((each) => words(timeOf(each.scheduledAt), each.result)) : undefined,
    // The clock runs on during a test, which can take minutes on a busy machine.
    lastSuccess: job.lastSuccess && timeOf(job.lastSuccess).replace(/\d$/, '0'),
    incomplete: job.incomplete && words(timeOf(job.incomplete.scheduledAt), job.incomplete.result),
    givenUp: job.givenUp?.map(({ scheduledAt, range, result }) => words(rangeOf(scheduledAt, range?.last), result)),
    notDone: hasOutcomes ? job.notDone?.map((each) => words(rangeOf(each.first, each.last), each.result)) : undefined,
    retrying: job.retrying?.map(({ first, last }) => rangeOf(first, last)),
    resolved: job.resolved,
    paused: job.paused && words(job.paused.by, timeOf(job.paused.since)),
  });
  // Without undefined fields, a difference is easier to see.
  return JSON.parse(JSON.stringify(Object.fromEntries(jobs.map((job) => [job.name, summarizeJob(job)]))));
}

const failureOf = ({ hasRunDetails, hasKeptErrors }: Contents): string =>
  words('failed RangeError', hasRunDetails ? 'The work has failed.' : '', hasKeptErrors ? 'TypeError E42' : '');

const STORE = '04:00 store:x done';
const [EAST, WEST] = ['04:00 region:east done', '04:00 region:west done'];

/** Returns what has happened to each job until 04:50, as the table in README.md tells it. */
export function jobsOfDump(contents: Contents): Summaries {
  const { hasCatchUp, hasLoop, hasLongLoop, hasRecords, hasLedger, hasOutcomes, hasRangeRetry } = contents;
  const notDone = (...ranges: string[]): string[] | undefined => (hasOutcomes ? ranges : undefined);
  const failure = failureOf(contents);
  const failed = { runs: [`04:00 ${failure}`], incomplete: '04:00 failed', notDone: notDone('04:00 failed') };
  const jobs: Summaries = {
    'Hourly.run': {
      runs: ['04:00 done', '01:00 done'],
      missed: ['02:00 missed'],
      lastSuccess: '04:00',
      notDone: notDone('02:00-03:00 missed'),
      retrying: hasRangeRetry ? ['02:00-03:00'] : undefined,
    },
    'Failed.run': failed,
    'Lost.run': { runs: ['04:00 lost'], incomplete: '04:00 lost', notDone: notDone('04:00 lost') },
    'Missed.run': { runs: [], missed: ['04:30 missed'], incomplete: '04:30 missed', notDone: notDone('04:30 missed') },
    'Loop.run': { runs: ['04:00 done'], lastSuccess: '04:00' },
  };
  if (hasLoop) {
    const runs = ['04:00 tenant:c done', `04:00 tenant:b ${failure}`, '04:00 tenant:a done'];
    jobs['Loop.run'] = { ...failed, runs, lastSuccess: '04:00' };
  }
  if (hasLongLoop) {
    jobs['LongLoop.run'] = { ...failed, runs: [6, 5, 4, 3, 2, 1].map((n) => `04:00 shard:${n} ${failure}`) };
  }
  if (hasCatchUp) {
    jobs['Resolved.run'] = { runs: failed.runs, resolved: true };
    jobs['Retried.run'] = failed;
  }
  if (hasRecords) {
    jobs['Paused.run'] = { runs: [], paused: 'operations 04:10' };
    jobs['GivenUp.run'] = {
      runs: ['04:00 done', `01:00 ${failure}`],
      missed: ['02:00 missed'],
      lastSuccess: '04:00',
      incomplete: '01:00 failed',
      // Without a ledger, a record keeps only the run that it reports.
      givenUp: hasLedger ? ['01:00 failed', '02:00-03:00 missed'] : ['01:00 failed'],
      notDone: notDone('01:00 failed', '02:00-03:00 missed'),
    };
  }
  if (contents.hasRunDetails) {
    // No instance has started the run that the operator has asked for at 04:10.
    jobs['ByHand.run'] = {
      runs: ['04:00 done by hand', '04:00 done'],
      lastSuccess: '04:00',
      incomplete: '04:00 missed',
    };
  }
  if (contents.hasClaims) {
    jobs['Held.run'] = failed;
    jobs['Spaced.run'] = { runs: ['done'], lastSuccess: '04:00' };
    jobs['Regions.run (Early.tick)'] = { runs: [WEST, EAST], lastSuccess: '04:00' };
    jobs['Regions.run (Late.tick)'] = {
      runs: [EAST],
      lastSuccess: '04:00',
      incomplete: '04:00 lost',
      notDone: ['04:00 lost'],
    };
  }
  if (contents.hasKeptErrors) {
    const requested = { lastSuccess: '04:00', incomplete: '04:00 missed' };
    jobs['Doubted.run'] = { runs: ['04:00 lost'], incomplete: '04:00 lost', notDone: ['04:00 unknown'] };
    jobs['RetryDoubted.run'] = {
      ...failed,
      runs: ['04:00 lost by hand', ...failed.runs],
      incomplete: '04:00 lost',
      notDone: ['04:00 unknown'],
    };
    jobs['RunInPause.run'] = { ...requested, runs: ['04:00 done'], paused: 'operations 04:10' };
    jobs['LoopByHand.run'] = { ...requested, runs: [STORE] };
  }
  if (contents.hasKeyHashes) {
    // Without its key, a reader can't ask whether the first call still has its lock. Its repeat has the same hash.
    jobs['LongKeys.run'] = {
      runs: ['04:00 done', '04:00 running'],
      lastSuccess: '04:00',
      incomplete: '04:00 lost',
      notDone: ['04:00 lost'],
    };
  }
  return jobs;
}

/** Returns the runs that an instance has to start at 04:50, in alphabetical order. */
export function owedRuns(contents: Contents): string[] {
  const { hasCatchUp, hasRangeRetry, hasRunDetails, hasClaims, hasKeptErrors, hasKeyHashes } = contents;
  return [
    ...(hasCatchUp ? ['Lost 04:00', 'Missed 04:30', 'Retried 04:00'] : []),
    ...(hasRangeRetry ? ['Hourly 02:00', 'Hourly 03:00'] : []),
    ...(hasRunDetails ? ['ByHand 04:00'] : []),
    // `Late` has its own marker for the east. The marker for the west counts only for `Early`, which has claimed it.
    ...(hasClaims ? ['Late before east', 'Late before west', 'Late west'] : []),
    ...(hasKeptErrors ? ['LoopByHand x', 'RunInPause 04:00'] : []),
    ...(hasKeyHashes ? ['LongKeys first'] : []),
  ].sort();
}

/** Without records, the history is stored by name, so that instance renames a class to show that it finds the job. */
export const newNameOfHourly = ({ hasRecords }: Contents): string => (hasRecords ? 'Hourly' : 'Renamed');

/** Returns the jobs after these runs. */
export function jobsAfterMigration(contents: Contents): Summaries {
  const { 'Hourly.run': hourly, ...jobs } = jobsOfDump(contents);
  jobs[`${newNameOfHourly(contents)}.run`] = hourly!;
  if (contents.hasCatchUp) {
    jobs['Lost.run'] = { runs: ['04:00 done', '04:00 lost'], lastSuccess: '04:50' };
    jobs['Missed.run'] = { runs: ['04:30 done'], lastSuccess: '04:50' };
    jobs['Retried.run'] = { runs: ['04:00 done', `04:00 ${failureOf(contents)}`], lastSuccess: '04:50' };
  }
  if (contents.hasRangeRetry) {
    // The run for an earlier time doesn't count as the last success.
    jobs['Hourly.run'] = { runs: ['03:00 done by hand', '02:00 done by hand', ...hourly!.runs], lastSuccess: '04:00' };
  }
  if (contents.hasRunDetails) {
    // A run by hand for the latest time counts as a success, also if that time was done already.
    jobs['ByHand.run'] = { runs: ['04:00 done by hand', ...jobs['ByHand.run']!.runs], lastSuccess: '04:50' };
  }
  if (contents.hasClaims) jobs['Regions.run (Late.tick)'] = { runs: [WEST, EAST], lastSuccess: '04:50' };
  if (contents.hasKeptErrors) {
    const runs = ['04:00 done by hand', '04:00 done'];
    jobs['RunInPause.run'] = { runs, lastSuccess: '04:50', paused: 'operations 04:10' };
    jobs['LoopByHand.run'] = { runs: [`${STORE} by hand`, STORE], lastSuccess: '04:50' };
  }
  if (contents.hasKeyHashes) {
    jobs['LongKeys.run'] = { runs: ['04:00 done', '04:00 done', '04:00 lost'], lastSuccess: '04:50' };
  }
  return jobs;
}

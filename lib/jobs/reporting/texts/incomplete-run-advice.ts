import { HANGING_ADVICE } from '../../hanging-advice.js';
import { beginsAfterClosedRun, spanOf } from '../../planning/incomplete-run.js';
import type { ReportedJob } from '../job-attention.js';
import { situationOfRun, type RunSituation } from '../run-situation.js';
import { adviseOnRemoval, commandFor, toRangeFlags, toRetryFlags } from './advised-commands.js';

/** By the time somebody reads the advice, other runs can be open, and a range can have grown. So the flags name the times. */
interface Commands {
  /** The command for the job, which the flags follow. */
  readonly command: string;
  readonly retry: string;
  readonly retryRange: string;
  readonly resolve: string;
}

const CHECK = 'Check what was done.';

/** The sentences for each situation. */
const ADVICE: Record<RunSituation, (commands: Commands, job: ReportedJob) => string[]> = {
  delayed: () => [],
  restarting: ({ command }) => [
    `If it still does, run \`${command} --pause\`, fix the cause, and then run \`--resume\`.`,
  ],
  harmless: () => ['That run has succeeded since, so nothing has to be done.'],
  blocked: ({ command, resolve }) => [`To give this run up, run \`${command} ${resolve}\`.`],
  unattended: ({ command }) => [
    'No instance has had the job since.',
    adviseOnRemoval(command),
    'Otherwise, start an instance that has it.',
  ],

  'in a retried range': () => ['The retry of its range is under way.'],
  'starts again': () => [],
  'starts unless removed': ({ command }) => [adviseOnRemoval(command)],
  // An instance may be about to repeat the run, which `--forget` would drop.
  'starts if an instance runs': () => ['If no instance has the job any more, start one.'],
  'replaced soon': () => ['This run is not repeated, but the next one is due within minutes.'],

  'failed repetition': ({ command, resolve }) => [
    'An earlier run has completed this time.',
    `Check what this one has done, and then run \`${command} ${resolve}\`.`,
  ],
  'resolve only': ({ command, resolve }, job) => [
    ...warnOfLateTimer(job),
    CHECK,
    `Then do the rest in another way, and run \`${command} ${resolve}\`.`,
  ],
  range: ({ command, retryRange, resolve }) => [
    CHECK,
    `Then run \`${command} ${retryRange}\` to start them one after the other, or \`${resolve}\` to mark all of them as resolved.`,
  ],
  'unknown range': ({ command, resolve }) => [
    `For each time that your data lacks, run \`${command} --retry --at <time>\`.`,
    `When these runs are completed, use \`${resolve}\` to mark the others as resolved.`,
  ],
  'range of a replaced schedule': ({ command, retry, resolve }) => [
    CHECK,
    `Then run \`${command} ${retry}\` to start the first of them, or \`${resolve}\` to mark all of them as resolved.`,
  ],
  unknown: ({ command, resolve }) => [
    'The lock store may have lost its result, so only your own data shows whether it is completed.',
    `If it is, run \`${command} ${resolve}\`.`,
    'If not, use `--retry` in place of `--resolve`.',
  ],
  'single run': ({ command, retry, resolve }, job) => {
    const effect = job.isLoop ? 'repeat the unfinished calls' : 'start it again from the beginning';
    return [
      ...warnOfLateTimer(job),
      ...(job.runningMs ? ["A retry can't start before the present run has ended.", HANGING_ADVICE] : []),
      CHECK,
      `Then run \`${command} ${retry}\` to ${effect}, or \`${resolve}\` if nothing is left to do.`,
    ];
  },
};

/** Returns what to do about the incomplete run of the job, in sentences that each begin with a space. */
export function adviseOnIncomplete(job: ReportedJob, flags: string): string {
  const sentences = ADVICE[situationOfRun(job)](toCommands(job, flags), job);
  return sentences.map((sentence) => ` ${sentence}`).join('');
}

function toCommands({ name, incomplete }: ReportedJob, flags: string): Commands {
  const run = incomplete!;
  const ends = [run.scheduledAt, ...(run.range ? [run.range.last] : [])];
  return {
    command: commandFor(name, flags),
    retry: toRetryFlags(beginsAfterClosedRun(run) ? undefined : Number(run.scheduledAt)),
    retryRange: toRangeFlags(spanOf(run)),
    resolve: `--resolve --at ${ends.map((time) => time.toISOString()).join('/')}`,
  };
}

/** A miss without a cause means that an instance had the job at that time, and its scheduler has not called it yet. */
function warnOfLateTimer({ incomplete, givenUp }: ReportedJob): string[] {
  const { result, attempts, cause, requested } = incomplete!;
  const awaitsTimer = result === 'missed' && attempts === 0 && !cause && !requested && !givenUp;
  return awaitsTimer ? ['If a machine has slept through that time, its late timer can still start the run.'] : [];
}

import { toShellWord } from '../../../common/printable.js';
import { spanOf } from '../../planning/incomplete-run.js';
import { spanAt, type Span } from '../../record/span.js';
import type { ReportedJob, WatchedJob } from '../job-attention.js';
import { situationOfRun, situationOfTimes, type RunSituation } from '../run-situation.js';

/* The advice for each situation is one sentence, at most one command, and the section of the runbook that has the rest. */

export const CLI = 'node_modules/.bin/nestjs-fenced-lock';

/** By the time somebody reads the advice, other runs can be open, and a range can have grown. So the commands name the times. */
type Commands = Record<'retry' | 'retryFirst' | 'resolve' | 'pause' | 'forget', string>;

type Advice = readonly [section: string, sentence: (commands: Commands) => string];

export const ADVICE: Record<RunSituation, Advice | undefined> = {
  'under way': undefined,
  'in a retried range': ['runs-are-not-done', () => 'The retry of its range is under way.'],
  harmless: ['runs-are-not-done', () => 'That run has succeeded since, so nothing has to be done.'],
  'replaced soon': ['runs-are-not-done', () => 'This run is not repeated, but the next one is due within minutes.'],
  restarting: ['a-shutdown-has-interrupted-a-run', ({ pause }) => `If it still does, run ${pause}, and fix the cause.`],
  'behind a hanging attempt': [
    'a-run-does-not-start',
    () => 'Restart its process, unless another instance starts the run within a minute.',
  ],
  blocked: ['a-run-does-not-start', ({ resolve }) => `To give this run up, run ${resolve}.`],
  unattended: [
    'lockjoboverdue',
    ({ forget }) =>
      `Start an instance that has the job, or if it was removed on purpose, run ${forget}, which also drops the runs that it still owes.`,
  ],
  // An instance may be about to repeat the run, which `--forget` would drop.
  'needs an instance': ['states-of-a-job', () => 'If no instance has the job any more, start one.'],
  'failed repetition': [
    'lockjobincomplete',
    ({ resolve }) =>
      `An earlier run has completed this time, so this report ends with the next run, or with ${resolve}.`,
  ],
  'resolve only': [
    'lockjobincomplete',
    ({ resolve }) => `Check what was done, do the rest in another way, and run ${resolve}.`,
  ],
  unknown: [
    'a-result-is-unknown',
    ({ resolve }) =>
      `Only your own data shows whether the work is done, so complete what it lacks, and run ${resolve}.`,
  ],
  'replaced schedule': [
    'runs-of-a-replaced-schedule',
    ({ retryFirst }) => `Unless a run of either schedule covers the work, run ${retryFirst}.`,
  ],
  retry: ['lockjobincomplete', ({ retry }) => `Check what was done, and if work is left, run ${retry}.`],
};

/** @param flags those that let the command line find the store of the application */
export function commandFor(job: string, flags: string): string {
  return `${CLI} jobs ${toShellWord(job)}${flags}`;
}

export function resolveCommand(job: Pick<ReportedJob, 'name'>, time: number, flags: string): string {
  return toCommands(job.name, spanAt(time), flags).resolve;
}

export function retryCommand(job: Pick<ReportedJob, 'name'>, time: number, flags: string): string {
  return toCommands(job.name, spanAt(time), flags).retry;
}

/** Like all advice, the result begins with a space, or is empty. */
export function linkTo(section: string): string {
  return ` See nestjs-fenced-lock/docs/runbook.md#${section}`;
}

export function advise(situation: RunSituation, name: string, span: Span, flags: string): string {
  const [section, sentence] = ADVICE[situation] ?? [];
  return section && sentence ? ` ${sentence(toCommands(name, span, flags))}${linkTo(section)}` : '';
}

export function adviseOnIncomplete(job: ReportedJob, flags: string): string {
  return advise(situationOfRun(job), job.name, spanOf(job.incomplete!), flags);
}

/** For times that only an operator can still start. */
export function adviseOnTimes(job: WatchedJob, span: Span, flags: string): string {
  return advise(situationOfTimes(job, span), job.name, span, flags);
}

function toCommands(name: string, { first, last }: Span, flags: string): Commands {
  const command = (action: string): string => `\`${commandFor(name, flags)} ${action}\``;
  const ends = [...new Set([first, last])].map((time) => new Date(time).toISOString());
  // The rest of a range begins 1 ms after the run that has left it, until an instance finds the next scheduled time.
  const firstTime = first % 1000 === 0 ? ends[0] : '<time>';
  return {
    // With `--if-incomplete`, the command is safe however late somebody runs it.
    retry: command(`--retry --at ${ends.join('/')} --if-incomplete`),
    retryFirst: command(`--retry --at ${firstTime} --if-incomplete`),
    resolve: command(`--resolve --at ${ends.join('/')}`),
    pause: command('--pause'),
    forget: command('--forget'),
  };
}
